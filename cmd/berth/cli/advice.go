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

// Messages from the client and the daemon often suggest a command, such as "berth start nb". This file rewrites those
// commands before they're printed, so that they work when the user pastes them. It adds sudo and the flags that select
// the daemon and the workspace, and it replaces an ambiguous name with OWNER/NAME or with an ID.
//
// Some jobs have numbered parts, which are named after the job: an array has tasks, and a gang (a multi-node job) has
// ranks.

// Scope says which global flags a command needs when a message suggests it.
type Scope string

const (
	ScopeWorkspace Scope = ""        // needs the flags that select the daemon and the workspace
	ScopeCluster   Scope = "cluster" // needs only the flags that select the daemon
	ScopeHost      Scope = "host"    // needs no flags
)

const scopeAnnotation = "scope"

// SetScope sets the scope of commands and their subcommands. Each path names a command, such as "workspace ls".
func SetScope(root *cobra.Command, scope Scope, paths ...string) {
	annotate(root, scopeAnnotation, string(scope), paths)
}

// annotate sets an annotation of the commands that paths name.
func annotate(root *cobra.Command, key, value string, paths []string) {
	for _, path := range paths {
		c, rest := FindCommand(root, strings.Fields(path))
		if len(rest) > 0 {
			panic("unknown command " + path)
		}
		if c.Annotations == nil {
			c.Annotations = map[string]string{}
		}
		c.Annotations[key] = value
	}
}

// ScopeOf returns a command's scope, which it inherits from its parent unless it has its own.
func ScopeOf(c *cobra.Command) Scope {
	for ; c != nil; c = c.Parent() {
		if scope, ok := c.Annotations[scopeAnnotation]; ok {
			return Scope(scope)
		}
	}
	return ScopeWorkspace
}

// FindCommand returns the subcommand of c that the leading words name, and the remaining words. It ignores aliases,
// because messages don't use them and some of them are common words.
func FindCommand(c *cobra.Command, words []string) (found *cobra.Command, rest []string) {
	for _, sub := range c.Commands() {
		if len(words) > 0 && sub.Name() == words[0] {
			return FindCommand(sub, words[1:])
		}
	}
	return c, words
}

var (
	// programOrQuote matches either "berth " or a quoted string. Matching quoted strings keeps them from being
	// rewritten: they hold data, such as a path or a description, or a command meant for another machine or person.
	programOrQuote = regexp.MustCompile("(?:^|[ (`\n])berth |" +
		`(?:^|[ (])(?:'[^']*'(?:\\''[^']*')*|"(?:[^"\\]|\\.)*")`)

	// commandWords matches the leading words that could be command names.
	commandWords = regexp.MustCompile(`^[a-z][a-z -]*`)

	// needsNoFlags matches the rest of a command, after "berth ", if the command only prints help.
	needsNoFlags = regexp.MustCompile(`^[^,;:()]* --help`)
)

// rewriteCommands finds each berth command in text and replaces the word "berth" with the result of calling program,
// such as "sudo berth -w lab". program receives the command's scope, and whether the command already has a -w flag.
func rewriteCommands(root *cobra.Command, text string, program func(scope Scope, hasWorkspace bool) string) string {
	var out strings.Builder
	copied := 0 // text[:copied] has been written to out
	for _, match := range programOrQuote.FindAllStringIndex(text, -1) {
		end := match[1]
		if !strings.HasSuffix(text[:end], "berth ") {
			continue // a quoted string
		}
		start := end - len("berth ")

		// Skip over "-w WORKSPACE" to get to the command's name.
		rest, hasWorkspace := strings.CutPrefix(text[end:], "-w ")
		if hasWorkspace {
			_, rest, _ = strings.Cut(rest, " ")
		}

		// If no command follows, "berth" is just a word in a sentence.
		words := strings.Fields(commandWords.FindString(rest))
		c, _ := FindCommand(root, words)
		if c == root || needsNoFlags.MatchString(rest) {
			continue
		}

		out.WriteString(text[copied:start] + program(ScopeOf(c), hasWorkspace) + " ")
		copied = end
	}
	return out.String() + text[copied:]
}

