package cli

import (
	"strings"

	"github.com/spf13/cobra"
)

// Group returns a command that only holds subcommands (verbs), such as "berth volume". names provides the shell
// completions for the verbs' arguments. If names is nil, the verbs complete instance names.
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

// AddDefaults gives c and its subcommands the usual aliases, an argument count check and shell completion. The check
// and the completion are derived from each command's usage line. flagCompletions maps flag names to the functions that
// complete their values.
func (a *App) AddDefaults(c *cobra.Command, flagCompletions map[string]cobra.CompletionFunc) {
	for _, sub := range c.Commands() {
		a.AddDefaults(sub, flagCompletions)
	}

	if c.Aliases == nil {
		c.Aliases = usualAliases[c.Name()]
	}

	// COMMAND in a usage line is a command line to run in a container. Commands that take one check their own
	// arguments.
	if !strings.Contains(c.Use, "COMMAND") {
		if c.Args == nil {
			c.Args = Args(argumentsOf(c)...)
		}
		c.Args = withoutCommand(c.Args)
	}

	addFlagAliases(c)
	a.completeArguments(c, InstanceNames)
	if a.isCompleting() {
		a.completeFlags(c, flagCompletions)
	}
}

// argumentsOf returns the placeholders, such as NAME... and [DIRECTORY], that precede any flags in c's usage line.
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
