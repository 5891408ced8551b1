package cli

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/api/client"
	"berth/model"
)

// completionTimeout is short because the user's shell blocks until completion returns.
const completionTimeout = time.Second

// NameLister fetches the names to offer for shell completion.
type NameLister func(context.Context, *client.Client) ([]string, error)

// Complete returns a completion function that offers the names that aren't on the command line yet. If the daemon
// doesn't respond, it offers nothing, since a shell can't show an error. It never offers names with special
// characters: the completion scripts evaluate the command line, so such a name could run a command.
func (a *App) Complete(names NameLister) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		cl, err := a.client()
		if err != nil {
			return nil, cobra.ShellCompDirectiveError
		}
		defer cl.Close()

		ctx, cancel := context.WithTimeout(c.Context(), completionTimeout)
		defer cancel()

		found, err := names(ctx, cl)
		if err != nil {
			return nil, cobra.ShellCompDirectiveError
		}
		return excludeNames(found, args), cobra.ShellCompDirectiveNoFileComp
	}
}

// CompleteOne is like Complete, for a command that takes a single name.
func (a *App) CompleteOne(names NameLister) cobra.CompletionFunc {
	many := a.Complete(names)
	return func(c *cobra.Command, args []string, prefix string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return many(c, args, prefix)
	}
}

// completeArguments sets up completion for c's arguments based on its usage line. For a choice such as on|off, the
// shell offers the alternatives. The result of names is offered for the first argument, for the argument after a
// choice, and for every argument of a usage such as "rm NAME...". If c already has a completion function, or its first
// argument is a file or directory, c is left unchanged.
func (a *App) completeArguments(c *cobra.Command, names NameLister) {
	usage := argumentsOf(c)
	takesPath := len(usage) > 0 && slices.Contains([]string{"FILE", "[FILE]", "DIR"}, usage[0])
	if c.ValidArgsFunction != nil || takesPath {
		return
	}

	repeated := len(usage) == 1 && strings.Contains(usage[0], "...")
	isChoice := func(i int) bool { return i < len(usage) && strings.Contains(usage[i], "|") }
	isName := func(i int) bool { return i < len(usage) && (i == 0 || isChoice(i-1)) }

	c.ValidArgsFunction = func(
		c *cobra.Command, args []string, prefix string,
	) ([]cobra.Completion, cobra.ShellCompDirective) {
		position := len(args)
		switch {
		case isChoice(position):
			return strings.Split(usage[position], "|"), cobra.ShellCompDirectiveNoFileComp
		case repeated || isName(position):
			return a.Complete(names)(c, args, prefix)
		}
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
}

// isCompleting reports whether a shell has called berth to complete a word.
func (a *App) isCompleting() bool {
	return slices.Contains(a.args, cobra.ShellCompRequestCmd) ||
		slices.Contains(a.args, cobra.ShellCompNoDescRequestCmd)
}

// CompleteFlag sets the function that completes a flag's values. It does nothing unless a shell is asking for
// completions, because cobra keeps these functions in a global map. In a process that runs many command lines, that map
// would keep every command tree from being garbage collected.
func (a *App) CompleteFlag(c *cobra.Command, flag string, complete cobra.CompletionFunc) {
	if a.isCompleting() {
		Must(c.RegisterFlagCompletionFunc(flag, complete))
	}
}

// completeFlags sets up completion for c's flags that have a fixed set of values or an entry in completions.
func (a *App) completeFlags(c *cobra.Command, completions map[string]cobra.CompletionFunc) {
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if _, registered := c.GetFlagCompletionFunc(f.Name); registered {
			return
		}

		if fixed, ok := f.Value.(interface{ Words() []string }); ok && fixed.Words() != nil {
			a.CompleteFlag(c, f.Name, cobra.FixedCompletions(fixed.Words(), cobra.ShellCompDirectiveNoFileComp))
		} else if names := completions[f.Name]; names != nil {
			a.CompleteFlag(c, f.Name, names)
		}
	})
}

// excludeNames removes the names that are in used or that contain shell metacharacters.
func excludeNames(names, used []string) []string {
	return slices.DeleteFunc(names, func(name string) bool {
		return slices.Contains(used, name) || !model.IsPlain(name)
	})
}

// NamesWithRanks returns a NameLister for the instances that fetch returns. For a gang (a multi-node job), it also
// lists the name of each member, or rank.
func NamesWithRanks(fetch Fetcher[model.Instance]) NameLister {
	return func(ctx context.Context, cl *client.Client) ([]string, error) {
		instances, err := fetch(ctx, cl)
		if err != nil {
			return nil, err
		}

		var names []string
		for i := range instances {
			names = append(names, instances[i].Name)
			for _, rank := range instances[i].GangRanks {
				names = append(names, rank.Name)
			}
		}
		slices.Sort(names)
		return slices.Compact(names), nil
	}
}

// These NameListers are shared by commands in several packages.
var (
	InstanceNames  = NamesWithRanks(Instances.Where(&client.ListOptions{MaxWaiting: PageSize, MaxEnded: PageSize}))
	WorkspaceNames = Workspaces.All().Names(func(w *model.Workspace) string { return w.Slug })
	NodeNames      = Nodes.All().Names(func(n *model.Node) string { return n.Name })
	ProjectTitles  = Projects.All().Names(func(p *model.Project) string { return p.Title })
	SecretNames    = Secrets.All().Names(func(s *model.NamedSecret) string { return s.Name })
)
