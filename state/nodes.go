package state

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/model/label"
	"berth/state/billing"
	"berth/state/memdb"
)

var nodes = &memdb.Table[model.Node]{Name: "nodes", Indexes: []memdb.Index[model.Node]{
	{Name: "id", Key: func(n *model.Node) []byte { return memdb.Key(n.ID) }},
	// due: by the time at which a Sweep has something to do
	{Name: "due", Key: func(n *model.Node) []byte { return dueKey(nodeDueAt(n), n.ID) }},
	// suspicious: the nodes that get new runs although several runs in a row have failed there
	{Name: "suspicious", Key: func(n *model.Node) []byte { return memdb.KeyIf(n.RunFailures.AreSuspicious() && !n.Cordoned, n.ID) }},
}}

// maxPastBoots is how many earlier boot ids of a node are stored, to recognise late reports.
const maxPastBoots = 8

// Report is a message of a node's agent about the host, its devices, runs and volumes. A report
// may be applied twice. Parts about another node, or about an earlier placement, change
// nothing.
type Report struct {
	model.Report `cbor:"1,keyasint"`
}

func (c *Report) apply(t *entryTx) error {
	if t.env.Role != model.RoleNode || t.env.Principal != c.Node {
		return t.deniedError("a node may report for itself only")
	}
	if err := cmp.Or(c.Validate(), checkNotRemoved(t, c.Node)); err != nil {
		return err
	}
	old := nodes.Get(t, "id", c.Node)
	if old != nil && slices.Contains(old.PastBoots, c.Stamp.BootID) {
		// A report of an earlier boot would look like a reboot, and would free the devices of
		// active runs.
		return model.Errorf(model.CodeConflict, "the report is of an earlier boot (%s) of node %s, which is at boot %s now",
			c.Stamp.BootID, c.Node, old.Stamp.BootID)
	}
	late := old != nil && old.Stamp.BootID == c.Stamp.BootID && old.Stamp.BoottimeMS > c.Stamp.BoottimeMS
	if !late {
		t.nodes.applyHostReport(old, &c.Report)
		if c.Idle != nil {
			for i := range *c.Idle {
				t.runs.applyIdle(c.Node, &(*c.Idle)[i])
			}
		}
	}
	// The following parts are applied even if a newer report was applied before, since the node may send them only
	// once. A part about a run is ignored if its epoch, which identifies the placement, isn't the current one.
	for i := range c.ProgramErrors {
		t.runs.applyProgramError(c.Node, &c.ProgramErrors[i])
	}
	for i := range c.Runs {
		t.runs.applyReport(c.Node, &c.Runs[i], late)
	}
	t.runs.advanceGangs(c.Node)
	for i := range c.Released {
		t.devices.release(c.Node, &c.Released[i])
	}
	for i := range c.Volumes {
		t.volumes.applyReport(c.Node, &c.Volumes[i], late)
	}
	for _, id := range c.Expired {
		t.runs.markLogDeleted(c.Node, id)
	}
	t.result.Object = c.Node
	return nil
}

// applyHostReport applies the parts of a report about the node and its devices.
func (t nodeRules) applyHostReport(old *model.Node, r *model.Report) {
	t.applyReport(old, r)
	if old != nil && r.Facts != nil && r.Facts.DriverVersion != old.Facts.DriverVersion {
		t.devices.resumeAll(r.Node)
	}
	if r.Devices != nil {
		t.devices.setInventory(nodes.Get(t, "id", r.Node), r.Devices)
	}
	for i := range r.Health {
		h := r.Health[i].WithNodeName(nodeName(t, r.Node))
		t.devices.setHealth(r.Node, &h)
		t.devices.applyVerification(r.Node, &h)
		t.devices.applyRepairResult(r.Node, h.Device, h.RepairResult)
	}
	if r.Orphans != nil || r.Devices != nil {
		t.devices.setBlocked(r.Node, nodes.Get(t, "id", r.Node).Orphans)
	}
	t.reviewOffers(nodes.Get(t, "id", r.Node), r)
}

