package cli

import (
	"strings"

	"github.com/spf13/cobra"
)

// Group returns a command that does nothing but hold subcommands (verbs). names provides the shell completions for
// their arguments. If it's nil, they complete instance names.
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

// usualAliases holds the aliases for commands that don't declare their own.
var usualAliases = map[string][]string{
	"get":    {"show"},
	"create": {"new"},
	"set":    {"update"},
	"rm":     {"delete", "remove"},
}

// AddDefaults gives c and its subcommands the usual aliases, an argument count check and shell completion. The last two
// are derived from the usage line, except that a command with COMMAND in its usage line checks its own arguments.
// flags maps flag names to the functions that complete their values.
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

// Must panics if err isn't nil. Use it only for errors that indicate a bug in berth.
func Must(err error) {
	if err != nil {
		panic(err)
	}
}