// completeCommands adds flags to the commands in text so that they use the same daemon and workspace as this
// invocation. The flags go right after "berth", because commands such as exec take no flags after their arguments.
// BERTH_WORKSPACE and BERTH_CONTEXT become flags too, because people often set them for just one command.
func (a *App) completeCommands(text string) string {
	text = withID(a.subject, text)

	// If the user typed OWNER/NAME, keep the owner in the suggested commands. Otherwise advice about anna/train would
	// point at the user's own instance named train.
	for _, ref := range a.nameArgs {
		owner, name := model.SplitOwnedRef(ref)
		if owner != "" && name != "" && strings.Contains(text, "berth ") {
			text = addOwner(owner, name, text)
		}
	}

	return rewriteCommands(a.root, text, func(scope Scope, hasWorkspace bool) string {
		if scope == ScopeHost {
			return "berth"
		}

		words := []string{"berth"}
		sudoProgram, _, _ := strings.Cut(a.Env.Get("SUDO_COMMAND"), " ")
		if filepath.Base(sudoProgram) == "berth" {
			words = []string{"sudo", "berth"}
		}
		return strings.Join(append(words, a.flagsForAdvice(scope, hasWorkspace)...), " ")
	})
}

// flagsForAdvice returns the flags that point a suggested command at this invocation's daemon and, if the command needs
// one, its workspace. hasWorkspace is true if the command already has a -w flag.
func (a *App) flagsForAdvice(scope Scope, hasWorkspace bool) (words []string) {
	add := func(flag, value string) {
		if value != "" {
			words = append(words, flag, LocalQuote(value))
		}
	}

	add("--socket", a.Socket)
	add("--addr", a.Addr)
	add("--context", a.contextName)

	// BERTH_CONTEXT only applies if nothing else selects the daemon.
	explicitDaemon := cmp.Or(a.Socket, a.Addr, a.contextName, a.Env.Get("BERTH_SOCKET"), a.Env.Get("BERTH_ADDR"))
	if explicitDaemon == "" {
		add("--context", a.Env.Get("BERTH_CONTEXT"))
	}

	// A run token means that berth is running inside one of its own containers, which has only one workspace.
	insideRun := model.IsRunToken(a.Env.Get("BERTH_TOKEN"))
	if scope == ScopeWorkspace && !hasWorkspace && !insideRun {
		add("-w", cmp.Or(a.workspace, a.Env.Get("BERTH_WORKSPACE")))
	}
	return words
}

// SetSubject records the job that the rest of the output is about. If the job's name would resolve to a different job,
// suggested commands use the job's ID instead.
func (a *App) SetSubject(job *model.Instance) { a.subject = job }

// findSubject sets the subject (see SetSubject) to the job whose ID is the command's only argument, if there is one.
func (a *App) findSubject(ctx context.Context, cl *client.Client) {
	if len(a.nameArgs) != 1 {
		return
	}

	job, _ := splitPartID(a.nameArgs[0])
	if uuid.Validate(job) == nil {
		a.subject, _ = cl.Instances.Get(ctx, job) // the command itself will report any error
	}
}

// withID rewrites the commands in text to use inst's ID, if inst's name is ambiguous. inst can be nil.
func withID(inst *model.Instance, text string) string {
	if inst == nil || !inst.NeedsID {
		return text
	}
	return inst.WithID(text)
}

// WithID replaces a job's name with its ID in the commands in text, if the name would resolve to a different job.
// id is the ID of an instance or of its latest run.
func (n *NameResolver) WithID(id, text string) string {
	if !strings.Contains(text, "berth ") {
		return text
	}
	job, _ := splitPartID(id)
	n.Instance(job) // called only to load the instance into n.ambiguous
	return withID(n.ambiguous[job], text)
}

