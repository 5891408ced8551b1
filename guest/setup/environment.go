package setup

import (
	"maps"
	"slices"
	"strings"

	"berth/model/process"
)

// shellVariables are the variables that describe the state of a shell rather than the project. berth_status belongs to
// the shell code that wraps each setup script.
var shellVariables = []string{"_", "OLDPWD", "PS1", "PWD", "SHLVL", "berth_status"}

// environment is a set of environment variables, keyed by name.
type environment map[string]string

// parseEnvironment parses NAME=VALUE strings. If a name appears twice, the later value wins. It drops shellVariables
// and exported bash functions, since neither belongs in an image.
func parseEnvironment(variables ...string) environment {
	env := environment{}
	for _, variable := range variables {
		name, value, ok := strings.Cut(variable, "=")
		if !ok {
			continue
		}
		if slices.Contains(shellVariables, name) || strings.HasPrefix(name, "BASH_FUNC_") {
			continue
		}
		env[name] = value
	}
	return env
}

// list returns the variables as NAME=VALUE strings, sorted by name.
func (env environment) list() []string {
	var variables []string
	for _, name := range slices.Sorted(maps.Keys(env)) {
		variables = append(variables, name+"="+env[name])
	}
	return variables
}

// dropNodeValues removes the values that the scripts copied from the node's default variables ([env] in berthd.toml),
// as in PIP_PROXY=$HTTPS_PROXY. They don't belong in the image, which may run on other nodes, or after the defaults
// have changed. initial is the environment that the scripts started with. Its DefaultsVariable names the defaults.
func (env environment) dropNodeValues(initial environment) {
	for name := range strings.FieldsSeq(initial[process.DefaultsVariable]) {
		nodeValue := initial[name]

		// In the list of hosts that bypass the proxy, keep only those that the scripts added.
		if strings.EqualFold(name, "no_proxy") && env[name] != "" {
			nodeHosts := strings.Split(nodeValue, ",")
			added := slices.DeleteFunc(strings.Split(env[name], ","), func(host string) bool {
				return slices.Contains(nodeHosts, host)
			})
			env[name] = strings.Join(added, ",")
		}

		// Drop any variable that contains the node's value, but only if that's a URL or a file that berth provides.
		// Other values, such as "1", could match by chance.
		isDistinctive := strings.Contains(nodeValue, "://") || strings.HasPrefix(nodeValue, "/run/berth/")
		if isDistinctive {
			maps.DeleteFunc(env, func(_, value string) bool { return strings.Contains(value, nodeValue) })
		}
	}
}
