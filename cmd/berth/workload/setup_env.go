package workload

import (
	"regexp"
	"slices"
	"strings"

	"berth/cmd/berth/cli"
	"berth/model"
	"berth/model/process"
)

// A setup gets only the variables at the top level of berth.yaml. If flags and tasks could change them, every job with
// its own -e SEED=1 would install the project's packages again.

// setupEnv returns the variables for the setup. topLevel holds the file's top-level settings.
func (n *createFlags) setupEnv(topLevel *requestFlags) []process.EnvVar {
	var spec model.Spec
	set := func(v process.EnvVar) { model.Overlay(&spec, &model.Spec{Env: []process.EnvVar{v}}) }

	// Some variables get their values from this machine. Those have already been looked up for the request.
	for _, v := range n.request.Env {
		fromLocalEnv := slices.Contains(topLevel.env.variables, v.Name)
		fromEnvFile := len(topLevel.env.files) > 0 && slices.Contains(n.fromFile.env.fromFiles, v.Name)
		if fromLocalEnv || fromEnvFile {
			set(v)
		}
	}

	for _, text := range topLevel.env.variables {
		if name, value, hasValue := strings.Cut(text, "="); hasValue {
			set(process.EnvVar{Name: name, Value: value, Expand: hasReferences(text, true)})
		}
	}
	return spec.Env
}

// installerVariable matches the names of the variables that configure Python's package managers.
var installerVariable = regexp.MustCompile(`^(PIP|UV|CONDA|MAMBA|PIXI|POETRY)_`)

// noteIgnoredVariables tells the user about variables that they may expect the setup to follow, but that it doesn't get.
// setupJob is the request for the setup's job.
func (n *createFlags) noteIgnoredVariables(a *cli.App, setupJob *model.CreateInstanceRequest) {
	setupValues := map[string]string{}
	for _, v := range setupJob.Env {
		setupValues[v.Name] = v.Value
	}

	typedNames := slices.Clone(n.env.fromFiles)
	for _, text := range n.env.variables {
		typedNames = append(typedNames, variableName(text))
	}

	script := strings.Join(setupJob.Command, "\n")
	var ignored []string
	for _, v := range n.request.Env {
		setupValue, setupHasIt := setupValues[v.Name]
		if setupHasIt && setupValue == v.Value {
			continue
		}

		// A task's variables are plainly its own, unless the setup's commands refer to them.
		typedForSetup := slices.Contains(typedNames, v.Name) && (setupHasIt || installerVariable.MatchString(v.Name))
		if typedForSetup || refersToVariable(script, v.Name) {
			ignored = append(ignored, v.Name)
		}
	}

	if len(ignored) > 0 {
		a.PrintNote("The setup doesn't use this run's value of %s. It gets only the top-level env in %s",
			summarizeNames(ignored), berthFileName)
	}
}

// refersToVariable reports whether a shell script contains $name or ${name.
func refersToVariable(script, name string) bool {
	reference, err := regexp.Compile(`\$\{?` + regexp.QuoteMeta(name) + `\b`)
	return err == nil && reference.MatchString(script) // only a name that isn't UTF-8 fails to compile
}
