package cli

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"
)

// Group makes a command that only has subcommands (verbs). names lists the shell completions for the arguments of the
// subcommands; nil: the names of instances.
func (a *App) Group(use, short string, aliases []string, names NameLister, verbs ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short, Aliases: aliases, Args: cobra.ArbitraryArgs, RunE: helpOrUnknown}
	for _, verb := range verbs {
		if names != nil {
			a.completeArguments(verb, names)
		}
		c.AddCommand(verb)
	}
	return c
}

// usualAliases are the other names of subcommands that have no aliases of their own.
var usualAliases = map[string][]string{"get": {"show"}, "create": {"new"}, "set": {"update"}, "rm": {"delete", "remove"}}

// AddDefaults gives c and its subcommands the usual aliases, a check of the number of arguments, and shell completion.
// The check and the completion follow the usage line. A command with COMMAND in its usage line checks its arguments
// itself. flags maps the name of a flag to the completion of its values.
func (a *App) AddDefaults(c *cobra.Command, flags map[string]cobra.CompletionFunc) {
	for _, sub := range c.Commands() {
		a.AddDefaults(sub, flags)
	}
	if c.Aliases == nil {
		c.Aliases = usualAliases[c.Name()]
	}
	if c.Args == nil && !strings.Contains(c.Use, "COMMAND") {
		c.Args = Args(argumentsOf(c)...)
	}
	addFlagAliases(c)
	a.completeArguments(c, InstanceNames)
	if a.isCompleting() {
		a.completeFlags(c, flags)
	}
}

// argumentsOf returns the arguments in the usage line of a command, such as NAME... and [DIRECTORY].
func argumentsOf(c *cobra.Command) (names []string) {
	for _, word := range strings.Fields(c.Use)[1:] {
		if strings.HasPrefix(strings.TrimLeft(word, "[("), "-") { // a flag
			break
		}
		names = append(names, word)
	}
	return names
}

// helpOrUnknown shows the help of a command that only has subcommands, or an error for an unknown
// subcommand.
func helpOrUnknown(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return c.Help()
	}
	var names []string
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			names = append(names, sub.Name())
		}
	}
	hint := "it has " + strings.Join(names, ", ")
	c.SuggestionsMinimumDistance = 2
	if usual := cmp.Or(foreignCommands[args[0]], SlurmCommands[args[0]]); usual != "" && !c.HasParent() {
		hint = "use " + usual
	} else if usual := formerCommands[c.Name()+" "+args[0]]; usual != "" {
		hint = "use " + usual
	} else if other := findElsewhere(c, args[0]); other != nil {
		hint = "use " + other.CommandPath()
	} else if near := c.SuggestionsFor(args[0]); len(near) > 0 {
		hint = "did you mean " + strings.Join(near, " or ") + "?"
	}
	return Usagef("%s has no command %q: %s", c.CommandPath(), args[0], hint)
}

// findElsewhere returns the command with a name that c lacks, if berth or berth admin has it.
func findElsewhere(c *cobra.Command, name string) *cobra.Command {
	for _, path := range [][]string{{name}, {"admin", name}} {
		if other, rest, _ := c.Root().Find(path); len(rest) == 0 && other.IsAvailableCommand() && (!c.HasParent() || isAboutWork(c)) {
			return other
		}
	}
	return nil
}

// isAboutWork reports whether the commands without a noun, such as berth stop, apply to the objects of a group.
func isAboutWork(group *cobra.Command) bool {
	return group.Name() == "instance" || group.Name() == "job"
}

// Must panics with an error that only a bug in this program can cause.
func Must(err error) {
	if err != nil {
		panic(err)
	}
}
