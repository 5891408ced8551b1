package workload

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/model"
	"berth/model/process"
)

// setCommand sets the command of a request. If the template has the variable "command", the variable gets the command,
// and the template's own command stays, because it may do more than run the variable. setCommand replaces the
// template's command if there is no such variable, or if the template only runs: SHELL -c ${command}.
func setCommand(ctx context.Context, cl *client.Client, r *model.CreateInstanceRequest, command []string) error {
	if len(command) == 0 {
		return nil
	}

	t, err := cl.Templates.Get(ctx, r.Template.Name)
	if err != nil {
		return err
	}

	hasVariable := slices.ContainsFunc(t.Variables, func(v model.Variable) bool { return v.Name == model.CommandVariable })
	if r.Template.Variables[model.CommandVariable] != "" {
		return cli.Usagef("command specified twice: after -- and in template variable %q", model.CommandVariable)
	}

	if hasVariable {
		setVariable(r, model.CommandVariable, shellLine(command))
	}
	if !hasVariable || isShellOnly(t.Command) {
		r.Command = programArguments(command)
	}
	return nil
}

// isShellOnly reports whether the command of a template only passes the variable to a shell.
func isShellOnly(command []string) bool {
	args := []string{"-c", "${" + model.CommandVariable + "}"}
	return slices.Equal(command, process.ShellCommand(args...)) || len(command) == 3 && slices.Equal(command[1:], args)
}

// programArguments returns a command as a program and its arguments. A single argument with blanks or
// special characters is a line for the shell.
func programArguments(command []string) []string {
	if len(command) == 1 && cli.ShellQuote(command[0]) != command[0] {
		return process.ShellCommand("-c", command[0])
	}
	return command
}

// splitCommand splits the arguments at --.
func splitCommand(c *cobra.Command, args []string) (before, command []string) {
	if dash := c.ArgsLenAtDash(); dash >= 0 {
		return args[:dash], args[dash:]
	}
	return args, nil
}

// shellLine returns a command as one line for a shell. A single argument is a line already.
func shellLine(command []string) string {
	if len(command) == 1 {
		return command[0]
	}
	return strings.Join(output.Map(command, cli.ShellQuote), " ")
}

// commandText returns the entrypoint and the command of a run as one line for a shell. Both are empty
// if they come from the image.
func commandText(s *model.RunSpec) string {
	if s.CommandDir != "" {
		return "cd " + cli.ShellQuote(s.CommandDir) + " && " + commandText(&model.RunSpec{Entrypoint: s.Entrypoint, Command: s.Command})
	}
	if last := len(s.Command) - 1; last >= 0 && len(s.Entrypoint) == 0 && slices.Equal(s.Command[:last], process.ShellCommand("-c")) {
		return s.Command[last]
	}

	argv := slices.Concat(s.Entrypoint, s.Command)
	if slices.Equal(s.Entrypoint, []string{""}) { // only clears the image's entrypoint
		argv = s.Command
	}
	if slices.Equal(argv, []string{process.HelperPath, "pause"}) {
		return "none (runs until stopped)"
	}
	return strings.Join(output.Map(argv, cli.ShellQuote), " ")
}
