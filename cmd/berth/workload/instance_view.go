package workload

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/gpu"
	"berth/internal/words"
	"berth/model"
)

// This file formats instances and jobs for people: the table that berth ps prints, and the details that berth get
// prints. A run is one attempt to execute an instance or job. A column marked Wide appears only with -o wide.

// detailColumns returns the table columns that follow the status. To keep the table narrow, less relevant columns are
// marked Wide. A list of current work hides the columns about finished runs, and a list of jobs hides the columns about
// interactive instances.
func (l *listFlags) detailColumns() []output.Column[model.Instance] {
	listsTasks := l.Array != ""
	isJobList := listsTasks || l.Kind == string(model.KindJob)

	// ofRun turns a function that formats a run into a cell function that formats an instance's latest run.
	ofRun := func(show func(*model.RunSummary) string) func(*model.Instance) string {
		return func(i *model.Instance) string { return latestRunText(i, show) }
	}

	return []output.Column[model.Instance]{
		{Title: "ATTEMPT", Wide: true, Cell: attemptText, IsNotable: isRestartedJob},
		{Title: "EXIT", Wide: l.Current, Cell: ofRun(exitText)},
		{Title: "GPUS", Cell: gpusCell},
		{Title: "COST", Wide: l.Current, Cell: totalCostText},
		{Title: "CPUS", Wide: true, Cell: func(i *model.Instance) string {
			return orAuto(i.ResourcesInUse().CPUMilli, words.Milli)
		}},
		{Title: "MEMORY", Wide: true, Cell: func(i *model.Instance) string {
			return orAuto(i.ResourcesInUse().MemoryMiB, words.Size)
		}},
		{Title: "TEMPLATE", Wide: true, Cell: func(i *model.Instance) string { return i.Template.Name }},
		{Title: "PUBLIC", IsRare: true, Cell: publicText},
		{Title: "ADDRESS", Wide: isJobList, Cell: addressText},
		{Title: "STARTED", Wide: true, Cell: ofRun(func(r *model.RunSummary) string {
			return output.Ago(r.StartedAt)
		})},
		{Title: "FINISHED", Wide: true, Cell: ofRun(func(r *model.RunSummary) string { return output.Ago(r.EndedAt) })},
		{Title: "AGE", Wide: l.Current, Cell: func(i *model.Instance) string { return output.Age(i.CreatedAt) }},
		{Title: "ENDS", Wide: isJobList && !l.Current, Cell: endText},
		{Title: "KEPT UNTIL", Wide: true, Cell: keptUntilCell},
	}
}

// instanceView returns the table layout for a list of instances and jobs. The columns depend on the list's flags.
func (l *listFlags) instanceView(n *cli.NameResolver) output.View[model.Instance] {
	leading := []output.Column[model.Instance]{
		{Title: "NAME", Cell: func(i *model.Instance) string { return i.Name }},
		{Title: "WORKSPACE", Wide: l.Workspace == "", Cell: func(i *model.Instance) string {
			return n.Workspace(i.Workspace)
		}},
		{Title: "OWNER", Cell: func(i *model.Instance) string { return i.Owner }},
		{Title: "STATUS", Cell: (*model.Instance).JobStatus},
		{Title: "REASON", Cell: reasonText},
	}

	details := l.detailColumns()
	if listsTasks := l.Array != ""; listsTasks {
		details = append(details, output.Column[model.Instance]{Title: "VALUES", Cell: valuesText})
		details = append(details, l.metrics.columns()...)
	}

	trailing := []output.Column[model.Instance]{
		{Title: "PARENT", IsRare: true, Cell: func(i *model.Instance) string { return i.ParentName }},
		{Title: "DIRECTORY", IsRare: true, Cell: otherDirectoryText},
		{Title: "ID", Wide: true, Cell: func(i *model.Instance) string { return i.ID }},
		{Title: "MESSAGE", HasAdvice: true, Wide: true, Cell: func(i *model.Instance) string {
			return n.About(i, i.Message)
		}},
	}

	waiting := &waitNotes{resolver: n, disabled: l.truncated}
	return output.View[model.Instance]{
		ID:      func(i *model.Instance) string { return i.ID },
		Name:    (*model.Instance).Ref,
		Columns: slices.Concat(leading, details, trailing),
		Notes: func(i *model.Instance) []string {
			return slices.Concat(warningNotes(n, i), waiting.next(i), l.metrics.notes[i.ID])
		},
	}
}

