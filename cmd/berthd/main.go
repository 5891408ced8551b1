// Command berthd is berth's daemon, one on each host. It reads the configuration, opens the parts of
// the host and gives them to package daemon (wire.go), and runs them (serve.go).
package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"

	"berth/runtime"
	"berth/runtime/advisory"
)

var version = "dev" // set by the linker

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

// run carries out one command line and returns its exit code. Tests call run instead of main.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	cmd := command(stdout, stderr)
	cmd.SetArgs(args)
	if err := cmd.ExecuteContext(ctx); err != nil {
		fmt.Fprintf(stderr, "berthd: %v\n", err)
		return 1
	}
	return 0
}

func command(stdout, stderr io.Writer) *cobra.Command {
	root := &cobra.Command{
		Use: "berthd", Short: "berth's daemon: runs GPU workspaces on this host",
		SilenceErrors: true, SilenceUsage: true,
		CompletionOptions: cobra.CompletionOptions{HiddenDefaultCmd: true},
	}
	root.SetOut(stdout)
	root.SetErr(stderr)
	root.AddCommand(runCommand(), joinCommand(), configCommand(), containerdCommand(), clearCommand(), recoverCommand(), rejoinCommand(), connectCommand(),
		versionCommand(), manCommand(), nvmlChildCommand(), checkGPUsCommand(), verifyGPUsCommand(), verifyChildCommand())
	return root
}

func versionCommand() *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the versions of berthd and of the containerd and runc that it starts", Args: cobra.NoArgs,
		Run: func(cmd *cobra.Command, _ []string) {
			fmt.Fprintln(cmd.OutOrStdout(), "berthd", version)
			for _, program := range []string{"containerd", "runc"} {
				fmt.Fprintln(cmd.OutOrStdout(), program, programVersion(cmd.Context(), program))
			}
		},
	}
}

// programVersion asks a program that belongs to this installation for its version.
func programVersion(ctx context.Context, name string) string {
	output, err := exec.CommandContext(ctx, filepath.Join(runtime.ProgramDir(), name), "--version").Output()
	if err != nil {
		return "unknown: " + err.Error()
	}
	return strings.TrimPrefix(advisory.ParseVersion(string(output)), "v")
}

func runCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "run", Short: "Run the daemon in the foreground", Args: cobra.NoArgs, Long: describeReload(),
		Example: "  berthd run --config /etc/berth/berthd.toml\n" +
			"  berthd run --demo\n" +
			"  berthd run --data-dir ./data --socket ./berth.sock --simulate-gpus A100-SXM4-80GB:8",
	}
	addConfigFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		hangUps := make(chan os.Signal, 1) // keeps a signal that arrives during the start
		signal.Notify(hangUps, syscall.SIGHUP)
		load := configLoader(cmd)
		c, err := load()
		if err != nil {
			return err
		}
		live := newLiveConfig(c, load, hangUps)
		return serveWithRestarts(cmd.Context(), live, newLogWithLevel(c, &live.level, cmd.ErrOrStderr()))
	}
	return withDemo(cmd)
}

func describeReload() string {
	var tables []string
	for _, k := range allKeys(new(Config)) {
		if k.isArrayOfTables() && k.isReloaded {
			tables = append(tables, "[["+k.path+"]]")
		}
	}
	return "Runs the daemon in the foreground.\n\n" +
		"SIGHUP (systemctl reload berthd) reads the configuration file again, and applies the keys\n" +
		"marked " + reloadMark + ", " + strings.Join(tables, " and ") + ". A wrong file changes nothing.\n" +
		"The log and berth status show the error, or the changed keys that need a restart."
}

