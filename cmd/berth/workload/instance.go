// Package workload implements the commands for instances, jobs, runs, templates, volumes, and the
// commands inside an instance: exec, logs, cp, port-forward.
package workload

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/internal/words"
	"berth/model"
)

func InstanceCommand(a *cli.App) *cobra.Command {
	return a.Group("instance", "Manage instances: create, start, stop, inspect", []string{"instances", "inst", "i"}, nil,
		instanceListCommand(a), instanceGetCommand(a), instanceCreateCommand(a),
		instanceStartCommand(a), instanceStopCommand(a), instanceRestartCommand(a), instanceRemoveCommand(a), instanceSetCommand(a), instanceGiveCommand(a), instanceExtendCommand(a), instanceKeepCommand(a), instanceAskCommand(a), instanceWaitCommand(a), instanceExplainCommand(a),
		instanceAccessCommand(a), ExecCommand(a), LogsCommand(a), PortForwardCommand(a), CopyCommand(a))
}

// instanceView shows instances in a list with the flags l.
func (l *listFlags) instanceView(n *cli.NameResolver) output.View[model.Instance] {
	return l.viewWith(n, []output.Column[model.Instance]{
		{Title: "GPUS", Cell: gpusCell},
		{Title: "CPUS", Wide: true, Cell: func(i *model.Instance) string { return quantity.FormatCores(i.ResourcesInUse().CPUMilli) }},
		{Title: "MEMORY", Wide: true, Cell: func(i *model.Instance) string { return quantity.FormatSize(i.ResourcesInUse().MemoryMiB) }},
		{Title: "TEMPLATE", Wide: true, Cell: func(i *model.Instance) string { return i.Template.Name }},
		{Title: "ACCESS", Cell: accessText},
		{Title: "AGE", Wide: true, Cell: func(i *model.Instance) string { return quantity.Age(i.CreatedAt) }},
		{Title: "ENDS", Cell: endText},
	})
}

// viewWith returns a view with the columns that instances and jobs have in common, and the columns in own between them.
// If all workspaces are listed, the table has a column for the workspace.
func (l *listFlags) viewWith(n *cli.NameResolver, own []output.Column[model.Instance]) output.View[model.Instance] {
	if l.Array != "" {
		own = append(own, output.Column[model.Instance]{Title: "VALUES", Cell: valuesText})
		own = append(own, l.metrics.columns()...)
	}
	waitNotes := newWaitNotes(n)
	return output.View[model.Instance]{
		ID: func(i *model.Instance) string { return i.ID },
		Columns: slices.Concat([]output.Column[model.Instance]{
			{Title: "NAME", Cell: func(i *model.Instance) string { return i.Name }},
			{Title: "WORKSPACE", Wide: l.Workspace == "", Cell: func(i *model.Instance) string { return n.Workspace(i.Workspace) }},
			{Title: "OWNER", Cell: func(i *model.Instance) string { return i.Owner }},
			{Title: "STATUS", Cell: (*model.Instance).JobStatus},
			{Title: "REASON", Cell: reasonText},
		}, own, []output.Column[model.Instance]{
			{Title: "ID", Wide: true, Cell: func(i *model.Instance) string { return i.ID }},
			{Title: "MESSAGE", HasAdvice: true, Wide: true, Cell: func(i *model.Instance) string { return n.InWorkspace(i.Workspace, i.Message) }},
		}),
		Detail: func(i *model.Instance) []output.Section { return instanceDetail(n, i) },
		Notes: func(i *model.Instance) []string {
			return slices.Concat(warningNotes(n, i), waitNotes(i), l.metrics.problemNotes(i))
		},
	}
}

// reasonText returns an instance's reason, with the progress of a pull or with the jobs that the instance waits for.
func reasonText(i *model.Instance) string {
	if i.JobArray != nil {
		return arrayReasonText(i)
	}
	if run := i.LatestRun; run != nil && run.PullPercent != nil {
		return fmt.Sprintf("%s %d %%", words.Reason(i.Reason), *run.PullPercent)
	}
	if jobs := awaitedJobsText(i); jobs != "" {
		return words.Reason(i.Reason) + " " + jobs
	}
	if i.InTheWay != "" && i.Reason == string(model.PhaseRunning) {
		return "in the way"
	}
	return words.Reason(i.Reason)
}

