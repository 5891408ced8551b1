package cli

import (
	"cmp"
	"context"
	"path/filepath"
	"regexp"
	"strings"

	"berth/api/client"
	"berth/internal/message"
	"berth/model"

	"github.com/google/uuid"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Messages of the client and of the daemon suggest commands, such as "berth start nb". No message needs to know how the
// user has called berth: completeCommands adds the workspace, the cluster and sudo to each command that is printed.

// Scope says which global flags a command needs when a message suggests the command.
type Scope string

const (
	ScopeWorkspace Scope = ""        // the flags for the daemon and for the workspace
	ScopeCluster   Scope = "cluster" // only the flags for the daemon
	ScopeHost      Scope = "host"    // no flags
)

const scopeAnnotation = "scope"

// SetScope sets the scope of commands and their subcommands. Each path names a command, such as "workspace ls".
func SetScope(root *cobra.Command, scope Scope, paths ...string) {
	for _, path := range paths {
		c, rest := FindCommand(root, strings.Fields(path))
		if len(rest) > 0 {
			panic("unknown command " + path)
		}
		if c.Annotations == nil {
			c.Annotations = map[string]string{}
		}
		c.Annotations[scopeAnnotation] = string(scope)
	}
}

// ScopeOf returns the scope of a command.
func ScopeOf(c *cobra.Command) Scope {
	for ; c != nil; c = c.Parent() {
		if scope, ok := c.Annotations[scopeAnnotation]; ok {
			return Scope(scope)
		}
	}
	return ScopeWorkspace
}

// FindCommand returns the subcommand that the first words name, and the other words. Aliases don't count, because
// messages don't use aliases, and some aliases are common words.
func FindCommand(c *cobra.Command, words []string) (found *cobra.Command, rest []string) {
	for _, sub := range c.Commands() {
		if len(words) > 0 && sub.Name() == words[0] {
			return FindCommand(sub, words[1:])
		}
	}
	return c, words
}

var (
	// programOrQuote matches either the word berth with the following space, or a quoted string. A quoted string is
	// data, such as a path or a description, or a command for another host or person. Such a string is not rewritten.
	programOrQuote = regexp.MustCompile("(?:^|[ (`\n])berth |" + `(?:^|[ (])(?:'[^']*'(?:\\''[^']*')*|"(?:[^"\\]|\\.)*")`)
	// commandWords matches the words that may be names of commands.
	commandWords = regexp.MustCompile(`^[a-z][a-z -]*`)
	// needsNoFlags matches the rest of a command that shows a help text.
	needsNoFlags = regexp.MustCompile(`^[^,;:()]* --help`)
)

// rewriteCommands replaces the word "berth" at the beginning of each command in a text by the result of program. program
// gets the scope of the command, and whether the command has the flag -w already.
func rewriteCommands(root *cobra.Command, text string, program func(scope Scope, hasWorkspace bool) string) string {
	var out strings.Builder
	done := 0
	for _, match := range programOrQuote.FindAllStringIndex(text, -1) {
		if !strings.HasSuffix(text[:match[1]], "berth ") {
			continue
		}

		start := match[1] - len("berth ")
		rest := text[match[1]:]
		after, hasWorkspace := strings.CutPrefix(rest, "-w ")
		if hasWorkspace {
			_, rest, _ = strings.Cut(after, " ")
		}

		c, _ := FindCommand(root, strings.Fields(commandWords.FindString(rest)))
		if c == root || needsNoFlags.MatchString(rest) {
			continue
		}

		out.WriteString(text[done:start] + program(ScopeOf(c), hasWorkspace) + " ")
		done = match[1]
	}
	return out.String() + text[done:]
}

// completeCommands makes the commands in a text use the daemon and the workspace of this call. The flags come directly
// after "berth", because commands such as exec take no flags after their arguments. BERTH_WORKSPACE and BERTH_CONTEXT
// become flags too, because people often set these variables for a single command.
func (a *App) completeCommands(text string) string {
	text = withID(a.subject, text)
	for _, ref := range a.arguments { // advice about anna/train must not lead to the user's own train
		if owner, name := model.SplitOwnedRef(ref); owner != "" && name != "" && strings.Contains(text, "berth ") {
			text = addOwner(owner, name, text)
		}
	}

	return rewriteCommands(a.root, text, func(scope Scope, hasWorkspace bool) string {
		if scope == ScopeHost {
			return "berth"
		}

		words := []string{"berth"}
		if program, _, _ := strings.Cut(a.Env.Get("SUDO_COMMAND"), " "); filepath.Base(program) == "berth" {
			words = []string{"sudo", "berth"}
		}

		add := func(flag, value string) {
			if value != "" {
				words = append(words, flag, LocalQuote(value))
			}
		}

		add("--socket", a.Socket)
		add("--addr", a.Addr)
		add("--context", a.context)
		if a.Socket+a.Addr+a.context+a.Env.Get("BERTH_SOCKET")+a.Env.Get("BERTH_ADDR") == "" {
			add("--context", a.Env.Get("BERTH_CONTEXT"))
		}
		if scope == ScopeWorkspace && !hasWorkspace && !model.IsRunToken(a.Env.Get("BERTH_TOKEN")) { // a run has only one workspace
			add("-w", cmp.Or(a.workspace, a.Env.Get("BERTH_WORKSPACE")))
		}
		return strings.Join(words, " ")
	})
}

// SetSubject names the job that all further output is about, so that advice has its ID if the name means another job here.
func (a *App) SetSubject(job *model.Instance) { a.subject = job }

// findSubject calls SetSubject if the command's only argument is an ID.
func (a *App) findSubject(ctx context.Context, cl *client.Client) {
	if job, _ := splitPartID(strings.Join(a.arguments, "")); len(a.arguments) == 1 && uuid.Validate(job) == nil {
		a.subject, _ = cl.Instances.Get(ctx, job) // the command reports any error
	}
}

func withID(inst *model.Instance, text string) string {
	if inst == nil || !inst.NeedsID {
		return text
	}
	return inst.WithID(text)
}

// WithID replaces a job's name by its ID in the commands of a text, if the name means another job here. id is that of
// an instance or of its latest run.
func (n *NameResolver) WithID(id, text string) string {
	if !strings.Contains(text, "berth ") {
		return text
	}
	job, _ := splitPartID(id)
	n.Instance(job) // requests the instances
	return withID(n.foreign[job], text)
}

// PrintNote writes a line to standard error, formatted by Sprintf.
func (a *App) PrintNote(format string, args ...any) {
	a.Console.PrintNote("%s", a.Sprintf(format, args...))
}

// InWorkspace adds -w with the workspace of an object to the commands in a text about the object. The object may be
// outside of the current workspace, because lists and events cover several workspaces, and ids are valid everywhere.
func (n *NameResolver) InWorkspace(workspaceID, text string) string {
	if workspaceID == "" || !strings.Contains(text, "berth ") {
		return text
	}

	slug := n.Workspace(workspaceID)
	if n.current == "" {
		n.current, _ = WorkspaceRef(n.ctx, n.cl, nil) // error ignored: the commands then name the workspace
	}

	root, _ := n.ctx.Value(rootKey{}).(*cobra.Command)
	if root == nil || n.current == slug || n.current == workspaceID {
		return text
	}

	return rewriteCommands(root, text, func(scope Scope, hasWorkspace bool) string {
		if scope != ScopeWorkspace || hasWorkspace {
			return "berth"
		}
		return "berth -w " + LocalQuote(slug)
	})
}

// About is InWorkspace for a text about an instance. For the instance of a colleague, the commands get the owner too,
// because the name alone may mean an instance of the user.
func (n *NameResolver) About(inst *model.Instance, text string) string {
	return n.InWorkspace(inst.Workspace, n.WithOwner(inst.Owner, inst.JobName(), withID(inst, text)))
}

// EventMessage is About for the message of an event.
func (n *NameResolver) EventMessage(e *model.Event) string {
	text := n.WithOwner(e.Owner, e.InstanceName, e.Message)
	text = n.WithOwner(e.Owner, numberSuffix.ReplaceAllString(e.InstanceName, ""), text) // a rank's gang, or a task's array
	return n.InWorkspace(e.Workspace, text)
}

var numberSuffix = regexp.MustCompile(`(_\d+)?[-_]\d+$`)

// WithOwner replaces a name by OWNER/NAME in the commands of a text, unless the user is the owner.
func (n *NameResolver) WithOwner(owner, name, text string) string {
	if owner == "" || name == "" || !strings.Contains(text, "berth ") || !strings.Contains(text, name) {
		return text
	}

	if n.user == "" {
		me, err := n.cl.Identity(n.ctx)
		if err != nil {
			return text
		}
		n.user = me.User
	}

	if n.user == owner {
		return text
	}
	return addOwner(owner, name, text)
}

// addOwner replaces a name by OWNER/NAME in the commands of a text, also in the names of the jobs of an array or a gang.
func addOwner(owner, name, text string) string {
	return message.ReplaceName(text, name, func(suffix string) string { return LocalQuote(model.OwnedRef(owner, name+suffix)) })
}

// rootKey is the key of the root command in the context of a command.
type rootKey struct{}

// VisitTypedFlags calls visit for each flag on the command line, in the order of the command line, with the value as the
// user has typed the value. Global flags are left out.
func (a *App) VisitTypedFlags(c *cobra.Command, visit func(flag *pflag.Flag, value string)) {
	flags := pflag.NewFlagSet(c.Name(), pflag.ContinueOnError)
	flags.SetNormalizeFunc(normalizeFlag)
	flags.AddFlagSet(c.Flags())
	_ = flags.ParseAll(a.args, func(flag *pflag.Flag, value string) error { // cobra has parsed the same arguments already
		if c.Root().PersistentFlags().Lookup(flag.Name) == nil {
			visit(flag, value)
		}
		return nil
	})
}