// PrintNote formats a line with App.Sprintf and writes it to standard error.
func (a *App) PrintNote(format string, args ...any) {
	a.Console.PrintNote("%s", a.Sprintf(format, args...))
}

// InWorkspace adds "-w WORKSPACE" to the commands in a message about an object in that workspace, unless it's the
// current one. Objects from other workspaces show up because lists and events span workspaces, and IDs work anywhere.
func (n *NameResolver) InWorkspace(workspaceID, text string) string {
	if workspaceID == "" || !strings.Contains(text, "berth ") {
		return text
	}

	slug := n.Workspace(workspaceID)
	if n.currentWorkspace == "" {
		n.currentWorkspace, _ = WorkspaceRef(n.ctx, n.cl, nil) // if this fails, the commands simply get an explicit -w
	}

	root, _ := n.ctx.Value(rootKey{}).(*cobra.Command)
	if root == nil || n.currentWorkspace == slug || n.currentWorkspace == workspaceID {
		return text
	}

	return rewriteCommands(root, text, func(scope Scope, hasWorkspace bool) string {
		if scope != ScopeWorkspace || hasWorkspace {
			return "berth"
		}
		return "berth -w " + LocalQuote(slug)
	})
}

// About is like InWorkspace for a message about an instance. If the instance belongs to someone else, it also adds the
// owner to the commands, because the name alone could refer to one of the user's own instances.
func (n *NameResolver) About(inst *model.Instance, text string) string {
	text = withID(inst, text)
	text = n.WithOwner(inst.Owner, inst.JobName(), text)
	return n.InWorkspace(inst.Workspace, text)
}

// EventMessage returns an event's message, with its commands rewritten as in About.
func (n *NameResolver) EventMessage(e *model.Event) string {
	text := n.WithOwner(e.Owner, e.InstanceName, e.Message)

	// A message about a rank or a task may also mention its gang or array.
	parentName := numberSuffix.ReplaceAllString(e.InstanceName, "")
	text = n.WithOwner(e.Owner, parentName, text)

	return n.InWorkspace(e.Workspace, text)
}

// numberSuffix matches the number that the name of a rank or task adds to the name of its gang or array.
var numberSuffix = regexp.MustCompile(`(_\d+)?[-_]\d+$`)

// WithOwner replaces name with OWNER/NAME in the commands in text, unless the user is the owner.
func (n *NameResolver) WithOwner(owner, name, text string) string {
	if owner == "" || name == "" {
		return text
	}
	if !strings.Contains(text, "berth ") || !strings.Contains(text, name) {
		return text
	}

	if n.user == "" {
		me, err := n.cl.Identity(n.ctx)
		if err != nil {
			return text // the message is still worth printing without the owner
		}
		n.user = me.User
	}

	if n.user == owner {
		return text
	}
	return addOwner(owner, name, text)
}

// addOwner replaces name with OWNER/NAME in the commands in text, including where name is followed by the number of a
// task or rank.
func addOwner(owner, name, text string) string {
	return message.ReplaceName(text, name, func(suffix string) string {
		return LocalQuote(model.OwnedRef(owner, name+suffix))
	})
}

// rootKey is the context key for the root command.
type rootKey struct{}

// VisitTypedFlags calls visit for each flag on the command line, in order, with its value exactly as the user typed
// it. It skips global flags.
func (a *App) VisitTypedFlags(c *cobra.Command, visit func(flag *pflag.Flag, value string)) {
	flags := pflag.NewFlagSet(c.Name(), pflag.ContinueOnError)
	flags.SetNormalizeFunc(normalizeFlag)
	flags.AddFlagSet(c.Flags())

	// This can't fail, because cobra has already parsed the same arguments.
	_ = flags.ParseAll(a.args, func(flag *pflag.Flag, value string) error {
		if c.Root().PersistentFlags().Lookup(flag.Name) == nil {
			visit(flag, value)
		}
		return nil
	})
}