// accessText returns the first address of an instance, and the number of its other addresses.
func accessText(i *model.Instance) string {
	switch len(i.Access) {
	case 0:
		return ""
	case 1:
		return accessURL(i.Access[0])
	}
	return fmt.Sprintf("%s +%d", accessURL(i.Access[0]), len(i.Access)-1)
}

// gpusCell returns the GPUs of an instance for a list, such as "2×A100" or "2×A100 (lent)".
func gpusCell(i *model.Instance) string {
	if i.Lent {
		return gpusText(i.ResourcesInUse()) + " (lent)"
	}
	return gpusText(i.ResourcesInUse())
}

// guaranteeText says whether another workspace can take the GPUs of a run; empty: no guarantee concerns the run.
func guaranteeText(run *model.Run) string {
	switch {
	case run.Lent:
		return "none, the GPUs are lent: the run may be stopped, after a warning, when another workspace needs its guaranteed GPUs"
	case run.Guaranteed && !run.Phase.IsTerminal():
		return "within the guaranteed GPUs of the workspace"
	}
	return ""
}

// gpusText returns the requested GPUs, such as "2×A100" or "0.5".
func gpusText(r *model.Resources) string {
	count := strconv.Itoa(r.GPUCount)
	if r.IsShared() {
		count = strconv.FormatFloat(float64(r.GPUShare)/1000, 'f', -1, 64)
	}
	if r.GPUCount > 0 && r.GPUType != "" {
		return count + "×" + r.GPUType
	}
	return count
}

func instanceDetail(n *cli.NameResolver, i *model.Instance) []output.Section {
	state := []output.Section{
		{Label: "Name", Text: i.Name},
		{Label: "Description", IsVerbatim: true, Text: i.Description},
		{Label: "ID", Text: i.ID},
		{Label: "Workspace", Text: n.Workspace(i.Workspace)},
		{Label: "Project", Text: n.Project(i.Project)},
		{Label: "Owner", Text: i.Owner},
		{Label: "Pages open to", Text: string(cmp.Or(i.ChangeableOptions, &model.ChangeableOptions{}).Page)},
		{Label: "Visitors", Text: strings.Join(i.Visitors, ", ")},
		{Label: "Directory", IsVerbatim: true, Text: i.LocalFolder.Path},
		{Label: "Status", Text: i.JobStatus()},
		{Label: "Reason", Text: words.Reason(i.Reason)},
		{Label: "Message", Text: n.InWorkspace(i.Workspace, i.Message)},
		{Label: "Others wait", Text: n.InWorkspace(i.Workspace, i.InTheWay)},
		{Label: "Asked for by", Text: askText(i.Asked)},
		{Label: "Since", Text: quantity.FormatTimeAndAge(i.Since)},
		{Label: "Desired state", Text: string(i.Desired)},
		{Label: "Gang", Text: n.InWorkspace(i.Workspace, gangText(i))},
		{Label: "After", Rows: dependencyRows(i.After)},
	}
	request := []output.Section{
		{Label: "Access", Rows: output.Map(i.Access, accessCells)},
		{Label: "Template", Text: i.Template.Name},
		{Label: "Variables", IsVerbatim: true, Rows: variableRows(i.Template.Variables)},
		{Label: "Resources", Text: resourcesText(i.ResourcesInUse())},
		{Label: "At next start", Text: n.InWorkspace(i.Workspace, nextStartText(i))},
		{Label: "Idle timeout", Text: idleTimeoutText(i)},
		{Label: "Storage policy", Text: i.StoragePolicy},
		{Label: "Restart policy", Text: restartText(i.RestartPolicy)},
		{Label: "Priority", Text: priorityText(i)},
		{Label: "On wait", Text: string(i.OnWait)},
		{Label: "Volume", Text: i.Volume},
		{Label: "To be deleted", Text: quantity.FormatTimeAndRemaining(i.ToBeDeletedAt)},
		{Label: "Kept", Text: keptText(i)},
		{Label: "Created", Text: quantity.FormatTimeAndAge(i.CreatedAt)},
	}
	runs := runSections
	if i.IsGang() {
		runs = gangSections
	}
	return slices.Concat(state, warningSections(n, i.Warnings, i.Workspace), arraySections(n, i), runs(n, i), request)
}

