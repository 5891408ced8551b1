// Package commands assembles berth's command tree. Its sibling packages implement the commands using the native API.
package commands

import (
	goruntime "runtime"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"berth/api/client"
	"berth/cmd/berth/admin"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/tenancy"
	"berth/cmd/berth/workload"
	"berth/model"
)

// NewRoot returns the command berth with all its subcommands.
func NewRoot(a *cli.App, version string) *cobra.Command {
	root := &cobra.Command{
		Use:     "berth",
		Version: version,
		Short:   "GPU workspaces on your own machines",
		Long: `berth talks to berthd, the daemon on each node, and through it to the cluster.

The flags --socket, --addr and --context name the daemon; without them, BERTH_SOCKET,
BERTH_ADDR and BERTH_CONTEXT do. The default is the current login (berth context ls), or
else this node's daemon at ` + client.DefaultSocket + `. BERTH_WORKSPACE sets the
default of --workspace, and BERTH_TOKEN replaces the API key of the login.

Exit codes: 0 success, 1 error, 2 invalid command line or value, 3 not found,
4 permission denied, 5 conflict or limit reached, 6 berthd or the cluster is unavailable.`,
	}
	a.AddConnectionFlags(root)
	everyDay, inside := workload.VerbCommands(a)
	sections := []section{
		{"Every day", append(everyDay, admin.TopCommand(a), cli.UICommand(a))},
		{"Work", workload.ManagingCommands(a)},
		{"Inside", inside},
		{"Data", []*cobra.Command{admin.ImageCommand(a), workload.TemplateCommand(a), workload.VolumeCommand(a),
			workload.ShareCommand(a), tenancy.SecretCommand(a)}},
		{"Team", []*cobra.Command{admin.StatusCommand(a), tenancy.UsageCommand(a), admin.EventsCommand(a),
			tenancy.WorkspaceCommand(a), tenancy.MemberCommand(a), tenancy.ProjectCommand(a)}},
		{"You", []*cobra.Command{cli.LoginCommand(a), cli.LogoutCommand(a), tenancy.WhoamiCommand(a), cli.ContextCommand(a),
			tenancy.KeyCommand(a), tenancy.SSHKeyCommand(a), tenancy.NotifyCommand(a), completionCommand(), versionCommand(a, version)}},
		{"Operators", []*cobra.Command{adminCommand(a), manCommand()}},
	}
	for _, s := range sections {
		root.AddCommand(s.commands...)
	}
	root.AddCommand(&cobra.Command{Use: "basics", Short: "How the cluster is found, and the exit codes", Long: root.Long})
	setHelp(root, sections)
	// When a message suggests a command, berth adds the flags that select the daemon and the workspace. Commands with
	// ScopeHost get neither, and commands with ScopeCluster get only the flags for the daemon.
	cli.SetScope(root, cli.ScopeHost, "login", "logout", "context", "admin doctor", "admin runbook", "completion", "basics")
	cli.SetScope(root, cli.ScopeCluster, "status", "queue", "admin", "template", "whoami", "version",
		"workspace ls", "workspace create", "workspace set", "workspace kill-switch", "key ls", "key rotate", "key revoke", "notify")
	cli.SetScope(root, cli.ScopeWorkspace, "admin audit", "admin ledger", "admin placement")
	a.AddDefaults(root, workload.FlagCompletions(a))
	return root
}

func adminCommand(a *cli.App) *cobra.Command {
	return a.Group("admin", "Operate the cluster: nodes, GPUs, prices, reservations, users", nil, nil,
		admin.NodeCommand(a), admin.DeviceCommand(a), clusterCommand(a), admin.DoctorCommand(a), admin.RunbookCommand(a),
		workload.PlacementCommand(a),
		admin.ReservationCommand(a), tenancy.PriceCommand(a), tenancy.LedgerCommand(a),
		admin.RegistryCommand(a), tenancy.UserCommand(a), admin.AuditCommand(a))
}

func clusterCommand(a *cli.App) *cobra.Command {
	return a.Group("cluster", "Manage the cluster: servers, join tokens, limits, snapshots", nil, nil,
		admin.ClusterStatusCommand(a), admin.TokenCommand(a), tenancy.ClusterGetCommand(a), tenancy.ClusterSetCommand(a),
		tenancy.ClusterKillSwitchCommand(a), admin.SnapshotCommand(a), admin.ClockCommand(a))
}

// versionReport holds the versions of this program and of the daemon.
type versionReport struct {
	Client string             `json:"client"`
	Go     string             `json:"go_version"`
	Daemon *model.VersionInfo `json:"daemon,omitempty"`
}

func versionCommand(a *cli.App, version string) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Show the versions of berth and berthd",
		Long: `Shows the version of this program and of the daemon. If the daemon doesn't answer, the
command prints a note to standard error and succeeds.`,
		Example: `  berth version -o json`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			v := versionReport{Client: version, Go: goruntime.Version()}
			var err error
			if v.Daemon, err = cl.Version(c.Context()); err != nil {
				a.PrintNote("the daemon's version is unknown: %s", cli.ErrorText(err))
			}
			if a.IsMachineReadable() {
				return a.WriteDocument(v)
			}
			a.PrintLine("berth %s", v.Client)
			if v.Daemon != nil && a.Format != "name" {
				a.PrintLine("berthd %s", v.Daemon.Version)
			}
			return nil
		}),
	}
}

func completionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "completion bash|zsh|fish|powershell",
		Short: "Print a completion script for a shell",
		Long: `Prints a script that completes commands, flags and names with the tab key. The names
of instances, workspaces, templates and nodes come from the daemon.`,
		Example: `  berth completion bash >/etc/bash_completion.d/berth
  source <(berth completion zsh)
  berth completion fish >~/.config/fish/completions/berth.fish`,
		RunE: func(c *cobra.Command, args []string) error {
			root, out := c.Root(), c.OutOrStdout()
			switch args[0] {
			case "bash":
				return root.GenBashCompletionV2(out, true)
			case "zsh":
				return root.GenZshCompletion(out)
			case "fish":
				return root.GenFishCompletion(out, true)
			case "powershell":
				return root.GenPowerShellCompletionWithDesc(out)
			}
			return cli.Usagef("there is no completion for shell %q: use bash, zsh, fish or powershell", args[0])
		},
	}
}

// manCommand writes the manual pages that the Debian package contains.
func manCommand() *cobra.Command {
	return &cobra.Command{
		Use: "man DIR", Short: "Write the manual pages to a directory", Hidden: true,
		RunE: func(c *cobra.Command, args []string) error {
			root := c.Root()
			root.DisableAutoGenTag = true // no date: the same source gives the same pages
			return doc.GenManTree(root, &doc.GenManHeader{Title: "BERTH", Section: "1", Source: "berth", Manual: "berth"}, args[0])
		},
	}
}
