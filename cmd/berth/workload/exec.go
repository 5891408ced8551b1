package workload

import (
	"cmp"
	"context"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/prompt"
	"berth/model"
	"berth/model/process"
	"berth/model/sealedenv"
)

type execFlags struct {
	sendStdin, allocateTTY bool
	env                    envFlags
	dir, user              string
}

func (e *execFlags) addUserFlag(c *cobra.Command) {
	c.Flags().StringVarP(&e.user, "user", "u", "", "run as USER[:GROUP], by name or ID (default: the image's user)")
}

func execCommand(a *cli.App) *cobra.Command {
	e := &execFlags{}
	c := &cobra.Command{
		Use:   "exec [-i] [-t] INSTANCE [--] [COMMAND [ARGUMENT...]]",
		Short: "Run a command in a running instance",
		Long: `Run a command in a running instance and exit with its exit code. Without a command, open
a shell (bash if the image has it, otherwise sh). A command in quotes runs in that shell.

Put berth's flags before the instance name. Everything after the name is the command.
For a gang, the command runs on rank 0, as with shell, ssh, cp and port-forward.

The command stops when you disconnect. To keep it running, use nohup, setsid or tmux.`,
		Example: `  berth exec nb
  berth exec nb -- nvidia-smi
  berth exec -it nb bash
  berth exec --user root nb -- 'apt-get update && apt-get install -y git'
  berth exec -i nb -- sh -c 'cat >/workspace/in.csv' <in.csv`,
		ValidArgsFunction: a.CompleteOne(cli.InstanceNames),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			instance, command, err := splitInstanceAndCommand(c, args)
			if err != nil {
				return err
			}
			return runExec(c.Context(), a, cl, instance, command, e)
		}),
	}

	f := c.Flags()
	f.SetInterspersed(false)
	f.BoolVarP(&e.sendStdin, "stdin", "i", false, "pass stdin to the command")
	f.BoolVarP(&e.allocateTTY, "tty", "t", false, "allocate a TTY")
	e.env.addFlags(c)
	e.addUserFlag(c)
	f.StringVar(&e.dir, "dir", "", "working directory (default: the container's)")
	return c
}

// splitInstanceAndCommand splits the arguments of berth exec into the instance name and the command to run.
func splitInstanceAndCommand(c *cobra.Command, args []string) (instance string, command []string, err error) {
	if len(args) > 0 && args[0] == "--" {
		args = args[1:]
	}
	if len(args) == 0 {
		return "", nil, cli.Usagef("missing INSTANCE").Advise("Run `%s --help` for usage", c.CommandPath())
	}

	instance = args[0]
	command = args[1:]
	switch {
	case len(command) > 0 && command[0] == "--":
		command = command[1:]
	case len(command) > 0 && strings.HasPrefix(command[0], "-"):
		return "", nil, cli.Usagef("unexpected flag %q after the instance name", command[0]).
			Advise("Put berth's flags before the name, or -- before the command")
	}
	return instance, command, nil
}

// runExec runs a command in an instance, or a shell if command is empty. A nonzero exit code is returned as a
// cli.ProcessExitError.
func runExec(ctx context.Context, a *cli.App, cl *client.Client, instance string, command []string,
	e *execFlags) error {
	env, err := e.env.read(a)
	if err != nil {
		return err
	}

	if len(command) == 0 {
		command = process.ShellCommand()

		// Unless -i or -t was given, make the shell interactive if we're on a terminal.
		if !e.sendStdin && !e.allocateTTY {
			e.sendStdin = a.IsInteractive() && prompt.IsTerminal(a.Stdout)
			e.allocateTTY = e.sendStdin
		}
	}

	spec := process.ExecSpec{
		Command:  programArguments(command),
		Env:      sealedenv.WithoutMarks(env), // these variables aren't stored
		Dir:      e.dir,
		User:     e.user,
		Terminal: e.allocateTTY,
	}

	streams := process.ExecStreams{Stdout: a.Stdout, Stderr: a.Stderr}
	if e.sendStdin {
		streams.Stdin = a.Stdin
	}

	var code int
	if e.allocateTTY {
		code, err = execOnTerminal(ctx, a, cl, instance, spec, streams)
	} else {
		code, err = cl.Exec(ctx, instance, spec, streams)
	}

	if code > signalExitCode { // the process was killed by a signal
		noteInstanceStopped(ctx, a, cl, instance)
	}
	if err != nil {
		return err
	}
	if code != 0 {
		return &cli.ProcessExitError{Code: code}
	}
	return nil
}

// signalExitCode is the base for the exit codes of killed processes: one killed by signal N exits with 128+N.
const signalExitCode = 128

// noteInstanceStopped prints an instance's status if its run is stopping, has finished or is being replaced. That tells
// the user why their command was killed.
func noteInstanceStopped(ctx context.Context, a *cli.App, cl *client.Client, ref string) {
	inst, run := findLatestRun(ctx, cl, ref)
	if run == nil {
		return
	}
	if run.Desired == model.RunDesiredStopped || run.Phase == model.PhasePending || run.Phase.IsTerminal() {
		a.PrintNote("%s", stateText(inst))
	}
}

// execOnTerminal runs a process attached to this terminal. It puts the terminal in raw mode, so that every key,
// including Ctrl-C, goes to the process.
func execOnTerminal(ctx context.Context, a *cli.App, cl *client.Client, instance string,
	spec process.ExecSpec, streams process.ExecStreams) (int, error) {
	if !a.IsInteractive() {
		return 0, cli.Usagef("stdin isn't a terminal").Advise("In scripts, use `berth exec -i NAME -- COMMAND`")
	}

	keys, restore, err := prompt.MakeRaw(a.Stdin, a.Stdout)
	if err != nil {
		return 0, err
	}
	defer restore()

	if streams.Stdin != nil {
		streams.Stdin = keys
	}

	spec.Size = terminalSize(a)
	sizes, stop := watchTerminalSize(a, spec.Size)
	defer stop()
	streams.Resize = sizes

	term := process.EnvVar{Name: "TERM", Value: cmp.Or(a.Env.Get("TERM"), "xterm")}
	spec.Env = append([]process.EnvVar{term}, spec.Env...)
	return cl.Exec(ctx, instance, spec, streams)
}

func terminalSize(a *cli.App) process.TerminalSize {
	columns, rows := output.TerminalSize(a.Stdin, a.Stdout, a.Stderr) // on Windows, stdin has no size
	return process.TerminalSize{Columns: uint16(columns), Rows: uint16(rows)}
}

// watchTerminalSize returns a channel that receives the terminal's size whenever it changes, and a function that stops
// watching. last is the size that the caller already knows.
func watchTerminalSize(a *cli.App, last process.TerminalSize) (sizes <-chan process.TerminalSize, stop func()) {
	out := make(chan process.TerminalSize)
	done := make(chan struct{})
	changed, stopWatch := prompt.WatchSize()

	var watcher sync.WaitGroup
	watcher.Go(func() {
		for {
			// Send the size only if it has changed. Otherwise, disable the send case by making its channel nil.
			size := terminalSize(a)
			outIfChanged := out
			if size == last {
				outIfChanged = nil
			}

			select {
			case outIfChanged <- size:
				last = size
			case <-changed:
			case <-done:
				return
			}
		}
	})

	stop = func() {
		stopWatch()
		close(done)
		watcher.Wait()
	}
	return out, stop
}