// groupCommand returns a command that only has subcommands. Without RunE, cobra would accept a misspelled subcommand.
func groupCommand(name, summary string) *cobra.Command {
	return &cobra.Command{Use: name, Short: summary, Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
}

func configCommand() *cobra.Command {
	cmd := groupCommand("config", "Check the configuration")
	check := &cobra.Command{Use: "check", Short: "Check the configuration and the files that it names, and print its values", Args: cobra.NoArgs}
	withConfig(check, func(cmd *cobra.Command, c Config) error {
		if err := checkConfigFiles(c); err != nil {
			return err
		}
		defaults := configKeys(new(defaultConfig()))
		for i, k := range configKeys(&c) {
			if !k.isHidden || k.String() != defaults[i].String() {
				cmd.Printf("%s = %v\n", k.path, k)
			}
		}
		return nil
	})
	keys := &cobra.Command{
		Use: "keys", Short: "List all keys with flag, environment variable and default", Args: cobra.NoArgs,
		Run: func(cmd *cobra.Command, _ []string) { listKeys(cmd.OutOrStdout()) },
	}
	cmd.AddCommand(check, keys)
	return cmd
}

// runFunc is the work of a command that has a configuration.
type runFunc func(*cobra.Command, Config) error

// withConfig makes a command load the configuration and call run. The command accepts the flags of all keys, but its
// help leaves them out, because they would bury the command's own flags.
func withConfig(cmd *cobra.Command, run runFunc) *cobra.Command {
	addConfigFlags(cmd)
	for _, k := range configKeys(new(Config)) {
		cmd.Flags().Lookup(k.flag()).Hidden = k.path != "data_dir"
	}
	cmd.Flags().Lookup("config").Usage += "; the flags of berthd run override its keys here too"
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c, err := configLoader(cmd)()
		if err != nil {
			return err
		}
		return run(cmd, c)
	}
	return cmd
}

// addConfigFlags adds --config and a flag for each key to a command.
func addConfigFlags(cmd *cobra.Command) {
	cmd.Flags().String("config", defaultConfigFile, "configuration file (TOML)")
	for _, k := range configKeys(new(defaultConfig())) {
		cmd.Flags().String(k.flag(), k.String(), k.description())
		cmd.Flags().Lookup(k.flag()).Hidden = k.isHidden
	}
}

// configLoader returns a function that loads the configuration with the flags of a command. A file that has
// disappeared since an earlier call is an error, so that a reload doesn't replace all settings by their defaults.
func configLoader(cmd *cobra.Command) func() (Config, error) {
	flags := map[string]string{}
	cmd.Flags().Visit(func(f *pflag.Flag) { flags[f.Name] = f.Value.String() })
	path, isRequired := cmd.Flags().Lookup("config").Value.String(), cmd.Flags().Changed("config")
	return func() (Config, error) {
		_, err := os.Stat(path)
		isRequired = isRequired || err == nil
		return loadConfig(version, path, isRequired, os.LookupEnv, flags)
	}
}

func listKeys(w io.Writer) {
	for _, k := range configKeys(new(defaultConfig())) {
		if !k.isHidden {
			fmt.Fprintf(w, "%s (default %q)\n    --%s  %s\n    %s\n", k.path, k.String(), k.flag(), k.env(), k.description())
		}
	}
}

// newLog returns a log that writes one line for each message, as text (key=value) or as JSON.
func newLog(c Config, w io.Writer) *slog.Logger { return newLogWithLevel(c, c.logLevel(), w) }

func newLogWithLevel(c Config, level slog.Leveler, w io.Writer) *slog.Logger {
	options := &slog.HandlerOptions{Level: level, ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
		// Other attributes may have this key too: Raft logs a duration as "time".
		if len(groups) == 0 && a.Key == slog.TimeKey && a.Value.Kind() == slog.KindTime {
			a.Key = "ts"
			a.Value = slog.TimeValue(a.Value.Time().UTC())
		}
		return a
	}}
	if c.LogFormat == "json" {
		return slog.New(slog.NewJSONHandler(w, options))
	}
	return slog.New(slog.NewTextHandler(w, options))
}

// manCommand returns the hidden command that writes the manual pages for the installation packages.
func manCommand() *cobra.Command {
	return &cobra.Command{
		Use: "man DIR", Short: "Write the manual pages to a directory", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			root := c.Root()
			root.DisableAutoGenTag = true // the output must not depend on the date
			return doc.GenManTree(root, &doc.GenManHeader{Title: "BERTHD", Section: "8", Source: "berth", Manual: "berth"}, args[0])
		},
	}
}
