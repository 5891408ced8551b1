package main

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"berth/guest/account"
	"berth/guest/activate"
	"berth/runtime/diagnose"
)

// runShell replaces this process with the image's shell. It only returns if that fails.
func runShell(args []string) int {
	shell := account.FindShell()
	cmd := &exec.Cmd{Path: shell, Args: append([]string{shell}, args...), Env: os.Environ()}
	if len(args) == 0 {
		// An interactive shell must restore the container's Python environment after its startup files have run.
		activate.HookShell(cmd)
	}

	err := syscall.Exec(shell, cmd.Args, cmd.Environ()) // #nosec G204 -- the user's command in the user's container
	fmt.Fprintf(os.Stderr, "berth: image has no working shell (%s: %v)\nPass the command and its arguments separately, not as one quoted string\n", shell, err)
	return diagnose.ExitNotFound
}
