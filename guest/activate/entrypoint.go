package activate

import (
	"bytes"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"berth/model/process"
)

// AfterEntrypoint returns the command line that runs an image's entrypoint with command as its arguments. An entrypoint
// may switch to another Python environment, so AfterEntrypoint inserts `berth-helper activate --` before the command to
// switch back. It only does so if the container has its own Python, and the arguments are known to run as a command.
func AfterEntrypoint(entrypoint, command []string) []string {
	if len(entrypoint) == 0 || len(command) == 0 || current().customPython() == "" {
		return slices.Concat(entrypoint, command)
	}
	if command[0] == process.HelperPath || runsArguments(entrypoint) {
		return slices.Concat(entrypoint, []string{process.HelperPath, "activate", "--"}, command)
	}
	return slices.Concat(entrypoint, command)
}

// runsArguments reports whether an entrypoint treats its arguments as a command.
func runsArguments(entrypoint []string) bool {
	program := filepath.Base(entrypoint[0])
	if slices.Contains([]string{"conda", "mamba", "micromamba"}, program) {
		// Match "conda run -n base", but not "conda run -n base python".
		onlyOptions := regexp.MustCompile(`^run( (-n|--name|-p|--prefix) \S+| -\S+)*$`)
		return onlyOptions.MatchString(strings.Join(entrypoint[1:], " "))
	}

	// Find the entrypoint's script, if it has one.
	var script []byte
	shell := program == "bash" || program == "sh"
	switch {
	case len(entrypoint) == 1:
		file, _ := exec.LookPath(entrypoint[0]) // a missing file counts as an empty script
		script = readSmallFile(file)
	case shell && len(entrypoint) == 2: // bash FILE
		script = readSmallFile(entrypoint[1])
	case shell: // bash -c SCRIPT --
		script = []byte(entrypoint[len(entrypoint)-2])
	}
	script = bytes.ReplaceAll(script, []byte("\\\n"), nil) // join continued lines

	// The script must run "$@" or an array as a command, and must not inspect or change its arguments.
	runs := regexp.MustCompile(`(?m)(^|[;&]|\bexec)\s*"?\$\{?(@|\w+\[@\])`)
	examines := regexp.MustCompile(`(\bcase|\[|\btest|=) *"?\$\{?1|\bshift\b|\bset -- `)
	return runs.Match(script) && !examines.Match(script)
}