// otherDirectoryText returns the directory that a job was submitted from, but only if the job's name is ambiguous or
// belongs to another repository. The directory lets the user tell apart jobs with the same name.
func otherDirectoryText(i *model.Instance) string {
	if !i.NeedsID {
		return ""
	}
	return i.LocalFolder.Path
}

// reasonText returns the reason for an instance's status. It adds the progress of an image pull or volume move, or the
// jobs that the instance is waiting for.
func reasonText(i *model.Instance) string {
	if i.HasStaleInputs() && i.Status != model.StatusPending {
		// Get the ordinary reason from a copy without dependencies, which can't have stale inputs.
		bare := *i
		bare.After = nil
		return reasonText(&bare) + " (stale inputs)"
	}
	if i.JobArray != nil {
		return arrayReasonText(i)
	}
	if i.Preempted {
		return "preempted"
	}
	if run := i.LatestRun; run != nil && run.PullPercent != nil {
		return fmt.Sprintf("%s %d%%", words.Reason(i.Reason), *run.PullPercent)
	}

	if i.Reason == model.ReasonSavingImage {
		return i.Message // includes the progress
	}

	if jobs := awaitedJobsText(i); jobs != "" {
		return words.Reason(i.Reason) + " " + jobs
	}
	if i.InTheWay != "" && i.Reason == string(model.PhaseRunning) { // other runs are waiting for this one
		return "blocking others"
	}
	return plainReasonText(i)
}

// plainReasonText returns the reason for an instance's status, without any details.
func plainReasonText(i *model.Instance) string {
	// A node also reports ReasonPulling while it checks an image that it already has. Only a pull has progress.
	hasProgress := i.LatestRun != nil && i.LatestRun.PullPercent != nil
	if i.Reason == model.ReasonPulling && !hasProgress {
		return "preparing image"
	}
	return words.Reason(i.Reason)
}

// addressText returns an instance's first address, followed by a count of the others.
func addressText(i *model.Instance) string {
	switch len(i.Access) {
	case 0:
		return ""
	case 1:
		return accessURL(i.Access[0])
	}
	return fmt.Sprintf("%s +%d", accessURL(i.Access[0]), len(i.Access)-1)
}

// gpusCell returns an instance's GPUs for a table cell, such as "2×A100" or "2×A100 (borrowed)". A run on borrowed
// GPUs can be preempted by a queued run.
func gpusCell(i *model.Instance) string {
	text := gpusText(i.ResourcesInUse())
	if i.HasParts() && i.Size > 0 && i.Resources.GPUCount > 0 { // a gang, whose GPU count is per rank
		text += fmt.Sprintf(" × %d ranks", i.Size)
	}
	if i.Borrowed {
		text += " (borrowed)"
	}
	return text
}

func budgetText(i *model.Instance) string {
	if i.Budget == nil || i.IsPart() {
		return ""
	}
	return words.ExactMoney(*i.Budget)
}

const (
	borrowedText      = "uses borrowed GPUs, so it may be preempted after a warning"
	borrowedGuarantee = "none (borrowed GPUs); may be preempted with a warning if they're needed by another workspace or a run that was queued ahead of this one"
)

// guaranteeText says whether another workspace can take a run's GPUs. It returns an empty string if guarantees don't
// apply to the run.
func guaranteeText(run *model.Run) string {
	switch {
	case run.Borrowed:
		return borrowedGuarantee
	case run.Guaranteed && !run.Phase.IsTerminal():
		return "covered by the workspace's guaranteed GPUs"
	}
	return ""
}

// gpusText returns the requested GPUs, such as "2×A100" or "0.5".
func gpusText(r *model.Resources) string {
	count := strconv.Itoa(r.GPUCount)
	if r.IsShared() {
		count = strconv.FormatFloat(float64(r.GPUFraction)/gpu.MilliPerDevice, 'f', -1, 64)
	}
	if r.GPUCount > 0 && r.GPUType != "" {
		return count + "×" + r.GPUType
	}
	return count
}

