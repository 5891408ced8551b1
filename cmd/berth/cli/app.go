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

// App holds what every command needs: the standard streams, the environment, the printer and the global flags.
type App struct {
	*output.Printer
	prompt.Console
	Env local.Env

	// StdoutFile is the file behind Stdout. Pass it to child processes, which would otherwise get a pipe instead of the
	// terminal.
	StdoutFile *os.File

	// FixedOptions, if set, selects the daemon and credentials instead of the flags, environment and saved logins.
	// Only tests set it.
	FixedOptions *client.Options

	// The values of --socket, --addr, --yes, --context and --workspace.
	Socket, Addr string
	Yes          bool
	contextName  string
	workspace    string

	// request is the YAML or JSON file that ReadRequest parsed, or nil if ReadRequest hasn't been called.
	request *input.Document

	root *cobra.Command

	// args is the whole command line, without the program name.
	args []string

	// nameArgs holds the command's positional arguments that name objects.
	nameArgs []string

	// subject is the job that the output is about, or nil. Suggested commands use the job's ID if its name is
	// ambiguous.
	subject *model.Instance

	// warned is the set of warnings that WarnOnce has printed.
	warned map[string]bool
}

// WithOutputAsNotes returns a copy of a that prints results to standard error. Use it for a preliminary step whose
// output shouldn't mix with the command's real result.
func (a *App) WithOutputAsNotes() *App {
	notes := *a
	printer := *a.Printer
	printer.Stdout = a.Stderr
	printer.Format = "table"
	notes.Printer = &printer
	return &notes
}

// WarnOnce prints a warning and its optional advice, unless the same warning has already been printed.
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

// ReadSecret is like Console.ReadSecret, but resolves file against the working directory in a.Env.
func (a *App) ReadSecret(question, file string) (string, error) {
	if file != "-" {
		file = a.Env.Path(file)
	}
	return a.Console.ReadSecret(question, file)
}

// client connects to the daemon selected by the flags, the environment or the current context (a saved login), in that
// order of precedence. Any of --socket, --addr and --context overrides both BERTH_SOCKET and BERTH_ADDR. A context's
// API key is only ever sent to that context's address.
func (a *App) client() (*client.Client, error) {
	if a.FixedOptions != nil {
		return a.newClient(*a.FixedOptions)
	}

	o := client.Options{Socket: a.Socket, Addr: a.Addr}
	if o.Socket == "" && o.Addr == "" && a.contextName == "" {
		o.Socket = a.Env.Get("BERTH_SOCKET")
		o.Addr = a.Env.Get("BERTH_ADDR")
	}
	if o.Socket != "" && o.Addr != "" {
		return nil, Usagef("both a socket (%s) and an address (%s) are set", o.Socket, o.Addr).
			Advise("Use either --socket or --addr")
	}

	hasEndpoint := o.Socket != "" || o.Addr != ""
	if hasEndpoint && a.contextName != "" {
		return nil, Usagef("--context can't be combined with --socket or --addr")
	}
	if !hasEndpoint {
		logins, err := loadLogins(a.Env)
		if err != nil {
			return nil, err
		}
		contextName := cmp.Or(a.contextName, a.Env.Get("BERTH_CONTEXT"))
		o, err = logins.clientOptions(contextName)
		if err != nil {
			return nil, err
		}
	}

	o.Token = cmp.Or(a.Env.Get("BERTH_TOKEN"), o.Token)
	o.Workspace = cmp.Or(a.Env.Get("BERTH_WORKSPACE"), o.Workspace)
	return a.newClient(o)
}

// newClient returns a client for o that also honors --workspace and the project in the working directory, if any.
func (a *App) newClient(o client.Options) (*client.Client, error) {
	o.Workspace = cmp.Or(a.workspace, o.Workspace)
	if project := folder.FindProject(a.Env, "."); project != nil {
		o.Scope = project.Scope // job names are looked up within the project
	}

	cl, err := client.New(o)
	if err != nil {
		return nil, err
	}
	cl.OnNotice = func(text string) { a.PrintNote("note: %s", text) }
	return cl, nil
}

// UseWorkspace selects a workspace as if it had been given with --workspace.
func (a *App) UseWorkspace(ref string) { a.workspace = ref }

// ConnectionArgs returns the flags that make another berth process connect to the same daemon. They don't include the
// API key, which the process inherits in BERTH_TOKEN.
func (a *App) ConnectionArgs() (args []string) {
	add := func(flag, value string) {
		if value != "" {
			args = append(args, flag, value)
		}
	}
	add("--socket", a.Socket)
	add("--addr", a.Addr)
	add("--context", a.contextName)
	add("--workspace", a.workspace)
	return args
}

// WithClient returns a cobra RunE function that connects to the daemon, calls do and disconnects.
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

// AddConnectionFlags adds the flags that select the daemon and the workspace. There is no flag for the API key,
// because every user on a machine can read command lines.
func (a *App) AddConnectionFlags(root *cobra.Command) {
	f := root.PersistentFlags()
	f.StringVar(&a.Socket, "socket", "",
		"berthd socket path (env: BERTH_SOCKET; default: "+client.DefaultSocket+
			", or "+client.DefaultAPISocket+" with an API key)")
	f.StringVar(&a.Addr, "addr", "", "berthd address, e.g. http://127.0.0.1:7180 (env: BERTH_ADDR)")
	f.StringVar(&a.contextName, "context", "", "saved login to use (env: BERTH_CONTEXT)")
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

// checkOutputFormat returns an error if c doesn't support the value of --output.
func (a *App) checkOutputFormat(c *cobra.Command) error {
	supported := outputFormats
	if custom, ok := c.Annotations[OutputsAnnotation]; ok && c.Flags().Changed("output") {
		supported = strings.Fields(custom)
	}

	if !slices.Contains(supported, a.Format) {
		err := Usagef("unsupported output format %q (expected one of: %s)", a.Format, strings.Join(supported, ", "))
		return withHint(err, slurmValueHint(c, "output", a.Format))
	}
	return nil
}

// WorkspaceRef returns the slug or ID of the workspace to act on. In order of precedence, it uses args[0], the
// workspace from --workspace, BERTH_WORKSPACE or the saved login, the server's default for the user, and finally the
// user's only workspace if that one is archived.
func WorkspaceRef(ctx context.Context, cl *client.Client, args []string) (string, error) {
	if len(args) > 0 {
		return args[0], nil
	}
	if named := cl.DefaultWorkspace(); named != "" {
		return named, nil
	}

	me, err := cl.Identity(ctx)
	if err != nil {
		return "", err
	}
	if me.ImplicitWorkspace != "" {
		return me.ImplicitWorkspace, nil
	}
	if len(me.Workspaces) == 1 && me.Workspaces[0].Archived {
		return me.Workspaces[0].Slug, nil
	}
	return "", model.Errorf(model.CodeNotFound, "no workspace selected").
		Advise("Choose one with -w. To list workspaces: `berth workspace ls`")
}

// WithWorkspace is like WithClient, but do also receives the current workspace, as returned by WorkspaceRef.
func (a *App) WithWorkspace(
	do func(c *cobra.Command, cl *client.Client, ref string, args []string) error,
) func(*cobra.Command, []string) error {
	return a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
		ref, err := WorkspaceRef(c.Context(), cl, nil)
		if err != nil {
			return err
		}
		return do(c, cl, ref, args)
	})
}

var outputFormats = []string{"table", "wide", "json", "yaml", "name"}

// OutputsAnnotation is the cobra annotation for a command whose --output accepts different formats than usual. Its
// value lists the formats, separated by spaces.
const OutputsAnnotation = "outputs"
