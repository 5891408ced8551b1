// Command berthd is the berth daemon, which runs on every node. It loads the config, wires the host's components into
// package daemon (wire.go), and runs them (serve.go).
package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"berth/daemon/config"
	"berth/internal/flaghelp"
	"berth/internal/heap"
	"berth/internal/message"
	"berth/internal/webproxy"
)

var version = "dev" // set by the linker

func main() {
	http.DefaultTransport.(*http.Transport).Proxy = webproxy.ForRequest // for single sign-on and ACME

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	heap.LimitGarbage() // tune the garbage collector
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

// run executes a command line and returns its exit code. Tests call it instead of main.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	if err := execute(ctx, command(stdout, stderr), args); err != nil {
		fmt.Fprintf(stderr, "berthd: %s\n", strings.Join(message.Of(err).Lines(), "\n"))
		return 1
	}
	return 0
}

// command returns the root command with all its subcommands.
func command(stdout, stderr io.Writer) *cobra.Command {
	root := &cobra.Command{
		Use:               "berthd",
		Short:             "Run the berth service on a GPU node",
		SilenceErrors:     true,
		SilenceUsage:      true,
		CompletionOptions: cobra.CompletionOptions{HiddenDefaultCmd: true},
	}

	root.SetOut(stdout)
	root.SetErr(stderr)
	root.AddCommand(
		runCommand(),
		joinCommand(),
		configCommand(),
		containerdCommand(),
		clearCommand(),
		recoverCommand(),
		rejoinCommand(),
		connectCommand(),
		restoreCommand(),
		upgradeCommand(),
		saveKeyCommand(),
		backupsCommand(),
		versionCommand(),
		manCommand(),
		nvmlChildCommand(),
		checkGPUsCommand(),
		checkHostCommand(),
		healthCheckCommand(),
		healthCheckChildCommand(),
	)
	flaghelp.Shorten(root)
	return root
}

// runCommand returns the "berthd run" command, which runs the daemon.
func runCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Run berthd in the foreground",
		Args:  cobra.NoArgs,
		Long:  describeReload(),
		Example: "  berthd run --config /etc/berth/berthd.toml\n" +
			"  berthd run --demo\n" +
			"  berthd run --data-dir ./data --socket ./berth.sock --simulate-gpus A100-SXM4-80GB:8",
	}

	addConfigFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		defer func() {
			if err != nil {
				reportFailure(err) // to the clients waiting at the control socket
			}
		}()

		hangUps := make(chan os.Signal, 1) // buffered so that a SIGHUP during startup isn't lost
		signal.Notify(hangUps, syscall.SIGHUP)

		load := configLoader(cmd)
		c, err := load()
		if err != nil {
			return err
		}

		live := newLiveConfig(c, load, hangUps)
		log := newLogWithLevel(c, &live.logLevel, cmd.ErrOrStderr())
		return serveWithRestarts(cmd.Context(), live, log)
	}
	return withDemo(cmd)
}

// describeReload returns the long help for "berthd run", which explains what a reload applies.
func describeReload() string {
	var tables []string
	for _, k := range config.AllKeys(new(config.Config)) {
		if k.IsFileOnly() && k.Reloadable {
			tables = append(tables, k.Header())
		}
	}
	return "Run berthd in the foreground.\n\n" +
		"SIGHUP (systemctl reload berthd) reloads the config file and applies the keys marked\n" +
		config.ReloadMark + ", plus " + strings.Join(tables, ", ") + ". An invalid file is ignored.\n" +
		"Errors and changes that need a restart appear in the log and in berth status."
}

// groupCommand returns a command that only has subcommands. Without RunE, cobra would accept a misspelled subcommand.
func groupCommand(name, summary string) *cobra.Command {
	return &cobra.Command{
		Use:   name,
		Short: summary,
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
}
