// Package admin implements the operator commands for nodes, GPUs, images, servers, join tokens, snapshots, events, the
// audit log and host checks (doctor).
package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/gpu"
	"berth/internal/words"
	"berth/model"
)

// StatusCommand returns the "berth status" command.
func StatusCommand(a *cli.App) *cobra.Command {
	var showAll bool
	command := &cobra.Command{
		Use:   "status",
		Short: "Show cluster status and warnings",
		Long: `Show an overview of nodes, GPUs and runs, followed by any problems and how to fix them.
This works even when the cluster has no leader.

Cluster admins also see server health and any problems found by berth admin doctor on each node.

Problems that affect 3 or more nodes are grouped, and the node table is hidden in clusters
with more than 10 nodes. Of the runs that end soon, the first 20 are listed. Use --all to see
everything.`,
		Example: `  berth status
  berth status --all
  berth status -o json | jq .devices`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			getStatus := cl.Status
			if showAll {
				getStatus = cl.UngroupedStatus
			}
			s, err := getStatus(c.Context())
			if err != nil {
				return err
			}

			switch {
			case a.IsMachineReadable():
				return a.WriteDocument(s)
			case a.Format == "name" && s.Cluster != nil: // a worker's status has no cluster
				a.PrintLine("%s", s.Cluster.Name)
				return nil
			case s.Role == model.NodeWorker:
				showWorker(a, s)
			default:
				if err := showStatus(c.Context(), a, cl, s, showAll); err != nil {
					return err
				}
			}

			for _, warning := range s.Warnings {
				printWarning(a, &warning)
			}
			if commands := runbookCommandLines(s.Warnings); commands != "" {
				a.PrintLine("For troubleshooting steps: %s", commands)
			}
			return nil
		}),
	}

	command.Flags().BoolVar(&showAll, "all", false, "list every node, problem and ending run")
	return command
}

var severityLabels = map[model.Severity]string{model.SeverityError: "ERROR", model.SeverityInfo: "NOTE"}

// printWarning prints a warning, followed by its advice and a "See also" command that fixes or explains the problem.
func printWarning(a *cli.App, w *model.StatusWarning) {
	a.PrintLine("%s: %s", cmp.Or(severityLabels[w.Severity], "WARNING"), w.Brief())
	for _, line := range w.AdviceLines() {
		a.PrintLine("  %s", line)
	}

	// w.More is the "See also" command, and w.Command is the first command in the advice. Don't print one twice.
	alreadyAdvised := w.More == w.Command && strings.Contains(w.Advice, w.More)
	if w.More != "" && w.Severity != model.SeverityInfo && !alreadyAdvised {
		a.PrintLine("  See also: %s", w.More)
	}
}

// maxListedNodes is the most nodes that "berth status" lists in a table. For larger clusters, it only counts them.
const maxListedNodes = 10

func nodeCountsText(n model.NodeCounts) string {
	counts := map[string]int{
		"ready":       n.Ready,
		"not ready":   n.Total - n.Ready - n.Unreachable,
		"unreachable": n.Unreachable,
	}
	text := fmt.Sprintf("%d (%s)", n.Total, countsText(counts, []string{"ready"}))
	if n.Cordoned > 0 {
		text += fmt.Sprintf(", %d unschedulable", n.Cordoned)
	}
	return text + ". To list them: berth admin node ls"
}

// showWorker shows the status of a worker, which doesn't know the cluster's state.
func showWorker(a *cli.App, s *model.Overview) {
	a.WriteSections([]output.Section{
		{Label: "Node", Text: fmt.Sprintf("worker (berthd %s)", s.Version)},
		{Label: "Runs on this node", Text: fmt.Sprint(s.Runs["here"])},
		{Label: "Cluster status", Text: "run 'berth status' on a server, or set BERTH_TOKEN to an API key"},
	})
}

// showStatus shows the status of the whole cluster, except for its warnings.
func showStatus(ctx context.Context, a *cli.App, cl *client.Client, s *model.Overview, showAll bool) error {
	nodes, err := cli.ListAll(ctx, cl.Nodes, client.ListOptions{})
	if err != nil {
		return err
	}

	devices, err := cli.ListAll(ctx, cl.Devices, client.ListOptions{})
	if err != nil {
		return err
	}

	n := cli.NewNameResolver(ctx, cl)
	listNodes := showAll || len(nodes) <= maxListedNodes
	nodeCounts := ""
	if !listNodes {
		nodeCounts = nodeCountsText(s.Nodes)
	}

	a.WriteSections([]output.Section{
		{Label: "Cluster", Text: clusterText(s)},
		{Label: "Leader", Text: cmp.Or(n.Node(s.Leader), "NONE (read-only until a leader is elected)")},
		{Label: "Server", Text: fmt.Sprintf("%s (berthd %s, index %d)", n.Node(s.Server), s.Version, s.Index)},
		{Label: "Versions", Text: versionsText(nodes)},
		{Label: "Remote login", Text: cli.RemoteLogin(s)},
		{Label: "User", Text: s.User},
		{Label: "Nodes", Text: nodeCounts},
		{Label: "GPUs", Text: deviceCounts(devices)},
		{Label: "Idle GPUs", Text: idleDevicesText(ctx, cl)},
		{Label: "Instances", Text: countsText(s.Instances, statusOrder)},
		{Label: "Runs", Text: countsText(s.Runs, phaseOrder)},
		{Label: "Workspaces", Text: fmt.Sprint(s.Workspaces)},
		{Label: "Backups", Text: backupsText(s)},
	})

	a.PrintLine("")
	if listNodes {
		if err := output.PrintList(a.Printer, nodeView(n), nodes); err != nil {
			return err
		}
	}

	for _, e := range s.EndingSoon {
		// These runs will be stopped soon. Add the run's ID, owner and workspace to any commands that the message
		// suggests, so that they refer to the right job.
		ending := output.Ending(e.EndsAt, e.Message)
		ending = n.WithID(e.Run, ending)
		ending = n.WithOwner(e.Owner, e.Name, ending)
		ending = n.InWorkspace(e.Workspace, ending)
		a.PrintLine("ENDING SOON: %s %s", cmp.Or(e.Name, e.Run), ending)
	}
	if s.EndingSoonOmitted > 0 {
		a.PrintLine("ENDING SOON: %d more. To list them: berth status --all", s.EndingSoonOmitted)
	}
	return nil
}

