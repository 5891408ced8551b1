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

// setCommand stores the user's command in r. Where the command goes depends on the request's template, which has a
// command line of its own and may define a variable named "command":
//
//   - If the template has no such variable, the user's command replaces the template's command line.
//   - If it has the variable, the user's command becomes the variable's value. The template's command line is kept,
//     because it may do more than run the variable.
//   - If the template's command line is just "SHELL -c ${command}", the variable is set and the line is replaced too.
func setCommand(ctx context.Context, cl *client.Client, r *model.CreateInstanceRequest, command []string) error {
	if len(command) == 0 {
		return nil
	}

	t, err := cl.Templates.Get(ctx, r.Template.Name)
	if err != nil {
		return err
	}

	if r.Template.Variables[model.CommandVariable] != "" {
		return cli.Usagef("command specified twice: after -- and in template variable %q", model.CommandVariable)
	}

	hasVariable := slices.ContainsFunc(t.Variables, func(v model.Variable) bool {
		return v.Name == model.CommandVariable
	})
	if hasVariable {
		setVariable(r, model.CommandVariable, shellLine(command))
	}
	if !hasVariable || isShellOnly(t.Command) {
		r.Command = programArguments(command)
	}
	return nil
}

// isShellOnly reports whether a template's command does nothing but pass the "command" variable to a shell.
func isShellOnly(command []string) bool {
	args := []string{"-c", "${" + model.CommandVariable + "}"}
	if slices.Equal(command, process.ShellCommand(args...)) {
		return true
	}
	return len(command) == 3 && slices.Equal(command[1:], args) // any other shell, such as sh -c ${command}
}

// programArguments returns a command as a program and its arguments. A single argument that contains spaces or
// special characters is run by a shell.
func programArguments(command []string) []string {
	isShellCode := len(command) == 1 && cli.ShellQuote(command[0]) != command[0]
	if isShellCode {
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

// shellLine returns a command as one line of shell code. A single argument is taken to be shell code already.
func shellLine(command []string) string {
	if len(command) == 1 {
		return command[0]
	}
	return strings.Join(output.Map(command, cli.ShellQuote), " ")
}

// commandText returns a run's entrypoint and command as one line of shell code. An entrypoint or command that comes
// from the image isn't in the spec, so it's left out.
func commandText(s *model.RunSpec) string {
	if s.CommandDir != "" {
		command := commandText(&model.RunSpec{Entrypoint: s.Entrypoint, Command: s.Command})
		return "cd " + cli.ShellQuote(s.CommandDir) + " && " + command
	}

	// For "SHELL -c SCRIPT", show only the script.
	last := len(s.Command) - 1
	if last >= 0 && len(s.Entrypoint) == 0 && slices.Equal(s.Command[:last], process.ShellCommand("-c")) {
		return s.Command[last]
	}

	argv := slices.Concat(s.Entrypoint, s.Command)
	if slices.Equal(s.Entrypoint, []string{""}) { // [""] isn't a program; it just clears the image's entrypoint
		argv = s.Command
	}
	if slices.Equal(argv, []string{process.HelperPath, "pause"}) {
		return "none (runs until stopped)"
	}
	return strings.Join(output.Map(argv, cli.ShellQuote), " ")
}