// applyReport updates the row of a node. The first report of the cluster's first server creates
// the row.
func (t nodeRules) applyReport(old *model.Node, r *model.Report) {
	n := model.Node{ID: r.Node, Role: model.NodeServer, Reachable: true, CreatedAt: t.at}
	if old != nil {
		n = *old
	}
	first := old == nil || old.Stamp == model.BootTimestamp{}
	rebooted := !first && old.Stamp.BootID != r.Stamp.BootID
	if first || rebooted { // reports of an earlier boot are out of date
		n.Ready, n.Reason, n.Message, n.Since = false, "starting", "its agent hasn't reported that it is ready", t.at
	}
	if rebooted {
		n.Orphans, n.FencedAt = nil, time.Time{}
		resumeNode(&n)
		past := append(slices.Clone(n.PastBoots), old.Stamp.BootID)
		n.PastBoots = past[max(0, len(past)-maxPastBoots):]
	}
	n.Stamp, n.UpdatedAt, n.ModifyIndex = r.Stamp, t.at, t.index
	if r.BasicFacts != nil {
		t.setBasicFacts(&n, r.BasicFacts)
	}
	if r.Facts != nil {
		t.setFacts(&n, r.Facts)
		n.RDMAWorkspaces = r.RDMAWorkspaces
	}
	if r.Devices != nil {
		n.Links = r.Devices.Links
	}
	if r.Images != nil {
		n.Images = *r.Images
	}
	if r.Orphans != nil {
		n.Orphans = *r.Orphans
	}
	if r.Shares != nil {
		n.Shares = *r.Shares
	}
	if r.Ready != nil && (n.Ready != r.Ready.Ready || n.Reason != r.Ready.Reason || n.Message != r.Ready.Message) {
		n.Ready, n.Reason, n.Message, n.Since = r.Ready.Ready, r.Ready.Reason, r.Ready.Message, t.at
		kind := "node.not_ready"
		if n.Ready {
			kind = "node.ready"
		}
		t.addEventOf(kind, &n, n.Reason, n.Message)
	}
	nodes.Put(t, &n)
	if rebooted { // no process of the earlier boot is left
		t.addEventOf("node.rebooted", &n, "new_boot_id", "node "+n.Name+" was rebooted: its runs are lost")
		t.endRuns(&n, "node_rebooted", "its node "+n.Name+" was rebooted")
		t.devices.resumeAll(n.ID)
	}
	if rebooted || r.Orphans != nil {
		t.orphans.pruneReapOrders(&n)
	}
}

// setFacts replaces the facts of a node, and adds events about problems that have begun or ended.
func (t nodeRules) setFacts(n *model.Node, facts *model.NodeFacts) {
	t.addDiskEvent(n, facts.DiskProblem)
	knownFaster := n.Facts.FasterInterface.Name
	n.Name, n.Facts = t.chooseName(n, facts.Name), *facts
	n.Facts.Name = n.Name
	if faster := facts.FasterInterface.Name; faster != "" && faster != knownFaster {
		t.addEventOf("node.faster_interface", n, "", n.Facts.GangNetworkProblem())
	}
}

// setBasicFacts names a node that has no name yet. It also changes the facts in the offers of a worker, from which
// Node.Facts is derived.
func (t nodeRules) setBasicFacts(n *model.Node, v *model.BasicFacts) {
	if n.Name == "" {
		n.Name = t.chooseName(n, v.Name)
	}
	n.Facts.Version, n.Facts.ClusterVersion = v.Version, v.ClusterVersion
	if n.Offers != nil && n.Offers.Facts != nil {
		offers, facts := *n.Offers, *n.Offers.Facts
		facts.Version, facts.ClusterVersion = v.Version, v.ClusterVersion
		offers.Facts, n.Offers = &facts, &offers
	}
}

// addDiskEvent reports that the disk of a node is nearly full, or has space again. n has the facts before the report.
func (t nodeRules) addDiskEvent(n *model.Node, problem string) {
	switch wasLow := n.Facts.DiskProblem != ""; {
	case !wasLow && problem != "":
		t.addEventOf("node.disk_low", n, "", problem)
	case wasLow && problem == "":
		t.addEventOf("node.disk_freed", n, "", "the disk of node "+n.Name+" has free space again")
	}
}