// backupsText says how up to date the volume backups are. It returns "" if no volume needs a backup.
func backupsText(s *model.Overview) string {
	// Each volume is counted once: its backup is up to date (Current), stale (Changed) or nonexistent (Missing).
	c := s.Backups
	total := c.Current + c.Changed + c.Missing
	switch {
	case total == 0:
		return ""
	case s.Nodes.Total == 1 && s.Cluster.Bucket == nil:
		return "none (set backups.dir in berthd.toml, or add a second node or a bucket)"
	}

	text := fmt.Sprintf("%d of %s backed up", total-c.Missing, words.Count(total, "volume"))
	if c.Changed > 0 {
		text += ", oldest stale backup taken " + output.Ago(c.OldestAt)
	}
	if s.Cluster.Interval() == 0 {
		text += " (automatic backups are off)"
	}
	return text
}

// versionsText counts nodes by berthd version. It returns "" if they all run the same version.
func versionsText(nodes []model.Node) string {
	counts := map[string]int{}
	for i := range nodes {
		if version := nodes[i].Facts.Version; version != "" {
			counts["on berthd "+version]++
		}
	}

	if len(counts) < 2 {
		return ""
	}
	return countsText(counts, nil) + " (see berth admin node ls -o wide)"
}

func clusterText(s *model.Overview) string {
	if s.Cluster == nil {
		return "not initialized"
	}
	text := fmt.Sprintf("%s (%s)", s.Cluster.Name, s.Cluster.ID)
	if s.Cluster.KillSwitch {
		text += ", KILL SWITCH ON (no runs can start)"
	}
	return text
}

// deviceCounts summarizes GPUs by state. A GPU with MIG slices counts as its slices.
func deviceCounts(devices []gpu.Device) string {
	counts := map[string]int{}
	var total, bad, simulated int
	for i := range devices {
		if hasSlices(devices, &devices[i]) {
			continue
		}

		total++
		counts[string(devices[i].State)]++
		if devices[i].Missing || devices[i].Health == gpu.Unhealthy {
			bad++
		}
		if devices[i].Simulated {
			simulated++
		}
	}

	if total == 0 {
		return "none"
	}

	stateOrder := []string{"free", "reserved", "held", "releasing", "stuck", "unavailable"}
	text := fmt.Sprintf("%d (%s)", total, countsText(counts, stateOrder))
	if bad > 0 {
		text += fmt.Sprintf(", %d unhealthy or missing", bad)
	}
	if simulated > 0 {
		text += fmt.Sprintf(", %d SIMULATED", simulated)
	}
	return text
}

// hasSlices reports whether devices contains a MIG slice of parent.
func hasSlices(devices []gpu.Device, parent *gpu.Device) bool {
	return slices.ContainsFunc(devices, func(d gpu.Device) bool { return d.Parent == parent.UUID })
}

// optionalRequestTimeout is the timeout for requests whose results the output can omit. Such a request can block on a
// node with a hung GPU driver.
const optionalRequestTimeout = 2 * time.Second

// idleDevicesText says how many GPUs are allocated but idle, and what they cost. It returns "" if there are none, or
// if the nodes don't respond.
func idleDevicesText(ctx context.Context, cl *client.Client) string {
	ctx, cancel := context.WithTimeout(ctx, optionalRequestTimeout)
	defer cancel()

	samples, err := cli.ListAll(ctx, cl.DeviceMetrics, client.ListOptions{})
	if err != nil {
		return ""
	}

	count := 0
	rate := int64(0) // in micro-USD per hour
	for i := range samples {
		if samples[i].IsIdle(time.Now()) {
			count++
			rate += samples[i].IdleRate
		}
	}

	switch {
	case count == 0:
		return ""
	case rate == 0:
		return fmt.Sprintf("%d allocated but idle (see berth top)", count)
	}
	return fmt.Sprintf("%d allocated but idle, costing %s/h (see berth top)", count, words.Money(rate))
}

// The order in which "berth status" lists instance statuses and run phases.
var (
	statusOrder = []string{"PENDING", "RUNNING", "STOPPED", "FAILED", "DELETED"}
	phaseOrder  = []string{
		"pending", "assigned", "pulling", "starting", "running", "stopping", "succeeded", "failed", "stopped", "lost",
	}
)

// countsText lists the nonzero counts, as in "2 free, 1 held". The keys listed in order come first, and any other keys
// follow alphabetically.
func countsText(counts map[string]int, order []string) string {
	names := slices.Clone(order)
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		if !slices.Contains(order, name) {
			names = append(names, name)
		}
	}

	var parts []string
	for _, name := range names {
		if counts[name] > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", counts[name], name))
		}
	}
	return cmp.Or(strings.Join(parts, ", "), "none")
}