// instanceDetail returns the sections that berth get prints. If wide is set, it lists all runs.
func instanceDetail(n *cli.NameResolver, r *instanceReport, wide bool) []output.Section {
	i := r.Instance
	state := []output.Section{
		{Label: "Name", Text: i.Name},
		{Label: "Description", IsVerbatim: true, Text: i.Description},
		{Label: "ID", Text: i.ID},
		{Label: "Workspace", Text: n.Workspace(i.Workspace)},
		{Label: "Project", Text: n.Project(i.Project)},
		{Label: "Owner", Text: i.Owner},
		{Label: "Access", Text: grantsText(i)},
		{Label: "API access", Text: apiText(i)},
		{Label: "Parent", Text: cmp.Or(i.ParentName, i.Parent)},
		{Label: "Active jobs", Text: summarizeNames(i.ActiveJobs)},
		{Label: "Directory", IsVerbatim: true, Text: i.LocalFolder.Path},
		{Label: "Status", Text: i.JobStatus()},
		{Label: "Reason", Text: plainReasonText(i)},
		{Label: "Message", Text: n.About(i, i.Text().Brief())},
		{Label: "Hint", Text: n.About(i, i.Text().Advice)},
		{Label: "Blocking", Text: n.About(i, i.InTheWay)},
		{Label: "Since", Text: output.Time(i.Since)},
		{Label: "Desired state", Text: string(i.Desired)},
		{Label: "Gang", Text: n.About(i, gangText(i))},
		{Label: "Depends on", Rows: dependencyRows(i.After)},
	}

	digest := ""
	if i.PinnedImage != nil {
		digest = i.PinnedImage.Digest
	}

	// Hide a task's storage policy. It's always "delete", although it's the array's policy that applies to the files.
	storagePolicy := i.StoragePolicy
	if isArrayTask := i.Array != ""; isArrayTask {
		storagePolicy = ""
	}

	request := []output.Section{
		{Label: "Image digest", Text: digest},
		{Label: "Template", Text: i.Template.Name},
		{Label: "Variables", IsVerbatim: true, Rows: variableRows(i.Template.Variables)},
		{Label: "Resources", Text: resourcesText(i.ResourcesInUse())},
		{Label: "Image update", Text: n.About(i, imageUpdateText(i.PinnedImage))},
		{Label: "At next start", Text: n.About(i, nextStartText(i))},
		{Label: "Idle timeout", Text: idleTimeoutText(i)},
		{Label: "Storage policy", Text: storagePolicy},
		{Label: "Restart policy", Text: i.DescribeRestart()},
		{Label: "Priority", Text: priorityText(i)},
		{Label: "Budget", Text: budgetText(i)},
	}

	lifetime := []output.Section{
		{Label: "Expires", Text: output.Time(i.ToBeDeletedAt)},
		{Label: "Retention", Text: jobRetentionText(i)},
		{Label: "Created", Text: output.Time(i.CreatedAt)},
	}

	runs := runSections
	if i.IsGang() {
		runs = gangSections
	}

	warnings := warningSections(i.Warnings, func(text string) string { return n.About(i, text) })
	return slices.Concat(
		state,
		warnings,
		r.startOverSections(n),
		[]output.Section{{Label: "Warning", Text: n.About(i, arrayCUDAWarning(i))}},
		r.explanationSections(n),
		r.endpointSections(n),
		arraySections(n, i),
		runs(n, i),
		provenanceSections(i.Provenance, i.Kind),
		request,
		volumeSections(n, i),
		lifetime,
		r.historySections(n, wide),
	)
}

func imageUpdateText(image *model.PinnedImage) string {
	if image == nil || image.Command == "" {
		return ""
	}
	return image.Notice + ". To update: " + image.Command
}

