// Package cli provides the code shared by berth's commands: the connection to berthd, global flags, list and get
// commands with --watch, completion, prompts, exit codes and saved logins.
package cli

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/folder"
	"berth/cmd/berth/input"
	"berth/cmd/berth/local"
	"berth/cmd/berth/output"
	"berth/internal/prompt"
	"berth/model"
)

// App is the context of a command: the streams, the environment, the printer and the global flags.
type App struct {
	*output.Printer
	prompt.Console
	Env local.Env

	// StdoutFile is Stdout for other programs. With Stdout, a program would get a pipe in place of the terminal.
	StdoutFile *os.File

	// FixedOptions names the daemon and the caller in place of flags, environment and logins. Only tests set the field.
	FixedOptions *client.Options

	Socket, Addr string
	Yes          bool // flag --yes: don't ask for confirmation
	context      string
	workspace    string
	request      *input.Document // the file that ReadRequest has read; nil: none
	root         *cobra.Command
	args         []string        // the command line, without the name of the program
	arguments    []string        // of the command, if they are names of instances
	subject      *model.Instance // see SetSubject
	warned       map[string]bool
}

// WithOutputAsNotes returns an App that writes its results to standard error, for a step before the result of a command.
func (a *App) WithOutputAsNotes() *App {
	notes := *a
	printer := *a.Printer
	printer.Stdout = a.Stderr
	printer.Format = "table"
	notes.Printer = &printer
	return &notes
}

// WarnOnce prints a warning and its advice, which may be empty, unless the command has printed it already.
func (a *App) WarnOnce(warning, advice string) {
	if a.warned[warning] {
		return
	}
	a.warned[warning] = true
	a.PrintNote("warning: %s", warning)
	if advice != "" {
		a.PrintNote("  %s", advice)
	}
}

// NewProgress returns a progress display on standard error.
func (a *App) NewProgress() *output.Progress { return output.NewProgress(a.Env, a.Stderr) }

// ReadSecret is Console.ReadSecret for a file that may be relative to the working directory.
func (a *App) ReadSecret(question, file string) (string, error) {
	if file != "-" {
		file = a.Env.Path(file)
	}
	return a.Console.ReadSecret(question, file)
}

// client connects to the daemon that the flags name, or else the environment, or else the current context (a saved
// login). Any of these flags overrides both BERTH_SOCKET and BERTH_ADDR. The API key of a context is sent only to the
// address of that context.
func (a *App) client() (*client.Client, error) {
	if a.FixedOptions != nil {
		return a.newClient(*a.FixedOptions)
	}

	o := client.Options{Socket: a.Socket, Addr: a.Addr}
	if o.Socket == "" && o.Addr == "" && a.context == "" {
		o.Socket, o.Addr = a.Env.Get("BERTH_SOCKET"), a.Env.Get("BERTH_ADDR")
	}
	if o.Socket != "" && o.Addr != "" {
		return nil, Usagef("both a socket (%s) and an address (%s) are set", o.Socket, o.Addr).Advise("Use either --socket or --addr")
	}

	if o.Socket == "" && o.Addr == "" {
		known, err := loadLogins(a.Env)
		if err != nil {
			return nil, err
		}
		if o, err = known.clientOptions(cmp.Or(a.context, a.Env.Get("BERTH_CONTEXT"))); err != nil {
			return nil, err
		}
	} else if a.context != "" {
		return nil, Usagef("--context can't be combined with --socket or --addr")
	}

	o.Token = cmp.Or(a.Env.Get("BERTH_TOKEN"), o.Token)
	o.Workspace = cmp.Or(a.Env.Get("BERTH_WORKSPACE"), o.Workspace)
	return a.newClient(o)
}

func (a *App) newClient(o client.Options) (*client.Client, error) {
	o.Workspace = cmp.Or(a.workspace, o.Workspace)
	if project := folder.FindProject(a.Env, "."); project != nil {
		o.Scope = project.Scope
	}
	cl, err := client.New(o)
	if err == nil {
		cl.OnNotice = func(text string) { a.PrintNote("note: %s", text) }
	}
	return cl, err
}

// UseWorkspace is like the flag --workspace.
func (a *App) UseWorkspace(ref string) { a.workspace = ref }

