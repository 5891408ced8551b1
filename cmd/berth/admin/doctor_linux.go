package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"berth/agent/doctor"
	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/local"
	"berth/cmd/berth/output"
	"berth/model"
	"berth/runtime"
)

// DoctorCommand returns the "berth admin doctor" command.
func DoctorCommand(a *cli.App) *cobra.Command {
	var o doctor.Options
	var subnet, runDir string
	var peers []string
	c := &cobra.Command{
		Use:   "doctor",
		Short: "Check whether this machine meets berth's requirements",
		Long: `Check this machine for problems and suggest fixes. Run it as root; berthd doesn't need to
be running. The exit code is 1 if any check fails.

The checks cover the kernel, cgroups, containerd and runc (including known vulnerabilities),
firewall, subnet, NVIDIA driver, GPU health, disks, memory, clock, systemd unit, control
socket, berthd and berth-guard. Without root, the firewall, containerd socket, data directory
and mount checks are skipped. If the host has a web proxy that berth doesn't use, the command
tests whether pypi.org is reachable without it.

The doctor takes its settings from /etc/berth/berthd.toml. It tests the firewall by trying
connections against a copy of its rules, from the other nodes' addresses and from --peer.

Each check reports ok, warn (berth works, with limitations) or fail (fix this first).

The command makes only two changes. It writes a temporary 40 KiB file to the data directory
to measure disk speed, and it creates missing NVIDIA device nodes.`,
		Example: `  sudo berth admin doctor
  sudo berth admin doctor --peer 10.0.0.7
  sudo berth admin doctor --data-dir /srv/berth --subnet 10.200.0.0/16
  berth admin doctor -o json | jq -r '.[] | select(.status == "fail") | .message'`,
	}

	f := c.Flags()
	f.StringVar(&o.DataDir, "data-dir", "", "data directory (default: data_dir in berthd.toml)")
	f.StringVar(&runDir, "run-dir", "", "runtime directory (default: run_dir in berthd.toml)")
	f.StringVar(&subnet, "subnet", "", "container subnet (default: network.subnet in berthd.toml)")
	f.StringVar(&o.Bridge, "bridge", "", "bridge name (default: network.bridge in berthd.toml)")
	f.StringArrayVar(&peers, "peer", nil, "IP address of a machine that should be able to reach this node")

	c.RunE = func(c *cobra.Command, _ []string) error {
		if a.Addr != "" || c.Flags().Changed("context") {
			return cli.Usagef("doctor can only check this machine").Advise("Run it on the node itself, without --addr or --context")
		}

		if subnet != "" {
			prefix, err := netip.ParsePrefix(subnet)
			if err != nil || !prefix.Addr().Is4() {
				return cli.Usagef("invalid --subnet %q: must be an IPv4 CIDR, e.g. 10.89.0.0/16", subnet)
			}
			o.Subnet = prefix
		}

		for _, text := range peers {
			peer, err := netip.ParseAddr(text)
			if err != nil {
				return cli.Usagef("invalid --peer %q: must be an IP address, e.g. 10.0.0.7", text)
			}
			o.Peers = append(o.Peers, peer)
		}

		host := doctor.ThisHost()
		settings := host.ReadSettings()
		o.DataDir = cmp.Or(o.DataDir, settings.DataDir)
		o.Bridge = cmp.Or(o.Bridge, settings.Network.Bridge)
		runDir = cmp.Or(runDir, settings.RunDir)
		if subnet == "" {
			o.Subnet, _ = netip.ParsePrefix(settings.Network.Subnet) // the check named "config" reports a bad value
		}

		o.Socket = cmp.Or(a.Socket, a.Env.Get("BERTH_SOCKET"), client.DefaultSocket)
		o.Programs = runtime.ProgramDir()
		o.Berthd = berthdBesideSelf(a.Env)
		o.Daemon = askDaemon(a.Env, o.Socket)
		// The guard is a separate process that stops runs at their deadlines, even while berthd is down.
		o.Guard = doctor.AskGuard(runDir)

		checks := doctor.Check(c.Context(), host, o)
		if err := c.Context().Err(); err != nil {
			return fmt.Errorf("checks interrupted: %w", err)
		}
		return showChecks(a, checks)
	}
	return c
}

// askDaemon returns the function that the checks call to get the status of the berthd on this machine. That function
// always connects to socket, even if the environment points the CLI at a remote berthd.
func askDaemon(env local.Env, socket string) func(context.Context) (doctor.Daemon, error) {
	return func(ctx context.Context) (doctor.Daemon, error) {
		// Try without an API key first. The control socket doesn't require one, and a worker forwards any request that
		// has a key to a server, so the response would describe the wrong node.
		d, err := describeDaemon(ctx, client.Options{Socket: socket})
		if model.CodeOf(err) == model.CodeUnauthorized && env.Get("BERTH_TOKEN") != "" {
			return describeDaemon(ctx, client.Options{Socket: socket, Token: env.Get("BERTH_TOKEN")})
		}
		return d, err
	}
}

