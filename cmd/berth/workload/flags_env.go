package workload

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/folder"
	"berth/cmd/berth/input"
	"berth/cmd/berth/output"
	"berth/internal/message"
	"berth/model"
	"berth/model/process"
	"berth/model/redact"
)

// envFlags are the flags for environment variables. --env works as in docker run, and --env-file follows Docker
// Compose's rules for .env files. The same type holds the matching settings from berth.yaml.
type envFlags struct {
	variables []string        // values of --env: NAME=VALUE or NAME
	files     []string        // values of --env-file
	required  []input.Setting // variables that are null in berth.yaml, which the user must supply

	// confinedTo is the directory of berth.yaml, which the env files must be inside. It's nil if the flags came from
	// the command line.
	confinedTo *folder.Folder

	// The read method fills in these lists of variable names.
	fromFiles    []string // variables defined in the env files
	fromLocalEnv []string // local variables whose values are used by the flags or the files
}

// isFromBerthFile reports whether the values came from berth.yaml rather than the command line.
func (e *envFlags) isFromBerthFile() bool { return e.confinedTo != nil }

func (e *envFlags) addFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringArrayVarP(&e.variables, "env", "e", nil,
		"set an environment variable: NAME=VALUE, or NAME for its local value (repeatable)")
	f.StringArrayVar(&e.files, "env-file", nil, "read environment variables from a .env file (repeatable)")
}

// read returns the variables set by all the flags. Later flags override earlier ones, and --env overrides --env-file.
// Values that the user hasn't typed are marked as secret, because any of them may be a credential.
func (e *envFlags) read(a *cli.App) (env []process.EnvVar, err error) {
	for _, name := range e.files {
		file, err := e.readFile(a, name)
		if err != nil {
			return nil, err
		}

		for _, v := range file.Variables {
			if err := model.ValidateEnvName(v.Place, v.Name); err != nil {
				return nil, err
			}
			v.Secret = true
			env = append(env, v.EnvVar)
			e.fromFiles = append(e.fromFiles, v.Name)
		}
		e.fromLocalEnv = append(e.fromLocalEnv, file.HostVariables...)
	}

	for _, text := range e.variables {
		name, value, hasValue := strings.Cut(text, "=")
		if err := model.ValidateEnvName("--env", name); err != nil {
			return nil, err
		}

		if value != "" && !e.isFromBerthFile() && redact.IsSecretVariable(text) {
			a.PrintNote("warning: %s is on the command line, where other users of this machine can see it", name)
			a.PrintNote("Use -e %s to read it from your environment, or store it as a secret: berth secret set %[1]s",
				name)
		}

		// A bare NAME takes its value from this machine's environment.
		if !hasValue {
			localValue, isSet := a.Env.Lookup(name)
			if !isSet && !e.isFromBerthFile() {
				return nil, cli.Usagef("--env %s: not set in your environment", name).
					Advise("Export it first, or pass a value: --env %s=VALUE", name)
			}
			if !isSet {
				e.warnUnset(a, name)
				continue
			}
			value = localValue
			e.fromLocalEnv = append(e.fromLocalEnv, name)
		}

		expand := hasReferences(text, e.isFromBerthFile())
		env = append(env, process.EnvVar{Name: name, Value: value, Expand: expand, Secret: !hasValue})
	}
	return env, nil
}

// warnUnset warns that a variable is skipped because it isn't set on this machine. It says nothing about a required
// variable, because checkRequired will report that as an error.
func (e *envFlags) warnUnset(a *cli.App, name string) {
	required := slices.ContainsFunc(e.required, func(s input.Setting) bool { return s.Name == name })
	if !required {
		a.PrintNote("warning: skipping --env %s: not set in your environment", name)
	}
}

// readFile reads an --env-file, and tells the user which local variables it uses and which of them aren't set.
func (e *envFlags) readFile(a *cli.App, name string) (*input.EnvFile, error) {
	open := os.Open
	if e.isFromBerthFile() {
		open = e.confinedTo.OpenFile
	}

	opened, err := open(a.Env.Path(name))
	if err != nil {
		return nil, fmt.Errorf("read --env-file: %w", err)
	}
	defer opened.Close()

	file, err := input.ReadEnvFile(a.Env, name, opened)
	if err != nil {
		return nil, &cli.UsageError{Text: message.Of(err)}
	}

	for _, warning := range file.Warnings {
		a.PrintNote("%s", warning)
	}

	// Skip the note for an env file named in berth.yaml. The prompt to approve berth.yaml lists those variables.
	if len(file.HostVariables) > 0 && !e.isFromBerthFile() {
		a.PrintNote("%s uses local environment variables: %s", name, strings.Join(file.HostVariables, ", "))
	}
	return file, nil
}

// hasReferences reports whether text, which is NAME=VALUE or NAME, contains $VARIABLE references that the node should
// expand. Secrets are never expanded. On the command line, only search paths such as PATH are, because the local shell
// may have inserted arbitrary data that happens to contain a $.
func hasReferences(text string, inBerthFile bool) bool {
	if !strings.Contains(text, "$") || redact.IsSecretVariable(text) {
		return false
	}
	return inBerthFile || process.IsSearchPath(variableName(text))
}

// overrideEnv merges two lists of variables from berth.yaml: the top-level ones (shared) and a task's (own). The task's
// take priority, but can extend a shared value, as in PATH=/tools:$PATH.
func overrideEnv(shared, own []string) []string {
	own = slices.Clone(own)
	for _, sharedText := range shared {
		name, value, hasValue := strings.Cut(sharedText, "=")
		if !hasValue {
			continue
		}

		for i, text := range own {
			if variableName(text) != name || !hasReferences(text, true /* inBerthFile */) {
				continue
			}

			// Replace the first $NAME or ${NAME} that doesn't follow another $ with the shared value.
			pattern := fmt.Sprintf(`([^$])\$(%s\b|\{%[1]s\})`, regexp.QuoteMeta(name))
			if match := regexp.MustCompile(pattern).FindStringSubmatchIndex(text); match != nil {
				start := match[3] // just past the character before the $
				end := match[1]
				own[i] = text[:start] + value + text[end:]
			}
		}
	}
	return append(withoutNames(shared, own), own...)
}

func envRows(env []process.EnvVar) [][]string {
	return output.Map(env, func(v process.EnvVar) []string { return []string{v.Name, v.Value} })
}

// specEnvRows returns a run's environment as rows. Secrets are shown by name, because their values can't be read back.
func specEnvRows(s *model.RunSpec) [][]string {
	rows := envRows(s.Env)
	for _, secret := range s.Secrets {
		rows = append(rows, []string{secret.EnvName(), "secret " + secret.Name})
	}
	return rows
}
