package workload

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/gpu"
	"berth/internal/words"
	"berth/model"
)

// runView describes how runs are printed, as a table and in detail. A run is one attempt to run an instance or job. An
// external run is work that a client reports from outside the cluster.
func runView(n *cli.NameResolver) output.View[model.Run] {
	return output.View[model.Run]{
		Columns: []output.Column[model.Run]{
			// A run has no name: users type the ID in berth get and berth logs --run.
			{Title: "ID", Cell: func(r *model.Run) string { return r.ID }},
			{Title: "INSTANCE", Cell: func(r *model.Run) string { return n.InstanceOfRun(r) }},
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
			{Title: "MESSAGE", HasAdvice: true, Wide: true, Cell: func(r *model.Run) string {
				return n.InWorkspace(r.Workspace, r.Message)
			}},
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
		{Label: "Instance", Text: n.InstanceOfRun(r)},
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

	// Make the commands that warnings suggest work even if the name is ambiguous, or if the run belongs to another user
	// or workspace.
	warnings := warningSections(r.Warnings, func(text string) string {
		text = n.WithID(r.Instance, text)
		text = n.WithOwner(r.User, n.InstanceOfRun(r), text)
		return n.InWorkspace(r.Workspace, text)
	})

	return slices.Concat(
		about,
		provenanceSections(r.Spec.Provenance, r.Kind),
		warnings,
		moneySections(r),
		logSections(r),
		[]output.Section{{Label: "Timeline", Rows: timeRows(&r.Times)}},
	)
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
	phases := []struct {
		name string
		at   time.Time
	}{
		{"created", t.Created},
		{"assigned", t.Assigned},
		{"pulling", t.Pulling},
		{"starting", t.Starting},
		{"running", t.Running},
		{"stopping", t.Stopping},
		{"finished", t.Ended},
	}

	var rows [][]string
	for _, phase := range phases {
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

// runIDs provides the IDs of all runs for shell completion.
var runIDs = cli.Runs.All().Names(func(r *model.Run) string { return r.ID })

// logSections describes how long a finished run's log is kept, or when it expired.
func logSections(r *model.Run) []output.Section {
	text := ""
	switch {
	case r.Log == model.LogKept && r.LogExpiresAt.IsZero():
		text = "kept as long as the job"
	case r.Log == model.LogKept:
		text = "kept until " + output.Time(r.LogExpiresAt)
	case r.Log != "":
		text = "expired at " + words.ExactTime(r.LogExpiresAt)
	}
	return []output.Section{{Label: "Logs", Text: text}}
}

// containerLimitsText returns the limits of a run's container.
func containerLimitsText(r *model.Run) string {
	if r.Kind == model.KindExternal {
		return ""
	}
	if r.Resources.CPUMilli == 0 || r.Resources.MemoryMiB == 0 {
		return "" // the amounts aren't known until the run is placed
	}
	return fmt.Sprintf("/dev/shm %s, %d processes and threads",
		words.Size(r.Spec.ShmSize(r.Resources.MemoryMiB)), r.Spec.MaxPids(r.Resources.CPUMilli))
}