// describeDaemon connects to berthd and collects what the checks need to know about it and its node.
func describeDaemon(ctx context.Context, o client.Options) (d doctor.Daemon, err error) {
	cl, err := client.New(o)
	if err != nil {
		return d, err
	}
	defer cl.Close()

	s, err := cl.Status(ctx)
	if err != nil {
		return d, err
	}

	d.Version = s.Version
	d.IsWorker = s.Role == model.NodeWorker

	// A worker doesn't have the cluster's state, so its warnings are all there is to go on.
	if d.IsWorker {
		for _, w := range s.Warnings {
			switch w.Code {
			case model.WarningNoServer:
				d.Message = w.Message
			case model.WarningHardwareWaiting: // new or changed hardware gets no runs until a cluster admin accepts it
				d.AcceptCommand = w.Command
			// A gang is a job that runs on several nodes at once, and needs a network between them.
			case model.WarningGangNetwork:
				d.GangNetworkProblem = w.Text
			}
		}
		return d, nil
	}

	node, err := cl.Nodes.Get(ctx, s.Server) // s.Server is the ID of the node that responded
	if model.CodeOf(err) == model.CodeNotFound {
		return d, nil
	}
	if err != nil {
		return d, err
	}

	d.Node = node.Name
	d.Ready = node.Ready
	d.Reason = node.Reason
	d.Message = node.Message
	d.DNSProblem = node.Facts.DNSProblem
	if s.Nodes.Total > 1 { // on a single node, gangs don't use a network interface
		d.GangNetworkProblem = node.Facts.GangNetworkProblem()
	}

	nodes, err := cli.ListAll(ctx, cl.Nodes, client.ListOptions{})
	if err != nil {
		return d, err
	}
	for i := range nodes {
		if address, ok := sourceAddress(&nodes[i]); ok && nodes[i].ID != node.ID {
			d.Peers = append(d.Peers, address)
		}
	}

	// Shares are the node's shared directories.
	shares, err := cli.ListAll(ctx, cl.Shares, client.ListOptions{Node: node.ID})
	if err != nil {
		return d, err
	}
	d.Shares = output.Map(shares, func(onNode model.ShareOnNode) model.Share { return onNode.Share })
	return d, nil
}

// sourceAddress returns the address that a node's connections come from, as far as the cluster knows.
func sourceAddress(node *model.Node) (netip.Addr, bool) {
	if address, err := netip.ParseAddrPort(node.Address); err == nil {
		return address.Addr(), true
	}
	address, err := netip.ParseAddr(node.JoinedFrom)
	return address, err == nil
}

// berthdBesideSelf returns the path of the berthd binary in the same directory as this one, or "" if there is none.
func berthdBesideSelf(env local.Env) string {
	self, err := os.Executable()
	if err != nil {
		return ""
	}

	path := filepath.Join(filepath.Dir(self), "berthd")
	if _, err := os.Stat(env.Path(path)); err != nil {
		return ""
	}
	return path
}

func checkView() output.View[model.Check] {
	return output.View[model.Check]{
		Columns: []output.Column[model.Check]{
			{Title: "CHECK", Cell: func(c *model.Check) string { return c.Name }},
			{Title: "STATUS", Cell: func(c *model.Check) string { return string(c.Status) }},
			{Title: "MESSAGE", HasAdvice: true, Cell: func(c *model.Check) string { return c.Message }},
		},
	}
}

// showChecks prints all checks, then the fixes for warnings and failures. It returns an error if a check has failed.
func showChecks(a *cli.App, checks []model.Check) error {
	if err := output.PrintList(a.Printer, checkView(), checks); err != nil {
		return err
	}

	counts := map[string]int{}
	var failed []string
	var advice [][]string
	suggested := map[string]bool{}
	for _, c := range checks {
		counts[string(c.Status)]++
		if c.Status == model.CheckFail {
			failed = append(failed, c.Name)
		}

		// Several checks can have the same fix, which only has to be run once.
		if c.Status != model.CheckOK && c.Fix != "" && !suggested[c.Fix] {
			suggested[c.Fix] = true
			advice = append(advice, []string{c.Name, c.Fix})
		}
	}

	if a.IsForPeople() {
		a.PrintLine("")
		a.WriteSections([]output.Section{{Label: "Suggested fixes", Rows: advice}})
		a.PrintLine("%d checks: %s", len(checks), countsText(counts, []string{"ok", "warn", "fail"}))
	}

	if len(failed) > 0 {
		return fmt.Errorf("%d of %d checks failed: %s", len(failed), len(checks), strings.Join(failed, ", "))
	}
	return nil
}
