package workload

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/gpu"
	"berth/internal/words"
	"berth/model"
)

func runsCommand(a *cli.App) *cobra.Command {
	return a.Group("runs", "Show earlier and current runs of instances", nil, runIDs, runListCommand(a), runGetCommand(a))
}

func runView(n *cli.NameResolver) output.View[model.Run] {
	return output.View[model.Run]{
		Columns: []output.Column[model.Run]{
			{Title: "ID", Cell: func(r *model.Run) string { return r.ID }},
			{Title: "INSTANCE", Cell: func(r *model.Run) string { return n.Instance(r.Instance) }},
			{Title: "ATTEMPT", Cell: func(r *model.Run) string { return strconv.Itoa(r.Attempt) }},
			{Title: "PHASE", Cell: func(r *model.Run) string { return string(r.Phase) }},
			{Title: "REASON", Cell: func(r *model.Run) string { return words.Reason(r.Reason) }},
			{Title: "NODE", Cell: func(r *model.Run) string { return n.Node(r.Node) }},
			{Title: "GPUS", Cell: func(r *model.Run) string { return strconv.Itoa(len(r.Devices)) }},
			{Title: "EXIT", Cell: func(r *model.Run) string { return exitText(r.Summary()) }},
			{Title: "COST", Cell: costText},
			{Title: "AGE", Cell: func(r *model.Run) string { return output.Age(r.Times.Created) }},
			{Title: "ENDS", Cell: runEndText},
			{Title: "WORKSPACE", Wide: true, Cell: func(r *model.Run) string { return n.Workspace(r.Workspace) }},
			{Title: "USER", Wide: true, Cell: func(r *model.Run) string { return r.User }},
			{Title: "MESSAGE", HasAdvice: true, Wide: true, Cell: func(r *model.Run) string { return n.InWorkspace(r.Workspace, r.Message) }},
		},
		Detail: func(r *model.Run) []output.Section { return runDetail(n, r) },
	}
}

func runDetail(n *cli.NameResolver, r *model.Run) []output.Section {
	resources := ""
	if r.Kind != model.KindExternal { // an external run has no resources in the cluster
		resources = resourcesText(&r.Resources)
	}
	about := []output.Section{
		{Label: "ID", Text: r.ID},
		{Label: "Instance", Text: n.Instance(r.Instance)},
		{Label: "Attempt", Text: strconv.Itoa(r.Attempt)},
		{Label: "Workspace", Text: n.Workspace(r.Workspace)},
		{Label: "User", Text: r.User},
		{Label: "Kind", Text: string(r.Kind)},
		{Label: "Phase", Text: string(r.Phase)},
		{Label: "Reason", Text: words.Reason(r.Reason)},
		{Label: "Message", Text: n.InWorkspace(r.Workspace, r.Message)},
		{Label: "Since", Text: output.Time(r.Since)},
		{Label: "Desired state", Text: string(r.Desired)},
		{Label: "Stop reason", Text: words.Reason(r.StopReason)},
		{Label: "Image", Text: imageText(&r.Spec)},
		{Label: "Environment", IsVerbatim: true, Rows: specEnvRows(&r.Spec)},
		{Label: "Resources", Text: resources},
		{Label: "Limits", Text: containerLimitsText(r)},
		{Label: "Shares", Rows: shareRows(r)},
		{Label: "Node", Text: n.Node(r.Node)},
		{Label: "Devices", Rows: deviceRows(n, r)},
		{Label: "Exit code", Text: exitText(r.Summary())},
		{Label: "Replaces", Text: r.Replaces},
	}
	warnings := warningSections(r.Warnings, func(text string) string {
		return n.InWorkspace(r.Workspace, n.WithOwner(r.User, n.Instance(r.Instance), text))
	})
	return slices.Concat(about, warnings, moneySections(r), logSections(r),
		[]output.Section{{Label: "Times", Rows: timeRows(&r.Times)}})
}