// applyReport applies the phase of a run that its node has reported. late means that a newer report was applied before.
func (t runRules) applyReport(node string, r *model.RunReport, late bool) {
	run := runs.Get(t, "id", r.Run)
	if run == nil || run.Node != node || run.Kind == model.KindExternal || run.Epoch != r.Epoch || !r.Phase.IsReportedByAgent() || run.Phase.IsTerminal() {
		return
	}
	lived, unused := billing.Meters.Get(t, run.ID).ClampTimes(r.LivedMS, r.Unused, t.at)
	t.books().Charge(run.ID, lived, unused)
	n := *run
	switch {
	case run.Phase == r.Phase && late && awaitsGang(run): // an outdated reason would make the gang wait for a ready member
	case run.Phase == r.Phase:
		if inst := instanceOfLatest(t, run); !late && inst != nil && len(inst.Access) > 0 && !reflect.DeepEqual(inst.Access, r.Access) {
			t.publishAccess(&n, r) // the address of the host has changed
		}
		if run.Reason != r.Reason || run.Message != r.Message {
			n.Reason, n.Message = r.Reason, r.Message
			t.put(&n)
			t.addShortageEvent(run, &n)
		}
	case !run.Phase.CanBecome(r.Phase):
	case r.Phase.IsTerminal():
		n.ExitCode, n.OOM = r.ExitCode, r.OOM
		if r.HasNoVolume {
			t.volumes.discardUncreated(run.Volume)
		}
		t.noteFailedPaths(run, r)
		reason, message := t.findFailureCause(run, r)
		phase := r.Phase
		if phase == model.PhaseSucceeded && run.ServesLauncher() && run.StopReason == "" { // a success would let the launcher wait for ever
			phase, reason, message = model.PhaseFailed, model.ReasonEndedBeforeLauncher, "its container has ended before the command in member 0 of its gang"
		}
		t.endAt(&n, lived, phase, reason, message)
	default:
		t.publishAccess(&n, r)
		t.setPhase(&n, r.Phase, r.Reason, r.Message)
	}
}

// addShortageEvent reports that the container of a running run lacks a resource, or lacks none any more.
func (t runRules) addShortageEvent(before, after *model.Run) {
	switch {
	case after.Shortage() != "":
		t.addEventOf("run.shortage", after, after.Reason, after.Message)
	case before.Shortage() != "":
		t.addEventOf("run.shortage_ended", after, after.Reason, after.Message)
	}
}

// publishAccess stores on the instance how users reach its running container.
func (t runRules) publishAccess(run *model.Run, r *model.RunReport) {
	inst := instanceOfLatest(t, run)
	if inst == nil || r.Phase != model.PhaseRunning || len(r.Access) == 0 {
		return
	}
	n := *inst
	n.Access = r.Access
	instances.Put(t, &n)
}

// NodeOrders returns what a node has to do apart from its runs.
func (v View) NodeOrders(node string) model.NodeOrders {
	orders := model.NodeOrders{ClearedDevices: map[string]gpu.Epoch{}, TestOrders: map[string]gpu.TestOrder{}, SliceOrders: map[string]gpu.SliceOrder{}}
	orders.RepairOrders = map[string]gpu.RepairOrder{}
	for d := range v.NodeDevices(node) {
		if d.Cleared != (gpu.Epoch{}) {
			orders.ClearedDevices[d.UUID] = d.Cleared
		}
		if d.TestOrder != (gpu.TestOrder{}) {
			orders.TestOrders[d.UUID] = d.TestOrder
		}
		if d.RepairOrder.IsForNode() {
			orders.RepairOrders[d.UUID] = *d.RepairOrder
		}
		if d.SliceOrder.IsPending() {
			orders.SliceOrders[d.UUID] = *d.SliceOrder
		}
	}
	for x := range v.NodeVolumes(node) {
		if x.Purging && volumeUser(v, x) == nil {
			orders.PurgeVolumes = append(orders.PurgeVolumes, x.ID)
		} else if x.TrimIndex != 0 && volumeUser(v, x) == nil {
			orders.TrimVolumes = append(orders.TrimVolumes, model.TrimOrder{Volume: x.ID, Index: x.TrimIndex, DeletesData: x.Policy == "delete"})
		}
	}
	orders.DeleteLogs = logOrders(v, node)
	for r := range reapOrders.Scan(v, "id", node) {
		orders.KillOrphans = append(orders.KillOrphans, r.Container)
	}
	if n := v.Node(node); n != nil {
		if n.Role == model.NodeServer {
			for _, upload := range NeededUploads(v) {
				orders.Uploads = append(orders.Uploads, upload.ID)
			}
		}
		if n.HasWaitingHardware() {
			orders.AcceptCommand = "berth node accept " + n.Name
		}
		for _, image := range n.Images {
			if isObsolete(v, image) {
				orders.DeleteImages = append(orders.DeleteImages, image.Reference)
			}
		}
	}
	return orders
}