// runSections describe the latest run of an instance.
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
		cost += fmt.Sprintf("; all %d attempts: %s", i.Attempts, totalCostText(i))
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
		{Label: "Pages open to", Text: string(run.Spec.Page)},
		{Label: "Environment", IsVerbatim: true, Rows: specEnvRows(&run.Spec)},
		{Label: "Shares", Rows: shareRows(run)},
		{Label: "Exit code", Text: exitText(run.Summary())},
		{Label: "Rate", Text: cmp.Or(priceText(i.Price), rateText(run))},
		{Label: "Cost", Text: cost},
		{Label: "Pending until", Text: quantity.FormatTimeAndRemaining(run.ExpiresAt)},
		{Label: "Max duration", Text: maxDurationText(run)},
	}
	if i.Kind == model.KindJob {
		sections = append(sections, jobSections(i, run)...)
	}
	return slices.Concat(sections, unusedSections(run), failureSections(n, run, i.Name))
}

func resourcesText(r *model.Resources) string {
	gpus := "GPUs"
	if r.GPUCount == 1 {
		gpus = "GPU"
	}
	text := fmt.Sprintf("%s %s, %s cores, %s memory, %s storage",
		gpusText(r), gpus, quantity.FormatCores(r.CPUMilli), quantity.FormatSize(r.MemoryMiB), quantity.FormatSize(r.StorageMiB))
	if r.GPUMemoryMiB > 0 {
		text += ", " + gpus + " of at least " + quantity.FormatSize(r.GPUMemoryMiB)
	}
	if r.NodeSelector != "" {
		text += ", on " + r.NodeSelector
	}
	return text
}

// priorityText is empty for the default priority.
func priorityText(i *model.Instance) string {
	switch {
	case i.Preemptible:
		return fmt.Sprintf("%d, preemptible: it makes way for a higher one", i.Priority)
	case i.Priority != 0:
		return strconv.Itoa(i.Priority)
	}
	return ""
}

func restartText(p model.RestartPolicy) string {
	if p.MaxRestarts == 0 {
		return string(p.Mode)
	}
	return fmt.Sprintf("%s, at most %d times in a row", p.Mode, p.MaxRestarts)
}

func accessCells(i model.AccessInfo) []string {
	return []string{i.Protocol, accessURL(i), i.Name}
}

func accessURL(i model.AccessInfo) string {
	return strings.ToLower(i.Protocol) + "://" + net.JoinHostPort(i.Host, strconv.Itoa(i.Port)) + pathWithoutSecrets(i.Path)
}

func instanceGetCommand(a *cli.App) *cobra.Command {
	return cli.GetCommand(a, cobra.Command{
		Use:   "get NAME",
		Short: "Show one instance with its latest run and its addresses",
		Long: `Shows all details of an instance: status, reason and message, the requested resources,
the latest run with its node and GPUs, and the addresses.`,
		Example: `  berth instance get demo
  berth instance get demo -o yaml`,
	}, cli.Instances.Get, new(listFlags).instanceView)
}

func instanceExplainCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "explain NAME",
		Short: "Explain the status of an instance, and what it waits for",
		Long: `Explains the status of an instance. For a pending instance the scheduler checks again
what each node lacks, and shows the position in the queue, the expected start, who is in
the way, and what would make the instance start sooner. For a gang on its hosts, the
command shows which network the members use.`,
		Example: `  berth instance explain demo`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			e, err := cl.ExplainInstance(c.Context(), args[0])
			if err != nil {
				return err
			}
			return output.PrintObject(a.Printer, e, e.Name, func(e *model.Explanation) []output.Section {
				return explanationDetail(cli.NewNameResolver(c.Context(), cl), e)
			})
		}),
	}
}

func explanationDetail(n *cli.NameResolver, e *model.Explanation) []output.Section {
	sections := []output.Section{
		{Label: "Name", Text: e.Name},
		{Label: "Status", Text: string(e.Status)},
		{Label: "Reason", Text: words.Reason(e.Reason)},
		{Label: "Message", Text: e.Message},
		{Label: "Since", Text: quantity.FormatTimeAndAge(e.Since)},
		{Label: "After", Rows: dependencyRows(e.After)},
		{Label: "Run", Text: e.Run},
		{Label: "Phase", Text: string(e.Phase)},
		{Label: "Rate", Text: priceText(e.Price)},
		{Label: "Others wait", Text: e.InTheWay},
	}
	sections = slices.Concat(sections, networkSections(e.Network), queueSections(n, e.Queue))
	if e.Placement != nil {
		sections = append(sections, output.Section{Label: "Placement", Text: placementText(n, e.Placement)})
	}
	if e.Phase == model.PhaseFailed {
		run, _ := n.Run(e.Run)
		sections = append(sections, failureSections(n, run, e.Name)...)
	}
	return sections
}