// runSections describes an instance's latest run. If the run can't be fetched, only its ID is shown.
func runSections(n *cli.NameResolver, i *model.Instance) []output.Section {
	if i.Run == "" {
		return nil
	}

	run, err := n.Run(i.Run)
	if err != nil {
		return []output.Section{{Label: "Run", Text: i.Run}}
	}

	cost := costText(run)
	if cost != "" && i.Attempts > 1 {
		cost += fmt.Sprintf(" (%s across all %d attempts)", totalCostText(i), i.Attempts)
	}

	sections := []output.Section{
		{Label: "Run", Text: run.ID + fmt.Sprintf(" (attempt %d, %s)", run.Attempt, run.Phase)},
		{Label: "Image", Text: run.Spec.Image},
		{Label: "Command", IsVerbatim: true, Text: commandText(&run.Spec)},
		{Label: "Node", Text: n.Node(run.Node)},
		{Label: "Devices", Rows: deviceRows(n, run)},
		{Label: "Guarantee", Text: guaranteeText(run)},
		{Label: "Limits", Text: containerLimitsText(run)},
		{Label: "On GPU fault", Text: string(run.Spec.OnFault)},
		{Label: "Environment", IsVerbatim: true, Rows: specEnvRows(&run.Spec)},
		{Label: "Shares", Rows: shareRows(run)},
		{Label: "Exit code", Text: exitText(run.Summary())},
		{Label: "Rate", Text: cmp.Or(priceBesideWarnings(i), rateText(run))},
		{Label: "Cost", Text: cost},
		{Label: "Queue deadline", Text: output.Time(run.ExpiresAt)},
		{Label: "Max duration", Text: maxDurationText(run)},
	}

	if i.Kind == model.KindJob {
		sections = append(sections, jobSections(i, run)...)
	}
	return slices.Concat(sections, unusedSections(run), failureSections(n, run, i.Name))
}

// orAuto formats an amount of CPU or memory, or returns "auto" if it's 0. An amount that depends on the node stays 0
// until the run is assigned to one.
func orAuto(amount int64, format func(int64) string) string {
	if amount == 0 {
		return "auto"
	}
	return format(amount)
}

// sizeText describes the requested CPUs and memory. An amount of 0 means the default per GPU.
func sizeText(r *model.Resources) string {
	cores := words.Cores(r.CPUMilli)
	memory := words.Size(r.MemoryMiB) + " memory"
	switch {
	case r.CPUMilli == 0 && r.MemoryMiB == 0:
		return "default CPUs and memory per GPU"
	case r.CPUMilli == 0:
		cores = "default CPUs per GPU"
	case r.MemoryMiB == 0:
		memory = "default memory per GPU"
	}
	return cores + ", " + memory
}

func resourcesText(r *model.Resources) string {
	gpus := "GPUs"
	if r.GPUCount == 1 {
		gpus = "GPU"
	}

	text := fmt.Sprintf("%s %s, %s, %s storage", gpusText(r), gpus, sizeText(r.Known()), words.Size(r.StorageMiB))
	if r.GPUMemoryMiB > 0 {
		text += ", at least " + words.Size(r.GPUMemoryMiB) + " GPU memory"
	}
	if r.NodeSelector != "" {
		text += ", on " + r.NodeSelector
	}
	return text
}

// priorityText describes an instance's priority, or returns an empty string if it's the default.
func priorityText(i *model.Instance) string {
	switch {
	case i.Preemptible:
		return fmt.Sprintf("%d (preemptible)", i.Priority)
	case i.Priority != 0:
		return strconv.Itoa(i.Priority)
	}
	return ""
}

func accessURL(i model.AccessInfo) string {
	address := net.JoinHostPort(i.Host, strconv.Itoa(i.Port))
	return strings.ToLower(i.Protocol) + "://" + address + model.PathWithoutSecrets(i.Path)
}

func variableRows(values map[string]string) [][]string {
	names := slices.Sorted(maps.Keys(values))
	return output.Map(names, func(name string) []string { return []string{name, values[name]} })
}

func idleTimeoutText(i *model.Instance) string {
	if i.ChangeableOptions == nil || i.IdleTimeout == nil {
		return ""
	}
	return words.Seconds(*i.IdleTimeout)
}