// DescribeNode returns a node as the API shows it, with the runs on the node, and with what
// will happen to them if the node is drained, unreachable or fenced.
func (v View) DescribeNode(n *model.Node) *model.Node {
	shown := *n
	shown.Waiting = n.WaitingHardware()
	for r := range v.NodeRuns(n.ID) {
		shown.Runs = append(shown.Runs, describeNodeRun(v, n, r))
	}
	used, f := UsedCapacity(v, n.ID), &n.Facts // more than the node has, if its capacity was lowered
	shown.Free = model.FreeCapacity{CPUMilli: max(0, f.CPUMilli-used.CPUMilli), MemoryMiB: max(0, f.MemoryMiB-used.MemoryMiB), StorageMiB: max(0, f.StorageMiB-used.StorageMiB)}
	if n.NoRuns {
		shown.Free = model.FreeCapacity{}
	}
	shown.Orphans = slices.Clone(n.Orphans)
	for i := range shown.Orphans {
		shown.Orphans[i].Reaping = reapOrders.Get(v, "id", n.ID, shown.Orphans[i].Container) != nil
	}
	if !n.Reachable { // the last report of the node is out of date
		shown.Reason = model.ReasonNodeUnreachable
		shown.Message = "the leader gets no heartbeat from it: the host is off, its network is broken, or berthd isn't running there"
	}
	shown.RunsMessage = strings.Trim(drainOutlook(v, n)+"; "+unreachableOutlook(&shown), "; ")
	return &shown
}

func describeNodeRun(v View, n *model.Node, r *model.Run) model.NodeRun {
	hasDisk := r.Volume != ""
	x := model.NodeRun{Run: r.ID, Instance: r.Instance, Workspace: r.Workspace, Phase: r.Phase, User: r.User, Kind: r.Kind, HasDisk: &hasDisk}
	inst := v.Instance(r.Instance)
	if inst != nil {
		x.Name = inst.Name
	}
	if inst != nil && n.Reachable && r.Phase.IsActive() {
		x.EndsAt, _ = inst.EarliestEnd(r)
		x.AfterStop = afterDrain(v, inst, r)
	}
	if m := v.Meter(r.ID); !n.Reachable && m != nil && m.DeadlineConfirmed && m.Lease.IsDeadline {
		x.EndsAt = m.Lease.PaidUntil
	}
	return x
}

// afterDrain returns what follows when a drain stops a run, as restarter.restartDrained decides.
func afterDrain(v View, inst *model.Instance, run *model.Run) model.AfterStop {
	switch {
	case inst.Desired != model.DesiredRunning || !inst.RestartPolicy.WithDefault(inst.Kind).ShouldRestart(model.PhaseLost):
		return model.AfterStopNone
	case run.Volume != "" && !FailsOver(v, run):
		return model.AfterStopWaits
	}
	return model.AfterStopMoves
}

// drainOutlook returns what a drain waits for; empty: the node isn't drained.
func drainOutlook(v View, n *model.Node) string {
	if !n.Draining {
		return ""
	}
	switch live, releasing := countNodeRuns(v, n.ID); {
	case live > 0 && n.DrainDeadline.IsZero():
		return "the reboot that repairs a GPU waits for the end of " + words.Count(live, "run")
	case live == 1 && !n.DrainDeadlinePassed:
		return fmt.Sprintf("1 run may go on until %s, then is stopped", n.DrainDeadline.Format(model.TimeLayout))
	case live > 1 && !n.DrainDeadlinePassed:
		return fmt.Sprintf("%d runs may go on until %s, then are stopped", live, n.DrainDeadline.Format(model.TimeLayout))
	case live > 0:
		return countedForm(live, "run is", "runs are") + " being stopped"
	case releasing > 0:
		return fmt.Sprintf("the GPUs of %s aren't released yet", words.Count(releasing, "run"))
	}
	return "nothing runs there any more"
}

// unreachableOutlook returns what will happen to the runs of an unreachable node; empty: the node
// is reachable.
func unreachableOutlook(n *model.Node) string {
	if !n.FencedAt.IsZero() {
		return fmt.Sprintf("fenced at %s: it takes new runs after its next boot, or after berth node uncordon %s", n.FencedAt.Format(model.TimeLayout), n.Name)
	}
	if n.Reachable {
		return ""
	}
	since := "no heartbeat since " + n.Since.Format(model.TimeLayout)
	var lasting, ending int
	var last model.NodeRun
	for _, r := range n.Runs {
		switch {
		case !r.Phase.IsActive():
		case r.EndsAt.IsZero():
			lasting++
		default:
			ending++
			if r.EndsAt.After(last.EndsAt) {
				last = r
			}
		}
	}
	var fate []string
	if ending > 0 {
		fate = append(fate, fmt.Sprintf("%s there with the lease, by %s", countedForm(ending, "run ends", "runs end"), last.EndsAt.Format(model.TimeLayout)))
	}
	if lasting > 0 {
		fate = append(fate, fmt.Sprintf("%s on until the node is reachable again, or is fenced because the host is off (berth node fence %s)", countedForm(lasting, "run goes", "runs go"), n.Name))
	}
	return since + ": " + cmp.Or(strings.Join(fate, ", "), "no run is there")
}