// placementText says on which node a run would start and what it would cost, or why the run can't start.
func placementText(n *cli.NameResolver, p *model.Placement) string {
	text := placeText(n, p)
	if p.Denied != "" {
		text += ", but can't start now: " + p.Denied
	}
	if price := priceText(p.Price); price != "" {
		text += "; " + price
	}
	return text
}

func placeText(n *cli.NameResolver, p *model.Placement) string {
	switch {
	case p.Fits && p.Node == "": // several runs, on different nodes
		return p.Message
	case p.Fits && len(p.Devices) > 0:
		uuids := output.Map(p.Devices, func(d model.DeviceAllocation) string { return d.UUID })
		return fmt.Sprintf("fits on %s with %s", n.Node(p.Node), strings.Join(uuids, ", "))
	case p.Fits:
		return "fits on " + n.Node(p.Node)
	case p.Impossible:
		return "can never be placed: " + p.Message
	}
	return "can't be placed now: " + p.Message
}

func variableRows(values map[string]string) [][]string {
	return output.Map(slices.Sorted(maps.Keys(values)), func(name string) []string { return []string{name, values[name]} })
}

// listFlags select instances, jobs, runs or volumes for a list.
type listFlags struct {
	client.ListOptions
	status  string // as JobStatus returns it
	metrics memberMetrics
}

// addAllWorkspacesFlag adds the flag -A.
func (l *listFlags) addAllWorkspacesFlag(c *cobra.Command) {
	isSet := c.Flags().BoolP("all-workspaces", "A", false, "of all workspaces")
	c.PreRun = func(*cobra.Command, []string) {
		if *isSet {
			l.Workspace = "*"
		}
	}
}

// addFlags adds the flags for instances and jobs.
func (l *listFlags) addFlags(c *cobra.Command, statuses ...string) {
	l.addAllWorkspacesFlag(c)
	c.Flags().BoolVar(&l.Mine, "mine", false, "only your own")
	c.Flags().StringVar(&l.Array, "array", "", "list the members of the array or gang with this name")
	c.Flags().Var(quantity.WordFlag(&l.status, statuses...), "status", "only with this status: "+strings.Join(statuses, ", "))
}

// matches reports whether the instance has the requested status.
func (l *listFlags) matches(i *model.Instance) bool {
	return l.status == "" || l.status == i.JobStatus() || l.status == string(i.Status)
}

func instanceListCommand(a *cli.App) *cobra.Command {
	var l listFlags
	c := cli.ListCommand(a, cobra.Command{
		Short: "List instances",
		Long: `Lists the instances and jobs of a workspace, oldest first. With --watch the command
keeps running and prints each instance that changes.`,
		Example: `  berth instance ls
  berth instance ls --mine
  berth instance ls --status FAILED -o wide
  berth instance ls --watch --timeout 1m
  berth instance ls -o json | jq '.[].name'`,
	}, l.withMetrics(cli.Instances.Where(&l.ListOptions).Only(l.matches)), l.instanceView)
	l.addFlags(c, "PENDING", "RUNNING", "STOPPED", "FAILED", "SUCCEEDED", "CANCELLED", "DELETED")
	return c
}

func jobListCommand(a *cli.App) *cobra.Command {
	l := listFlags{ListOptions: client.ListOptions{Kind: string(model.KindJob)}}
	c := cli.ListCommand(a, cobra.Command{
		Short: "List jobs",
		Long: `Lists the jobs of a workspace, oldest first, including ended jobs that weren't
deleted. COST is the cost of all attempts. -o wide also shows the attempts (the current
one and the maximum in a row), when the job started and ended, and when it will end.
An array is one row, and --array lists its members with their metrics.`,
		Example: `  berth job ls
  berth job ls --mine --status FAILED
  berth job ls --status PENDING -o wide`,
	}, l.withMetrics(cli.Instances.Where(&l.ListOptions).Only(l.matches)), l.jobView)
	l.addFlags(c, "PENDING", "RUNNING", "SUCCEEDED", "CANCELLED", "FAILED", "STOPPED")
	return c
}
