package main

import (
	"fmt"
	"os"
	"syscall"

	"berth/guest/account"
	"berth/runtime/diagnose"
)

// runShell replaces this process by the shell of FindShell. runShell returns only after an error.
func runShell(args []string) int {
	shell := account.FindShell()
	err := syscall.Exec(shell, append([]string{shell}, args...), os.Environ()) // #nosec G204 -- the user's command in the user's container
	fmt.Fprintf(os.Stderr, "berth: image has no working shell (%s: %v)\nPass the command and its arguments separately, not as one quoted string\n", shell, err)
	return diagnose.ExitNotFound
}
