package workload

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"strings"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/input"
	"berth/model"
	"berth/model/process"
)

// This file handles the environment variables in berth.yaml. It reads them, checks that the required ones are set, and
// catches syntax and names that users carry over from other tools, such as SkyPilot, dstack and dev containers.

// namedValues returns a setting's values as flag arguments, such as NAME=VALUE. Unlike s.Values, it turns a key with a
// null value into a bare NAME, as in --env NAME.
func namedValues(s input.Setting) (values []string, err error) {
	if !s.IsObject() {
		return s.Values()
	}

	entries, err := s.Settings()
	if err != nil {
		return nil, err
	}

	for _, e := range entries {
		if e.IsNull() {
			values = append(values, e.Name)
			continue
		}
		text, err := e.Text()
		if err != nil {
			return nil, err
		}
		values = append(values, e.Name+"="+text)
	}
	return values, nil
}

// foreignVariable matches the substitution syntax of dstack and dev containers. berth doesn't expand it, so the
// program would get it as literal text.
var foreignVariable = regexp.MustCompile(
	`\$\{\{ *(secrets|env|run)\.[^}]*\}\}|\$\{(local|container)(Env:|WorkspaceFolder)[^}]*\}`)

// readSetting reads the env key of berth.yaml. A variable whose value is null is required: the user must supply it.
func (e *envFlags) readSetting(s input.Setting) error {
	values, err := namedValues(s)
	if err != nil {
		return err
	}
	entries, err := s.Entries()
	if err != nil {
		return err
	}

	// values[i] is the NAME=VALUE or NAME form of entries[i].
	for i, entry := range entries {
		if err := model.ValidateEnvName(entry.Place+": env", variableName(values[i])); err != nil {
			return err
		}
		if text := foreignVariable.FindString(values[i]); text != "" {
			return entry.Errorf("berth doesn't expand %s", text).
				Advise(`Use "NAME: null" to pass a local variable, or "secret: NAME" for a secret`)
		}
		if entry.IsNull() {
			e.required = append(e.required, entry)
		}
	}

	e.variables = append(e.variables, values...)
	return nil
}

// checkRequired returns an error for each variable that berth.yaml requires but the request doesn't set.
func (n *createFlags) checkRequired() error {
	var missing []error
	for _, s := range n.fromFile.env.required {
		inEnv := slices.ContainsFunc(n.request.Env, func(v process.EnvVar) bool { return v.Name == s.Name })
		inSecrets := slices.ContainsFunc(n.request.Secrets, func(r model.SecretRef) bool {
			return r.EnvName() == s.Name
		})
		if !inEnv && !inSecrets {
			missing = append(missing, cli.Usagef("%s: required variable %s isn't set", s.Place, s.Name).
				Advise("Pass -e %s=VALUE or --secret %[1]s, or export it in your shell", s.Name))
		}
	}
	return errors.Join(missing...)
}

var (
	// launcherVariable matches a reference to a variable that SkyPilot or dstack would set. Group 1 is the full name,
	// and group 2 is the name without the SKYPILOT_ or DSTACK_ prefix.
	launcherVariable = regexp.MustCompile(`\$\{?((?:SKYPILOT|DSTACK)_(\w+))`)

	// equivalentVariables maps SkyPilot and dstack variables, without their prefix, to berth's equivalents.
	equivalentVariables = map[string]string{
		"NODE_RANK":         "$BERTH_RANK",
		"NUM_NODES":         "$BERTH_SIZE",
		"NODES_NUM":         "$BERTH_SIZE",
		"NODE_IPS":          "$BERTH_HOSTS",
		"NODES_IPS":         "$BERTH_HOSTS",
		"MASTER_NODE_IP":    "$MASTER_ADDR",
		"MPI_HOSTFILE":      "$BERTH_HOSTFILE",
		"NUM_GPUS_PER_NODE": "$PET_NPROC_PER_NODE",
		"GPUS_PER_NODE":     "$PET_NPROC_PER_NODE",
	}
)

// noteForeignVariables warns if script uses a SkyPilot or dstack variable that isn't set in env or in the script.
func noteForeignVariables(a *cli.App, script string, env []process.EnvVar) {
	for _, match := range launcherVariable.FindAllStringSubmatch(script, -1) {
		name := match[1]
		inEnv := slices.ContainsFunc(env, func(v process.EnvVar) bool { return v.Name == name })
		if inEnv || strings.Contains(script, name+"=") {
			continue
		}

		unprefixed := match[2]
		replacement := cmp.Or(equivalentVariables[unprefixed], "the variables in docs/users/gangs.md")
		a.WarnOnce("the command uses $"+name+", which won't be set", "In a gang, use "+replacement)
	}
}