func imageText(s *model.RunSpec) string {
	if s.ImageDigest == "" {
		return s.Image
	}
	return s.Image + " @ " + s.ImageDigest
}

func exitText(r *model.RunSummary) string {
	switch {
	case r.OOM:
		return "out of memory"
	case r.ExitCode != nil:
		return strconv.Itoa(*r.ExitCode)
	}
	return ""
}

func timeRows(t *model.RunTimes) [][]string {
	var rows [][]string
	for _, phase := range []struct {
		name string
		at   time.Time
	}{
		{"created", t.Created}, {"assigned", t.Assigned}, {"pulling", t.Pulling}, {"starting", t.Starting},
		{"running", t.Running}, {"stopping", t.Stopping}, {"ended", t.Ended},
	} {
		if !phase.at.IsZero() {
			rows = append(rows, []string{phase.name, words.MilliTime(phase.at)})
		}
	}
	return rows
}

// deviceRows returns the GPUs of a run with their types.
func deviceRows(n *cli.NameResolver, r *model.Run) [][]string {
	return output.Map(r.Devices, func(d model.DeviceAllocation) []string {
		row := []string{d.UUID, n.DeviceType(d.UUID)}
		if d.Milli < gpu.MilliPerDevice {
			row = append(row, fmt.Sprintf("%d/%d", d.Milli, gpu.MilliPerDevice))
		}
		return row
	})
}

func runListCommand(a *cli.App) *cobra.Command {
	var l listFlags
	var instance string
	c := cli.ListCommand(a, cobra.Command{
		Short: "List runs",
		Long: `Lists the runs of a workspace, oldest first, including ended runs. Each start of an
instance makes a new run with one container.`,
		Example: `  berth runs ls --instance demo
  berth runs ls --phase running -A
  berth runs ls --watch`,
	}, func(ctx context.Context, cl *client.Client) ([]model.Run, error) {
		if instance != "" {
			i, err := cl.Instances.Get(ctx, instance)
			if err != nil {
				return nil, err
			}
			l.Instance = i.ID
		}
		return cli.ListAll(ctx, cl.Runs, l.ListOptions)
	}, runView)
	l.addAllWorkspacesFlag(c)
	c.Flags().StringVar(&instance, "instance", "", "only runs of this instance")
	c.Flags().StringVar(&l.Phase, "phase", "", "only those in a phase, such as running")
	c.Flags().Var(quantity.WordFlag(&l.Kind, "interactive", "job", "external"), "kind", "only runs of this kind: interactive, job or external")
	return c
}

func runGetCommand(a *cli.App) *cobra.Command {
	return cli.GetCommand(a, cobra.Command{
		Use:     "get ID",
		Short:   "Show one run with image, node, GPUs, times and exit code",
		Example: `  berth runs get 0190a2b4-0000-7000-8000-000000000001 -o json`,
	}, cli.Runs.Get, runView)
}

var runIDs = cli.Runs.All().Names(func(r *model.Run) string { return r.ID })

// logSections say until when the log of an ended run exists.
func logSections(r *model.Run) []output.Section {
	text := ""
	switch {
	case r.Log == model.LogKept && r.LogExpiresAt.IsZero():
		text = "kept as long as its job"
	case r.Log == model.LogKept:
		text = "kept until " + output.Time(r.LogExpiresAt)
	case r.Log != "":
		text = "deleted: its retention ended at " + words.ExactTime(r.LogExpiresAt)
	}
	return []output.Section{{Label: "Log", Text: text}}
}

// containerLimitsText returns the limits of a run's container.
func containerLimitsText(r *model.Run) string {
	if r.Kind == model.KindExternal || r.Resources.CPUMilli == 0 || r.Resources.MemoryMiB == 0 { // 0: known after the placement
		return ""
	}
	return fmt.Sprintf("/dev/shm %s, %d processes and threads",
		words.Size(r.Spec.ShmSize(r.Resources.MemoryMiB)), r.Spec.MaxPids(r.Resources.CPUMilli))
}
