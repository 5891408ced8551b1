// Package commands assembles berth's command tree. The commands themselves are implemented in sibling packages.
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

// NewRoot returns the berth command with all of its subcommands.
func NewRoot(a *cli.App, version string) *cobra.Command {
	root := &cobra.Command{
		Use:     "berth",
		Version: version,
		Short:   "Run GPU instances and jobs on your own machines",
		Long: `berth talks to the cluster through berthd, which runs on every node.

It connects to the first of these that's set:
  1. --socket, --addr or --context
  2. BERTH_SOCKET, BERTH_ADDR or BERTH_CONTEXT
  3. your current login (see berth context ls)
  4. berthd on this node, at ` + client.DefaultSocket + `

A workspace is a team's space, with its own members, limits and budget. Choose one with
--workspace or BERTH_WORKSPACE. BERTH_TOKEN overrides your login's API key.

Exit codes:
  0  success
  1  error
  2  invalid usage or value
  3  not found
  4  permission denied
  5  conflict or limit reached
  6  berthd or the cluster is unavailable`,
	}
	a.AddConnectionFlags(root)

	common, connect := workload.VerbCommands(a)
	sections := []section{
		{"Common commands", append(common, admin.TopCommand(a), cli.UICommand(a))},
		{"Manage", workload.ManagingCommands(a)},
		{"Connect", connect},
		{"Data", []*cobra.Command{
			admin.ImageCommand(a),
			workload.TemplateCommand(a),
			workload.VolumeCommand(a),
			workload.DiskUsageCommand(a),
			workload.ShareCommand(a),
			workload.CacheCommand(a),
			tenancy.SecretCommand(a),
		}},
		{"Team", []*cobra.Command{
			admin.StatusCommand(a),
			tenancy.UsageCommand(a),
			admin.EventsCommand(a),
			tenancy.WorkspaceCommand(a),
			tenancy.MemberCommand(a),
			tenancy.ProjectCommand(a),
		}},
		{"Account", []*cobra.Command{
			cli.LoginCommand(a),
			cli.LogoutCommand(a),
			tenancy.WhoamiCommand(a),
			cli.ContextCommand(a),
			tenancy.KeyCommand(a),
			tenancy.SSHKeyCommand(a),
			tenancy.NotifyCommand(a),
			completionCommand(),
			versionCommand(a, version),
		}},
		{"Admin", []*cobra.Command{adminCommand(a), manCommand(a)}},
	}
	for _, s := range sections {
		root.AddCommand(s.commands...)
	}

	// These two are help topics, with nothing to run.
	root.AddCommand(&cobra.Command{Use: "basics", Short: "Connection settings and exit codes", Long: root.Long})
	root.AddCommand(&cobra.Command{Use: "agents", Short: "A skill file for coding agents", Long: skill})
	setHelp(root, sections)

	// When a message suggests a command, berth adds the flags that select the daemon and the workspace. It adds neither
	// for commands with ScopeHost, and only the daemon's flags for commands with ScopeCluster.
	cli.SetScope(root, cli.ScopeHost,
		"login", "logout", "context", "admin doctor", "admin runbook", "completion", "basics", "agents", "init")
	cli.SetScope(root, cli.ScopeCluster,
		"status", "queue", "df", "admin", "template", "whoami", "version",
		"workspace ls", "workspace create", "workspace set", "workspace kill-switch",
		"key ls", "key rotate", "key revoke", "notify")
	cli.SetScope(root, cli.ScopeWorkspace, "admin audit", "admin ledger")

	cli.SetTextOnly(root, "shell", "exec", "ssh", "ssh-proxy", "ssh-config", "port-forward", "ui", "init", "login",
		"logout", "completion", "man")

	a.AddDefaults(root, workload.FlagCompletions(a))
	return root
}

func adminCommand(a *cli.App) *cobra.Command {
	return a.Group("admin", "Operate the cluster: nodes, GPUs, prices, reservations, users", nil, nil,
		admin.NodeCommand(a),
		admin.DeviceCommand(a),
		clusterCommand(a),
		admin.DoctorCommand(a),
		admin.RunbookCommand(a),
		admin.ReservationCommand(a),
		tenancy.PriceCommand(a),
		tenancy.LedgerCommand(a),
		admin.RegistryCommand(a),
		tenancy.UserCommand(a),
		admin.AuditCommand(a),
	)
}

func clusterCommand(a *cli.App) *cobra.Command {
	return a.Group("cluster", "Manage the cluster: servers, join tokens, limits, snapshots", nil, nil,
		admin.ClusterStatusCommand(a),
		admin.TokenCommand(a),
		tenancy.ClusterGetCommand(a),
		tenancy.ClusterSetCommand(a),
		tenancy.ClusterKillSwitchCommand(a),
		admin.SnapshotCommand(a),
		admin.ClockCommand(a),
	)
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
		Short: "Show the berth and berthd versions",
		Long: `Show the client and berthd versions. If berthd is unreachable, the command prints a
warning to stderr and still exits 0.`,
		Example: `  berth version -o json`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			daemon, err := cl.Version(c.Context())
			if err != nil {
				a.PrintNote("can't get the berthd version: %s", cli.ErrorText(err))
			}

			v := versionReport{Client: version, Go: goruntime.Version(), Daemon: daemon}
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
		Short: "Generate a shell completion script",
		Long: `Generate a script for tab completion of commands, flags, and the names of instances,
workspaces, templates and nodes.`,
		Example: `  berth completion bash >/etc/bash_completion.d/berth
  source <(berth completion zsh)
  berth completion fish >~/.config/fish/completions/berth.fish`,
		RunE: func(c *cobra.Command, args []string) error {
			const includeDescriptions = true

			root := c.Root()
			out := c.OutOrStdout()
			switch args[0] {
			case "bash":
				return root.GenBashCompletionV2(out, includeDescriptions)
			case "zsh":
				return root.GenZshCompletion(out)
			case "fish":
				return root.GenFishCompletion(out, includeDescriptions)
			case "powershell":
				return root.GenPowerShellCompletionWithDesc(out)
			}
			return cli.Usagef("unsupported shell %q (expected bash, zsh, fish or powershell)", args[0])
		},
	}
}

// manCommand writes the man pages for the Debian package.
func manCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:    "man DIR",
		Short:  "Write man pages to a directory",
		Hidden: true,
		RunE: func(c *cobra.Command, args []string) error {
			root := c.Root()
			root.DisableAutoGenTag = true // leave out the date, so that builds are reproducible
			header := &doc.GenManHeader{Title: "BERTH", Section: "1", Source: "berth", Manual: "berth"}
			return doc.GenManTree(root, header, a.Env.Path(args[0]))
		},
	}
}
