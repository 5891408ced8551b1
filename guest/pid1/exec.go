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

// privilegedSubcommands are the berth-helper subcommands that inherit this process's capabilities: init, and the steps
// that run before it. Others, such as sh, would pass the capabilities on to the user's programs.
var privilegedSubcommands = []string{"init", "gang", "models", "restore", "cd"}

// Exec replaces this process with a command, and only returns if that fails. It drops this process's capabilities
// unless the command is `berth-helper init` or one of the steps that run before it.
func Exec(command []string) int {
	goruntime.LockOSThread() // capabilities are per thread

	var err error
	runsHelper := len(command) > 1 && command[0] == os.Args[0]
	needsCapabilities := runsHelper && slices.Contains(privilegedSubcommands, command[1])
	if !needsCapabilities {
		err = DropCapabilities()
	}

	path, lookErr := exec.LookPath(command[0])
	err = errors.Join(err, lookErr)
	if err == nil {
		err = syscall.Exec(path, command, os.Environ()) // #nosec G204 -- the user's command in the user's container
	}

	fmt.Fprintf(os.Stderr, "berth: can't run %q: %v\n", command[0], err)
	if lookErr != nil {
		return diagnose.ExitNotFound
	}
	return diagnose.ExitCannotRun
}