// ConnectionArgs returns the flags with which another process of berth connects to the same daemon. The process
// inherits the API key in BERTH_TOKEN.
func (a *App) ConnectionArgs() (args []string) {
	for _, f := range []struct{ name, value string }{
		{"--socket", a.Socket}, {"--addr", a.Addr}, {"--context", a.context}, {"--workspace", a.workspace},
	} {
		if f.value != "" {
			args = append(args, f.name, f.value)
		}
	}
	return args
}

// WithClient connects to the daemon before a command's function runs, and disconnects after it.
func (a *App) WithClient(do func(*cobra.Command, *client.Client, []string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		cl, err := a.client()
		if err != nil {
			return err
		}
		defer cl.Close()
		a.findSubject(c.Context(), cl)
		return do(c, cl, args)
	}
}

// AddConnectionFlags adds the flags that name the daemon and the workspace. There is no flag for the API key, because
// all users of a host can read command lines.
func (a *App) AddConnectionFlags(root *cobra.Command) {
	f := root.PersistentFlags()
	f.StringVar(&a.Socket, "socket", "",
		"berthd socket path (env: BERTH_SOCKET; default: "+client.DefaultSocket+", or "+client.DefaultAPISocket+" with an API key)")
	f.StringVar(&a.Addr, "addr", "", "berthd address, e.g. http://127.0.0.1:7180 (env: BERTH_ADDR)")
	f.StringVar(&a.context, "context", "", "saved login to use (env: BERTH_CONTEXT)")
	f.StringVarP(&a.workspace, "workspace", "w", "", "workspace slug or ID (env: BERTH_WORKSPACE)")
	a.CompleteFlag(root, "context", a.contextNames)
	a.CompleteFlag(root, "workspace", a.Complete(WorkspaceNames))
}

func (a *App) addOutputFlags(root *cobra.Command) {
	f := root.PersistentFlags()
	f.StringVarP(&a.Format, "output", "o", "table", "output format: "+strings.Join(outputFormats, ", "))
	f.BoolVar(&a.NoHeaders, "no-headers", false, "don't print table headers")
	a.CompleteFlag(root, "output", cobra.FixedCompletions(outputFormats, cobra.ShellCompDirectiveNoFileComp))
}

func (a *App) checkOutputFormat(c *cobra.Command) error {
	possible := outputFormats
	if own, ok := c.Annotations[OutputsAnnotation]; ok && c.Flags().Changed("output") {
		possible = strings.Fields(own)
	}
	if !slices.Contains(possible, a.Format) {
		err := Usagef("unsupported output format %q (expected one of: %s)", a.Format, strings.Join(possible, ", "))
		return withHint(err, slurmValueHint(c, "output", a.Format))
	}
	return nil
}

// WorkspaceRef returns the workspace that the argument names, or else that of --workspace,
// BERTH_WORKSPACE or the login, or else the one that the server uses for requests without a workspace.
func WorkspaceRef(ctx context.Context, cl *client.Client, args []string) (string, error) {
	if len(args) > 0 {
		return args[0], nil
	}
	if named := cl.DefaultWorkspace(); named != "" {
		return named, nil
	}

	switch me, err := cl.Identity(ctx); {
	case err != nil:
		return "", err
	case me.ImplicitWorkspace != "":
		return me.ImplicitWorkspace, nil
	case len(me.Workspaces) == 1 && me.Workspaces[0].Archived:
		return me.Workspaces[0].Slug, nil
	}
	return "", model.Errorf(model.CodeNotFound, "no workspace selected").Advise("Choose one with -w. To list workspaces: `berth workspace ls`")
}

// WithWorkspace is WithClient for commands about one workspace. The function gets the workspace of
// WorkspaceRef.
func (a *App) WithWorkspace(do func(c *cobra.Command, cl *client.Client, ref string, args []string) error) func(*cobra.Command, []string) error {
	return a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
		ref, err := WorkspaceRef(c.Context(), cl, nil)
		if err != nil {
			return err
		}
		return do(c, cl, ref, args)
	})
}

var outputFormats = []string{"table", "wide", "json", "yaml", "name"}

// OutputsAnnotation is the cobra annotation of a command whose --output takes other formats than
// usual: the formats, separated by blanks.
const OutputsAnnotation = "outputs"
