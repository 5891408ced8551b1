package pid1

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	goruntime "runtime"
	"slices"
	"syscall"

	"berth/runtime/diagnose"
)

// Exec replaces this process by a command, and returns only after an error. Only `berth-helper init` and the
// preludes inherit the capabilities of this process: other subcommands, such as sh, would pass the capabilities on to the
// programs of the user.
func Exec(command []string) int {
	goruntime.LockOSThread() // capabilities are per thread

	var err error
	needsCapabilities := len(command) > 1 && command[0] == os.Args[0] && slices.Contains([]string{"init", "gang", "models", "restore", "cd"}, command[1])
	if !needsCapabilities {
		err = DropCapabilities()
	}

	path, lookErr := exec.LookPath(command[0])
	if err = errors.Join(err, lookErr); err == nil {
		err = syscall.Exec(path, command, os.Environ()) // #nosec G204 -- the user's command in the user's container
	}

	fmt.Fprintf(os.Stderr, "berth: can't run %q: %v\n", command[0], err)
	if lookErr != nil {
		return diagnose.ExitNotFound
	}
	return diagnose.ExitCannotRun
}
