// Command berth-sim evaluates berth's scheduler on modeled clusters. It can replay recorded requests, simulate a year
// in a research lab, exercise GPU topologies, or answer placement requests over HTTP for an external checker.
package main

import (
	"os"

	"github.com/spf13/cobra"

	"berth/cmd/berth/cli"
)

// version is set by the linker.
var version = "dev"

func main() { os.Exit(run()) }

// run executes the command line and returns the exit code.
func run() int {
	return cli.Execute(newRootCommand, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
}

func newRootCommand(a *cli.App) *cobra.Command {
	root := &cobra.Command{
		Use:     "berth-sim",
		Version: version,
		Short:   "Measure berth's scheduler on described clusters, without hosts",
		Long: `berth-sim runs berth's scheduler on clusters that files or requests describe. It needs no
daemon and no GPUs. berth-sim snapshot writes such files for a real cluster.

Exit codes: 0 done, 1 error, 2 wrong usage or value.`,
	}
	root.AddCommand(
		traceCommand(a),
		churnCommand(a),
		yearCommand(a),
		plotCommand(),
		statsCommand(),
		topologyCommand(a),
		serveCommand(a),
		snapshotCommand(a),
	)
	return root
}
