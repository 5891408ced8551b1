package cli

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"berth/cmd/berth/local"
	"berth/cmd/berth/output"
	"berth/internal/prompt"
)

// Execute runs one command line and returns the exit code. newRoot builds the command tree. An interrupt, SIGTERM or
// a terminal hangup cancels the command's context.
func Execute(newRoot func(*App) *cobra.Command, args []string, stdin, stdout, stderr *os.File) int {
	ctx, stop := signal.NotifyContext(context.Background(), cancelSignals()...)
	defer stop()

	restoreStdout := prompt.EnableANSI(stdout)
	defer restoreStdout()
	restoreStderr := prompt.EnableANSI(stderr)
	defer restoreStderr()

	return ExecuteContext(ctx, local.ProcessEnv(), newRoot, args, stdin, stdout, stderr)
}

// ExecuteContext is like Execute, but runs the command in env and doesn't handle signals. Canceling ctx interrupts the
// command.
func ExecuteContext(
	ctx context.Context, env local.Env, newRoot func(*App) *cobra.Command, args []string,
	stdin, stdout, stderr *os.File,
) int {
	out := &checkedFile{File: stdout}
	a := &App{
		Printer:    &output.Printer{Stdout: out, Env: env},
		Console:    prompt.Console{Stdin: stdin, Stderr: stderr, Interrupted: ctx.Done()},
		Env:        env,
		StdoutFile: stdout,
		args:       args,
	}
	if env.IsNotebookCell() && a.IsInteractive() {
		// Nobody can type in a Jupyter cell's terminal, so a prompt would wait forever.
		a.Stdin = strings.NewReader("")
	}

	root := newRoot(a)
	a.root = root
	a.warned = map[string]bool{}
	a.CompleteCommands = a.completeCommands // adds flags to the commands that messages suggest

	// berth validates the command line and prints errors itself, rather than leaving that to cobra.
	root.Args = withoutCommand(cobra.ArbitraryArgs)
	root.RunE = showHelp
	root.SilenceErrors = true
	root.SilenceUsage = true
	root.CompletionOptions = cobra.CompletionOptions{DisableDefaultCmd: true}
	root.PersistentPreRunE = a.checkCommandLine
	root.SetFlagErrorFunc(flagError)

	a.addOutputFlags(root)
	root.SetGlobalNormalizationFunc(normalizeFlag)
	root.SetArgs(args)
	root.SetIn(a.Stdin)
	root.SetOut(out)
	root.SetErr(stderr)

	err := a.runRoot(ctx)
	if err == nil && out.writeErr != nil {
		err = fmt.Errorf("write output: %w", out.writeErr)
	}

	if err != nil {
		// Format the text with a.Sprintf, which adds the right flags to any suggested commands.
		var text strings.Builder
		printError(&text, err, a.request)
		fmt.Fprint(stderr, a.Sprintf("%s", text.String()))
	}
	return exitCode(err)
}

// runRoot finds the command that the command line names, and runs it.
func (a *App) runRoot(ctx context.Context) error {
	if err := checkCommandExists(a.root, a.args); err != nil {
		return err
	}

	ctx = context.WithValue(ctx, rootKey{}, a.root)
	err := a.root.ExecuteContext(ctx)
	return explainVersionMismatch(err, a.root.Version)
}

// checkCommandLine runs before every command. It validates the arguments and flags, and sets a.nameArgs.
func (a *App) checkCommandLine(c *cobra.Command, args []string) error {
	if c.Name() == cobra.ShellCompRequestCmd {
		return nil // a command line that the shell is still completing isn't expected to be valid
	}

	// Remember the names, so that suggested commands can refer to the same objects.
	a.nameArgs = namesAmong(args, argumentsOf(c))

	if err := checkEmptyArguments(c, args); err != nil {
		return err
	}
	if err := a.checkFlagValues(c); err != nil {
		return err
	}
	if err := checkWorkspaceFlag(c); err != nil {
		return err
	}
	if err := a.checkWorkspaceApplies(c, args); err != nil {
		return err
	}
	if err := checkTimeout(c); err != nil {
		return err
	}
	if err := a.checkOutputFormat(c); err != nil {
		return err
	}
	return a.checkNoun(c, args)
}

// cancelSignals returns the signals that cancel a command. SIGHUP means that the terminal was closed.
// Under nohup, SIGHUP stays ignored.
func cancelSignals() []os.Signal {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) {
		signals = append(signals, syscall.SIGHUP)
	}
	return signals
}

// checkedFile remembers a failed write, so that a command fails if its output was lost, for example to a full disk.
type checkedFile struct {
	*os.File
	writeErr error
}

func (f *checkedFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	if err != nil {
		f.writeErr = err
	}
	return n, err
}

// namesAmong returns the arguments that name objects, given the arguments in the command's usage line. Others, such as
// the directory results/train, can look just like OWNER/NAME.
func namesAmong(args, usage []string) []string {
	if len(args) == 0 || len(usage) == 0 {
		return nil
	}

	switch first := usage[0]; {
	case !strings.HasPrefix(first, "NAME") && !strings.HasPrefix(first, "INSTANCE"):
		return nil
	case strings.HasSuffix(first, "..."):
		return args
	default:
		return args[:1]
	}
}
