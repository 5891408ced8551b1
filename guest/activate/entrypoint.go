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

// AfterEntrypoint joins an image's entrypoint and a command. Where that's safe, it adds a step between them that
// activates the container's environment.
func AfterEntrypoint(entrypoint, command []string) []string {
	if len(entrypoint) > 0 && len(command) > 0 && current().customPython() != "" {
		if command[0] == process.HelperPath || runsArguments(entrypoint) {
			return slices.Concat(entrypoint, []string{process.HelperPath, "activate", "--"}, command)
		}
	}
	return slices.Concat(entrypoint, command)
}

// runsArguments reports whether an entrypoint treats its arguments as a command.
func runsArguments(entrypoint []string) bool {
	program := filepath.Base(entrypoint[0])
	if slices.Contains([]string{"conda", "mamba", "micromamba"}, program) { // conda run -n base, but not conda run -n base python
		return regexp.MustCompile(`^run( (-n|--name|-p|--prefix) \S+| -\S+)*$`).MatchString(strings.Join(entrypoint[1:], " "))
	}

	var script []byte
	switch isShell := program == "bash" || program == "sh"; {
	case len(entrypoint) == 1:
		file, _ := exec.LookPath(entrypoint[0]) // a missing file counts as an empty script
		script = readSmallFile(file)
	case isShell && len(entrypoint) == 2:
		script = readSmallFile(entrypoint[1])
	case isShell: // bash -c SCRIPT --
		script = []byte(entrypoint[len(entrypoint)-2])
	}

	// The script must run "$@" or an array as a command, and must not inspect or change its arguments.
	runs := regexp.MustCompile(`(?m)(^|[;&]|\bexec)\s*"?\$\{?(@|\w+\[@\])`)
	examines := regexp.MustCompile(`(\bcase|\[|\btest|=) *"?\$\{?1|\bshift\b|\bset -- `)
	script = bytes.ReplaceAll(script, []byte("\\\n"), nil)
	return runs.Match(script) && !examines.Match(script)
}