// countNodeRuns counts the active runs of a node, and the ended runs whose devices the node hasn't
// released.
func countNodeRuns(in memdb.Reader, node string) (live, releasing int) {
	for r := range runs.Scan(in, "node", node) {
		if r.Phase.IsActive() {
			live++
		} else {
			releasing++
		}
	}
	return live, releasing
}

// UnreachableMessage returns since when the node of an instance's run is unreachable, and what
// will happen to the run; empty: the node is reachable.
func (v View) UnreachableMessage(inst *model.Instance) (message string) {
	run := v.Run(inst.Run)
	if run == nil || !run.Phase.IsActive() {
		return ""
	}
	n := v.Node(run.Node)
	if n == nil || n.Reachable {
		return ""
	}
	fate := fmt.Sprintf("it goes on there; if the host is off, a cluster admin can fence the node (berth node fence %s), and the instance can start elsewhere", n.Name)
	if m := v.Meter(run.ID); m != nil && m.DeadlineConfirmed && m.Lease.IsDeadline {
		fate = fmt.Sprintf("it ends there with its lease, by %s", m.Lease.PaidUntil.Format(model.TimeLayout))
	}
	return fmt.Sprintf("its node %s is unreachable since %s: %s", n.Name, n.Since.Format(model.TimeLayout), fate)
}

// UpdateNode changes the settings of a node that decide which runs may start there. Active runs go on.
type UpdateNode struct {
	Node         string            `cbor:"1,keyasint"`
	SetLabels    map[string]string `cbor:"2,keyasint,omitempty"`
	RemoveLabels []string          `cbor:"3,keyasint,omitempty"` // keys
	NoRuns       *bool             `cbor:"4,keyasint,omitempty"` // nil: unchanged
}

func (c *UpdateNode) apply(t *entryTx) error {
	old, err := t.nodes.require(c.Node)
	if err != nil {
		return err
	}
	n := *old
	n.NoRuns = *cmp.Or(c.NoRuns, &old.NoRuns)
	if n.Labels, err = c.changeLabels(old.Labels); err != nil {
		return err
	}
	if n.NoRuns == old.NoRuns && maps.Equal(n.Labels, old.Labels) {
		return nil
	}
	t.nodes.put(&n)
	message := fmt.Sprintf("node %s was changed by %s: its labels are %s", n.Name, t.env.Principal, cmp.Or(label.Format(n.Labels), "none"))
	if n.NoRuns {
		message += ", and it takes no runs"
	} else if old.NoRuns {
		message += ", and it takes runs again"
	}
	t.addEventOf("node.updated", &n, "", message)
	t.result.Notice = describeExcluded(t, &n)
	return nil
}

// changeLabels returns the labels after the command; nil: none.
func (c *UpdateNode) changeLabels(old map[string]string) (map[string]string, error) {
	labels := map[string]string{}
	maps.Copy(labels, old)
	maps.Copy(labels, c.SetLabels)
	for _, key := range c.RemoveLabels {
		if err := label.ValidateKey(key); err != nil {
			return nil, model.InvalidField("remove_labels", "%v", err)
		}
		if _, isSet := c.SetLabels[key]; isSet {
			return nil, model.InvalidField("remove_labels", "%s can't be set and removed at once", key)
		}
		delete(labels, key)
	}
	if len(labels) == 0 {
		return nil, nil
	}
	return labels, model.ValidateNodeLabels("set_labels", labels)
}

// describeExcluded says which runs and volumes are on a node that their instances may not use any more; empty: none.
func describeExcluded(in memdb.Reader, n *model.Node) string {
	var parts, names []string
	if count := memdb.Count(runs.Scan(in, "node", n.ID), func(r *model.Run) bool { return r.Phase.IsActive() && !mayRunOn(in, r, n) }); count > 0 {
		parts = append(parts, fmt.Sprintf("%s on, but couldn't start there now (berth node drain %s stops all its runs)", countedForm(count, "run goes", "runs go"), n.Name))
	}
	for v := range volumes.Scan(in, "node", n.ID) {
		if inst := instances.Get(in, "id", v.Instance); inst != nil && !v.Detached && inst.Kind != model.KindJob && !NodeRuleOf(in, inst.Workspace, &inst.Resources).Allows(n) {
			names = append(names, inst.Name)
		}
	}
	if len(names) > 0 {
		parts = append(parts, fmt.Sprintf("%s can't start again with the volume there (%s); the data stays", words.Count(len(names), "instance"), shortList(names)))
	}
	if len(parts) == 0 {
		return ""
	}
	return "node " + n.Name + ": " + strings.Join(parts, "; ")
}
