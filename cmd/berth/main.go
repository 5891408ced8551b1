// Command berth is the command-line client for berthd. See package commands for the command tree.
package main

import (
	"os"
	"runtime/debug"

	"github.com/spf13/cobra"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/commands"
)

// version is the program's version, set by the linker.
var version = "dev"

func main() {
	// The heap is small, so at the default GOGC of 100, garbage collection takes a tenth of an upload's time.
	debug.SetGCPercent(400)

	os.Exit(run(os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// run executes one command line and returns its exit code.
func run(args []string, stdin, stdout, stderr *os.File) int {
	return cli.Execute(newRootCommand, args, stdin, stdout, stderr)
}

func newRootCommand(a *cli.App) *cobra.Command { return commands.NewRoot(a, version) }
