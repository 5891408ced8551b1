package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// withoutCommand extends the argument check of a command that doesn't run anything in a container, so that it refuses
// words after "--". People put a container's command there, and its words must never be taken for more names.
//
// A "--" that comes before all arguments only ends the flags, as in "xargs berth rm --".
func withoutCommand(check cobra.PositionalArgs) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		dash := c.ArgsLenAtDash()
		if dash < 0 || dash == len(args) {
			return check(c, args)
		}
		if dash > 0 || c.HasSubCommands() {
			return unexpectedCommandError(c, args[:dash], args[dash:])
		}

		// In "berth rm -- nb --dry-run", the user doesn't expect nb to be deleted.
		isFlag := func(word string) bool { return strings.HasPrefix(word, "-") }
		takesOneList := len(argumentsOf(c)) == 1
		if at := slices.IndexFunc(args, isFlag); at >= 0 && takesOneList && len(args) > 1 {
			return Usagef("unexpected flag %q after --", args[at]).Advise("Put flags before --")
		}
		return check(c, args)
	}
}

// unexpectedCommandError refuses the words after "--", and names the command that would run them.
func unexpectedCommandError(c *cobra.Command, names, words []string) error {
	err := Usagef("unexpected argument %q: %s doesn't take a command after --", words[0], c.CommandPath())
	if c.Parent() != c.Root() || len(names) != 1 {
		return withUsage(c, err)
	}

	// Options alone are meant as additions to the stored command, which has to be typed again.
	var quoted []string
	if strings.HasPrefix(words[0], "-") {
		quoted = []string{"COMMAND"}
	}
	for _, word := range words {
		quoted = append(quoted, LocalQuote(word))
	}
	name := LocalQuote(names[0])
	command := strings.Join(quoted, " ")

	switch c.Name() {
	case "start", "restart", "set":
		return err.Advise("To run another command as a new job: `berth run --like %s -- %s`", name, command).
			Advise("To change an instance's command: `berth up %s --recreate -- %s`", name, command)
	case "shell":
		return err.Advise("To run a command: `berth exec %s -- %s`", name, command)
	}
	return withUsage(c, err)
}
