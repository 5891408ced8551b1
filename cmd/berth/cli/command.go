package cli

import (
	"strings"

	"github.com/spf13/cobra"
)

// Group makes a command that only has subcommands (verbs). names lists the shell completions for the arguments of the
// subcommands; nil: the names of instances.
func (a *App) Group(use, short string, aliases []string, names NameLister, verbs ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short, Aliases: aliases, Args: cobra.ArbitraryArgs, RunE: showHelp}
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

// Must panics with an error that only a bug in this program can cause.
func Must(err error) {
	if err != nil {
		panic(err)
	}
}
