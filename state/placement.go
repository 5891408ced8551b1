package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/model/label"
	"berth/state/billing"
	"berth/state/fit"
	"berth/state/memdb"
)

// Suggestion is the scheduler's decision for a run: a node with devices, or why there is none.
// Apply checks the suggestion again. If the run can't be placed so, it stays pending.
type Suggestion struct {
	Node       string                   `cbor:"1,keyasint,omitempty"`
	Devices    []model.DeviceAllocation `cbor:"2,keyasint,omitempty"`
	Reason     string                   `cbor:"3,keyasint,omitempty"` // only without a node
	Message    string                   `cbor:"4,keyasint,omitempty"`
	Impossible bool                     `cbor:"5,keyasint,omitempty"` // no node could ever run it: the run fails, unless it is a restart
	// Stamp is the time of the node's latest heartbeat on the node's boot clock. The first lease counts from this time.
	// Without a stamp the lease begins with its next renewal, and the run starts only then.
	Stamp         *model.BootTimestamp `cbor:"6,keyasint,omitempty"`
	PlaceReserved bool                 `cbor:"7,keyasint,omitempty"` // the run waits, and a place is reserved for it
	// Preempt has the runs to stop, so that the node and the devices become free. The run waits
	// until they have ended.
	Preempt []string `cbor:"8,keyasint,omitempty"`
	// Slice is a MIG slice to make on the node. The run waits until the slice exists.
	Slice *NewSlice `cbor:"9,keyasint,omitempty"`
	// IsBackfill says that the run gets a place that is reserved for another run, because the run has a max duration.
	IsBackfill bool `cbor:"210,keyasint,omitempty"`
	// Blockers has the ids of the active runs in the way of a run that waits. Their owners are told.
	Blockers []string `cbor:"150,keyasint,omitempty"`
	// Reclaims says that the run is within the guarantee of its workspace, and waits for lent GPUs. Preempt then has
	// runs on lent GPUs; the list is empty if the runs in the way are being stopped already.
	Reclaims bool `cbor:"160,keyasint,omitempty"`
}

// apply applies a suggestion to a pending run. If a suggestion says that no node could ever run
// it, a first run fails, but a restart waits: its instance ran here before, and after a boot a
// driver may load late.
func (t placer) apply(run *model.Run, s *Suggestion, q billing.Quote) {
	switch {
	case len(s.Preempt) > 0:
		t.preempt(run, s)
		t.runs.setWaitingReason(run, s.Reason, s.Message, s.PlaceReserved)
	case s.Slice != nil:
		reason, message := t.devices.orderSlice(run, s)
		t.runs.setWaitingReason(run, cmp.Or(reason, s.Reason), cmp.Or(message, s.Message), s.PlaceReserved && reason == "")
	case s.Node != "":
		if reason, message := t.place(run, s, q); reason != "" {
			t.runs.setWaiting(run, reason, message)
		}
	case s.Impossible && run.Restarts == 0 && run.Losses == 0:
		t.runs.end(run, model.PhaseFailed, s.Reason, s.Message)
	default:
		t.runs.setWaitingReason(run, s.Reason, s.Message, s.PlaceReserved)
	}
}

// PlaceRuns places a batch of pending runs. The admission rules are checked again for each.
type PlaceRuns struct {
	Placements []Placement `cbor:"1,keyasint"`
}

// Placement is the scheduler's suggestion for one pending run.
type Placement struct {
	Run        string     `cbor:"1,keyasint"`
	Suggestion Suggestion `cbor:"2,keyasint"`
	Revision   int        `cbor:"210,keyasint,omitempty"` // of the run, as the scheduler has read the run
}

// withoutOutdated drops the placements of runs whose settings have changed since the scheduler's
// decision. Otherwise a run could get a place for a short time, and keep the place for a long time.
func (t placer) withoutOutdated(placements []Placement) []Placement {
	return slices.DeleteFunc(slices.Clone(placements), func(p Placement) bool {
		run := runs.Get(t, "id", p.Run)
		return run != nil && run.Revision != p.Revision
	})
}

func (c *PlaceRuns) apply(t *entryTx) error {
	c = &PlaceRuns{Placements: t.placer.withoutOutdated(c.Placements)}
	for i := 0; i < len(c.Placements); i++ {
		if n := t.placer.leadingReclaimSize(c.Placements[i:]); n > 0 {
			t.placer.reclaim(c.Placements[i : i+n])
			i += n - 1
			continue
		}
		if n := t.placer.leadingGangSize(c.Placements[i:]); n > 0 {
			t.placer.placeGang(c.Placements[i : i+n])
			i += n - 1
			continue
		}
		p := &c.Placements[i]
		run := t.placer.pendingRun(p)
		if run == nil {
			continue
		}
		request := newAdmissionRequest(t, run, &p.Suggestion, t.at)
		if denial := t.admit(request); denial != nil {
			t.runs.setWaiting(run, string(denial.Code), denial.Message)
			t.placer.setBlockers(run.ID, nil)
			continue
		}
		t.placer.apply(run, &p.Suggestion, request.quote)
		t.placer.setBlockers(run.ID, p.Suggestion.Blockers)
	}
	return nil
}

// pendingRun returns the run of a placement. It returns nil if the run isn't pending any more,
// if the run waits for dependencies, or if its restart is delayed.
func (t placer) pendingRun(p *Placement) *model.Run {
	run := runs.Get(t, "id", p.Run)
	if run == nil || run.Phase != model.PhasePending || run.AwaitsDependencies || run.NotBefore.After(t.at) {
		return nil
	}
	return run
}

// place assigns an admitted run to a node and devices, or returns why the run can't be placed there. All runs with a
// container are placed by this function. The same entry fixes the price of the run and reserves the money for its first
// lease.
func (t placer) place(run *model.Run, s *Suggestion, q billing.Quote) (reason, message string) {
	node := nodes.Get(t, "id", s.Node)
	if node == nil {
		return "node_unknown", "the node chosen for it is not in the cluster"
	}
	volume, reason, message := t.volumes.plan(node, run)
	if reason != "" {
		return reason, message
	}
	if reason, message = t.checkNode(node, run, volume); reason != "" {
		return reason, message
	}
	if reason, message = t.calendar.check(run, node, s.Devices); reason != "" {
		return reason, message
	}
	epoch := cmp.Or(run.Epoch, t.epoch()) // an adopted run keeps the epoch of its container
	if reason, message = t.devices.reserve(run, node, s.Devices, epoch); reason != "" {
		return reason, message
	}
	t.assign(run, node, s, q, epoch, volume)
	return "", ""
}

// assign adds a run to the monthly count, grants its first lease and marks the run as assigned. The devices are already
// reserved.
func (t placer) assign(run *model.Run, node *model.Node, s *Suggestion, q billing.Quote, epoch gpu.Epoch, volume *model.Volume) {
	n := *run
	n.Node, n.Devices, n.Epoch = node.ID, s.Devices, epoch
	n.Unreleased, n.IsBackfill, n.IsPlacedByPriority = len(s.Devices) > 0, s.IsBackfill, n.Priority > 0
	n.Rate, n.ExpiresAt, n.PlaceReserved, n.Blockers = q.Rate, time.Time{}, false, nil
	n.RequiresLogin = t.cluster().RequiresLogin
	t.countRun(&n)
	t.books().Start(billing.NewMeter(&n, instances.Get(t, "id", n.Instance), q), s.Stamp, node.Stamp.BootID)
	if volume != nil {
		t.volumes.attach(volume, &n)
	}
	message := "placed on " + node.Name
	if len(n.Devices) > 0 {
		message += " with " + words.Count(len(n.Devices), "GPU")
	}
	t.runs.setPhase(&n, model.PhaseAssigned, "assigned", message)
}

const reasonShare = "waiting_for_share"

// checkNode returns why a run doesn't fit on a node, GPUs aside; empty: it fits. volume
// is the volume that the run would have there.
func (t placer) checkNode(node *model.Node, run *model.Run, volume *model.Volume) (reason, message string) {
	f, used, r := &node.Facts, UsedCapacity(t, node.ID), &run.Resources
	adds := fit.Capacity{CPUMilli: r.CPUMilli, MemoryMiB: r.MemoryMiB, StorageMiB: addedStorage(t, run, volume)}
	n := fit.Node{
		Status: fit.NodeStatus(node), SharesGPUs: f.Sharing != "", Runs: CountNodeRuns(t, node.ID),
		Free: fit.Capacity{CPUMilli: f.CPUMilli, MemoryMiB: f.MemoryMiB, StorageMiB: f.StorageMiB}.Minus(used),
	}
	problems := n.Check(&fit.Run{Adds: adds, GPUMilli: r.MilliPerGPU()})
	shareProblem, share := fit.SharesOf(workspaces.Get(t, "id", run.Workspace), run.Spec.Shares).Check(node.Shares)
	switch problems |= shareProblem; {
	case !mayRunOn(t, run, node):
		return "waiting_for_node", "node " + node.Name + " " + NodeRuleOf(t, run.Workspace, r).Describe(fit.SettingsOf(node))
	case problems&fit.NodeUnreachable != 0:
		return model.ReasonNodeUnreachable, "node " + node.Name + " is not reachable"
	case problems&fit.NodeNotReady != 0:
		return "node_not_ready", fmt.Sprintf("node %s is not ready: %s", node.Name, node.Message)
	case problems&fit.NodeFenced != 0:
		return model.ReasonNodeFenced, "node " + node.Name + " is fenced: it takes new runs after its next boot"
	case problems&(fit.NodeCordoned|fit.NodeDraining) != 0:
		return "node_cordoned", "node " + node.Name + " takes no new runs"
	case problems&fit.ShareMissing != 0:
		return reasonShare, fmt.Sprintf("node %s has no share %s for this workspace: berth share ls shows the shares", node.Name, share.Name)
	case problems&fit.ShareUnavailable != 0:
		return reasonShare, fmt.Sprintf("share %s of node %s is unavailable: %s", share.Name, node.Name, share.Problem)
	case problems&fit.SharingOff != 0:
		return "gpu_sharing_off", "node " + node.Name + " shares no GPUs: ask for whole ones, or set [gpu] sharing there"
	case problems&fit.NodeFull != 0:
		return "waiting_for_node", fmt.Sprintf("node %s has %d runs, and takes no more", node.Name, fit.MaxRuns)
	case problems&fit.CPU != 0:
		return "waiting_for_cpu", fmt.Sprintf("%s has %s, and its runs would use %s", node.Name, words.Cores(f.CPUMilli), words.Cores(used.CPUMilli+adds.CPUMilli))
	case problems&fit.Memory != 0:
		has, sum := words.Sizes(f.MemoryMiB, used.MemoryMiB+adds.MemoryMiB)
		return "waiting_for_memory", fmt.Sprintf("%s has %s of memory, and its runs would use %s", node.Name, has, sum)
	case problems&fit.Storage != 0:
		has, sum := words.Sizes(f.StorageMiB, used.StorageMiB+adds.StorageMiB)
		return "waiting_for_storage", fmt.Sprintf("%s has %s of storage, and its volumes and runs would use %s", node.Name, has, sum)
	}
	return "", ""
}

// addedStorage returns by how many MiB a run raises the storage promised on its node.
// An existing volume already counts with the space that it occupies.
func addedStorage(in memdb.Reader, run *model.Run, volume *model.Volume) (mib int64) {
	if old := instanceVolume(in, run); volume != nil && old != nil && old.ID == volume.ID {
		return volume.SizeMiB - old.PromisedMiB()
	}
	return run.Resources.StorageMiB
}

// CountNodeRuns returns the number of active runs on a node.
func CountNodeRuns(in memdb.Reader, node string) int {
	return memdb.Count(runs.Scan(in, "node", node), func(r *model.Run) bool { return r.Phase.IsActive() })
}

// UsedCapacity returns what the active runs and the volumes of a node use. A run without
// a volume uses the storage that it asked for. Detached volumes count, lost volumes don't.
func UsedCapacity(in memdb.Reader, node string) (used fit.Capacity) {
	for v := range volumes.Scan(in, "node", node) {
		if !v.IsLost() {
			used.StorageMiB += v.PromisedMiB()
		}
	}
	for r := range runs.Scan(in, "node", node) {
		if !r.Phase.IsActive() {
			continue
		}
		used.CPUMilli += r.Resources.CPUMilli
		used.MemoryMiB += r.Resources.MemoryMiB
		if r.Volume == "" {
			used.StorageMiB += r.Resources.StorageMiB
		}
	}
	return used
}

// preempt stops the runs that a suggestion names, if they are on the suggested node and the new run may preempt them.
// The desired state of their instances stays "running", so instances.afterRunEnded puts them back into the queue.
func (t placer) preempt(run *model.Run, s *Suggestion) {
	if node := nodes.Get(t, "id", s.Node); node == nil || !mayRunOn(t, run, node) {
		return
	}
	for _, id := range s.Preempt {
		if r := runs.Get(t, "id", id); r != nil && r.Node == s.Node && r.IsPreemptibleBy(run.Workspace, run.Priority) {
			t.runs.stop(r, model.ReasonPreempted, "it is stopped for a run with a higher priority, and goes back to the queue")
		}
	}
}

// MaxBlockers is the largest number of runs whose owners are told of one waiting run.
const MaxBlockers = 64

// The owner of a run in the way gets the next message after noticeInterval if another run of the same user waits, and
// after minNoticeInterval if a run of another user waits. The first request to make room (model.WaitAsk) comes at once.
// A request is repeated each time the wait has doubled, with a pause between minNoticeInterval and noticeInterval.
const (
	noticeInterval    = 24 * time.Hour
	minNoticeInterval = time.Hour
)

// setBlockers stores which runs are in the way of a pending run, and tells their owners.
func (t placer) setBlockers(id string, blockers []string) {
	waiting := runs.Get(t, "id", id)
	if waiting.Phase != model.PhasePending {
		return
	}
	if blockers = blockers[:min(len(blockers), MaxBlockers)]; !slices.Equal(waiting.Blockers, blockers) {
		n := *waiting
		n.Blockers = blockers
		t.runs.put(&n)
	}
	for _, id := range blockers {
		blocker := runs.Get(t, "id", id)
		notice := nextNotice(t, blocker, waiting, t.at)
		if notice == nil {
			continue
		}
		n := *blocker
		n.Notice = notice
		t.runs.put(&n)
		if old := blocker.Notice; old == nil || old.User != notice.User || old.IsRequest != notice.IsRequest || !old.At.Equal(notice.At) {
			message := InTheWayMessage(t, &n, func(workspace string) bool { return workspace == n.Workspace })
			t.addEvent(model.Event{Type: "instance.in_the_way", Object: n.Instance, Workspace: n.Workspace, Instance: n.Instance, Run: n.ID, Node: n.Node,
				Reason: string(WaitPolicyOf(t, waiting)), Message: message})
		}
	}
}

// WaitPolicyOf returns the wait policy of a run's instance.
func WaitPolicyOf(in memdb.Reader, run *model.Run) model.WaitPolicy {
	if inst := instances.Get(in, "id", run.Instance); inst != nil {
		return inst.OnWait
	}
	return model.WaitTell
}

// nextNotice returns the notice that a run in the way of a waiting run gets now; nil: nothing changes. blocker may be nil.
func nextNotice(in memdb.Reader, blocker, waiting *model.Run, now time.Time) *model.Notice {
	if blocker == nil || !blocker.Phase.IsActive() {
		return nil
	}
	old, asks := blocker.Notice, WaitPolicyOf(in, waiting) == model.WaitAsk
	next := &model.Notice{Run: waiting.ID, User: waiting.User, At: now, IsRequest: asks}
	if old == nil || asks && !old.IsRequest {
		return next
	}
	if other := waitingBehind(in, blocker); other != nil && other.ID != waiting.ID && (!asks || WaitPolicyOf(in, other) == model.WaitAsk) {
		return nil
	}
	isSameRun, elapsed := old.Run == waiting.ID, now.Sub(old.At)
	switch {
	case old.User != waiting.User && elapsed >= minNoticeInterval,
		!isSameRun && elapsed >= noticeInterval,
		asks && elapsed >= min(max(old.At.Sub(waiting.Since), minNoticeInterval), noticeInterval):
		return next
	case isSameRun:
		return nil
	}
	// Another run waits now, but the next message isn't due yet.
	return &model.Notice{Run: waiting.ID, User: old.User, At: old.At, IsRequest: old.IsRequest}
}

// HasDueNotices reports whether the owner of a run in the way of a waiting run must be told something now.
func HasDueNotices(in memdb.Reader, waiting *model.Run, now time.Time) bool {
	return slices.ContainsFunc(waiting.Blockers, func(id string) bool { return nextNotice(in, runs.Get(in, "id", id), waiting, now) != nil })
}

// waitingBehind returns the waiting run that the latest notice of a blocker names; nil: the blocker isn't in its way now.
func waitingBehind(in memdb.Reader, blocker *model.Run) *model.Run {
	if blocker.Notice == nil || !blocker.Phase.IsActive() {
		return nil
	}
	waiting := runs.Get(in, "id", blocker.Notice.Run)
	if waiting == nil || waiting.Phase != model.PhasePending || !slices.Contains(waiting.Blockers, blocker.ID) {
		return nil
	}
	return waiting
}

// InTheWayMessage names the run that waits for a blocker; empty: no run waits. canSee reports whether the reader may see
// the names in a workspace.
func InTheWayMessage(in memdb.Reader, blocker *model.Run, canSee func(workspace string) bool) string {
	waiting := waitingBehind(in, blocker)
	if waiting == nil {
		return ""
	}
	who, name, needs := "a run of another workspace", instanceName(in, blocker), &waiting.Resources
	if canSee(waiting.Workspace) {
		who = fmt.Sprintf("%s (%s)", instanceName(in, waiting), waiting.User)
	}
	what := words.Count(needs.GPUCount, "GPU")
	switch {
	case waiting.Reason == "waiting_for_cpu":
		what = words.Count(int((needs.CPUMilli+999)/1000), "core")
	case waiting.Reason == "waiting_for_memory":
		what = words.Size(needs.MemoryMiB) + " of memory"
	case waiting.Reason == "waiting_for_storage":
		what = words.Size(needs.StorageMiB) + " of storage"
	case needs.IsShared():
		what = "a share of a GPU"
	}
	if waiting.Size > 0 {
		what += fmt.Sprintf(" for each of %d members", waiting.Size)
	}
	text := fmt.Sprintf("%s is in the way of %s, which has waited for %s since %s", name, who, what, waiting.Since.UTC().Format("2006-01-02 15:04 UTC"))
	if WaitPolicyOf(in, waiting) == model.WaitAsk {
		text += fmt.Sprintf(", and its owner asks %s to make room: berth stop %s", blocker.User, name)
	}
	return text
}

// notePostponedEnd marks the active run of an instance whose deletion is postponed or cancelled. old may be nil.
func (t runRules) notePostponedEnd(old, next *model.Instance, run *model.Run) {
	if old == nil || old.ToBeDeletedAt.Equal(next.ToBeDeletedAt) || !run.Phase.IsActive() {
		return
	}
	n := *run // also for an earlier end, so that the scheduler wakes up
	n.IsEndPostponed = n.IsEndPostponed || !old.ToBeDeletedAt.IsZero() && (next.ToBeDeletedAt.IsZero() || next.ToBeDeletedAt.After(old.ToBeDeletedAt))
	n.ModifyIndex = t.index
	runs.Put(t, &n)
}

// NewSlice is a MIG slice that the scheduler wants on a GPU.
type NewSlice struct {
	GPU     string `cbor:"1,keyasint"` // UUID
	Profile string `cbor:"2,keyasint"`
	Start   int    `cbor:"3,keyasint"` // first memory slice
}

// device returns the device that the slice will be; nil: the GPU doesn't exist or doesn't offer the profile.
func (s *NewSlice) device(in memdb.Reader) *gpu.Device {
	parent := devices.Get(in, "id", s.GPU)
	if parent == nil {
		return nil
	}
	layout := gpu.NewMIGLayout(parent.MIGProfiles)
	profile := layout.Profile(s.Profile)
	if profile == nil {
		return nil
	}
	return &gpu.Device{Info: parent.NewSlice(profile), Node: parent.Node}
}

const reasonSlice = "waiting_for_slice"

// orderSlice orders the slice of a suggestion from the node, or returns why the node can't make it. Unused slices in
// the way are removed.
func (t deviceRules) orderSlice(run *model.Run, s *Suggestion) (reason, message string) {
	d, want := devices.Get(t, "id", s.Slice.GPU), s.Slice
	node := nodes.Get(t, "id", s.Node)
	if d == nil || node == nil || d.Node != s.Node {
		return "device_unknown", fmt.Sprintf("node %s has no GPU %s", nodeName(t, s.Node), want.GPU)
	}
	if fit.NodeStatus(node) != 0 || !mayRunOn(t, run, node) {
		return reasonSlice, "node " + node.Name + " takes no new runs"
	}
	var existing []fit.Slice
	for child := range devices.Scan(t, "parent", d.UUID) {
		existing = append(existing, fit.Slice{Info: &child.Info, IsUnused: fit.DeviceStatus(child) == 0 && len(child.Holders) == 0})
	}
	layout, ok := fit.NewMIGLayout(d, fit.DeviceStatus(d), existing)
	if !ok {
		return reasonSlice, "no slice can be made now on " + t.name(d)
	}
	remove, ok := layout.PlanRemoval(want.Profile, want.Start)
	if !ok {
		return reasonSlice, fmt.Sprintf("%s has no room for a %s slice", t.name(d), want.Profile)
	}
	n := *d
	n.SliceOrder = &gpu.SliceOrder{Profile: want.Profile, Start: want.Start, Remove: remove, Ordered: t.at, Epoch: t.epoch()}
	t.put(&n)
	e := model.Event{Type: "device.slicing", Object: d.UUID, Node: d.Node, Message: fmt.Sprintf("%s gets a %s slice", t.name(d), want.Profile)}
	if len(remove) > 0 {
		e.Message += "; these unused slices are removed: " + shortList(remove)
	}
	t.addEvent(e)
	return "", ""
}

// applySliceable stores which slices the node makes on a GPU, and the outcome of the pending order for a slice
// (SliceOrder). A node that makes no slices any more has dropped the order.
func (t deviceRules) applySliceable(d *gpu.Device, sliceable []gpu.SliceableGPU) {
	order := d.SliceOrder
	d.MIGProfiles, d.SliceOrder = nil, nil
	for i := range sliceable {
		s := &sliceable[i]
		if s.UUID != d.UUID {
			continue
		}
		d.MIGProfiles, d.SliceOrder = s.Profiles, order
		if !order.IsPending() || s.Order != order.Epoch {
			return
		}
		if d.SliceOrder = nil; s.Error == "" {
			return
		}
		failed := *order
		failed.Failed, failed.Message, failed.Remove = t.at, s.Error, nil
		d.SliceOrder = &failed
		t.addEventOf("device.slice_failed", d, "driver_refused",
			fmt.Sprintf("%s got no %s slice: %s", t.name(d), order.Profile, s.Error))
	}
}

// NodeRuleOf returns which nodes a run of a workspace may use. An unknown workspace has no pools.
func NodeRuleOf(in memdb.Reader, workspace string, r *model.Resources) fit.NodeRule {
	var pools []string
	if w := workspaces.Get(in, "id", workspace); w != nil {
		pools = w.Pools
	}
	return fit.NewNodeRule(r.NodeSelector, pools, closedPools(in))
}

func mayRunOn(in memdb.Reader, run *model.Run, node *model.Node) bool {
	return NodeRuleOf(in, run.Workspace, &run.Resources).Allows(node)
}

// closedPools returns the sorted pools that workspaces name. Of the workspaces with equal pools, closedPools reads only one.
func closedPools(in memdb.Reader) (pools []string) {
	for w := memdb.First(workspaces.Scan(in, "pools")); w != nil; w = memdb.First(workspaces.ScanFrom(in, "pools", strings.Join(w.Pools, ",")+" ")) {
		pools = append(pools, w.Pools...)
	}
	slices.Sort(pools)
	return slices.DeleteFunc(slices.Compact(pools), func(pool string) bool { return pool == label.Open })
}

// changePools gives a workspace other pools. An unchanged value needs no permission, so a client can send the answer of a
// GET back.
func (t workspaceRules) changePools(w *model.Workspace, wanted *[]string) error {
	if wanted == nil {
		return nil
	}
	pools := slices.Compact(slices.Sorted(slices.Values(*wanted)))
	if slices.Equal(pools, []string{label.Open}) {
		pools = nil
	}
	if !slices.Equal(pools, w.Pools) && !t.env.isClusterAdmin() {
		return t.deniedError("only a cluster admin may change the pools of a workspace")
	}
	w.Pools = pools
	return nil
}

// describePoolChange names the effects of new pools of a workspace that an operator may not expect; empty: none.
func describePoolChange(in memdb.Reader, old, w *model.Workspace) string {
	var all []fit.NodeSettings
	for n := range nodes.Scan(in, "id") {
		all = append(all, fit.SettingsOf(n))
	}
	var parts []string
	for _, pool := range w.Pools {
		switch {
		case pool == label.Open || slices.Contains(old.Pools, pool):
		case !slices.ContainsFunc(all, func(n fit.NodeSettings) bool { return n.Labels[label.Pool] == pool }):
			parts = append(parts, fmt.Sprintf("no node is in the pool %s yet (%s)", pool, fit.DescribePools(all)))
		default:
			parts = append(parts, fmt.Sprintf("workspaces that don't name the pool %s start no runs there", pool))
		}
	}
	for _, pool := range openedPools(in, old) {
		parts = append(parts, describeOpenedPool(pool))
	}
	if err := checkGuaranteeInPools(in, w); err != nil {
		parts = append(parts, "the pools have too few GPUs for the guarantee of the workspace")
	}
	return strings.Join(parts, "; ")
}

// openedPools returns the pools that are open after the change of a workspace. old is the row before the change.
func openedPools(in memdb.Reader, old *model.Workspace) []string {
	closed := closedPools(in)
	return slices.DeleteFunc(slices.Clone(old.Pools), func(pool string) bool { return pool == label.Open || slices.Contains(closed, pool) })
}

func describeOpenedPool(pool string) string {
	return fmt.Sprintf("no workspace names the pool %s any more, so the pool is open", pool)
}

// releasePools is called after a workspace was archived. Only a cluster admin may open a pool to all workspaces this way.
func (t workspaceRules) releasePools(old *model.Workspace) error {
	var parts []string
	for _, pool := range openedPools(t, old) {
		if !t.env.isClusterAdmin() {
			return t.deniedError(fmt.Sprintf("only a cluster admin may archive or delete workspace %s, because all workspaces could then use its pool %s", old.Slug, pool))
		}
		parts = append(parts, describeOpenedPool(pool))
	}
	t.result.Notice = strings.Join(parts, "; ")
	return nil
}

// checkGuaranteeInPools refuses the guarantee of a workspace if the nodes that the workspace may use have too few GPUs. The
// guarantees of the workspaces that can use no other nodes count too. w may differ from the row of the workspace.
func checkGuaranteeInPools(in memdb.Reader, w *model.Workspace) error {
	closed, others := closedPools(in), int64(0)
	own := fit.NewNodeRule("", w.Pools, closed)
	for other := range workspaces.Scan(in, "guaranteed") {
		rule := fit.NewNodeRule("", other.Pools, closed)
		if other.ID != w.ID && countGPUs(in, func(n *model.Node) bool { return rule.Allows(n) && !own.Allows(n) }) == 0 {
			others += other.GuaranteedMilli() / gpu.MilliPerDevice
		}
	}
	if n, total := w.GuaranteedMilli()/gpu.MilliPerDevice, countGPUs(in, own.Allows); n > 0 && others+n > total {
		return model.InvalidField("guaranteed_gpus", "%d is too many: the nodes that the workspace may use have %s, and the guarantees of other workspaces take %d there: choose at most %d, or add a pool",
			n, words.Count(int(total), "GPU"), others, max(0, total-others))
	}
	return nil
}

// countGPUs counts the whole GPUs of some nodes.
func countGPUs(in memdb.Reader, isCounted func(*model.Node) bool) (n int64) {
	for node := range memdb.Filter(nodes.Scan(in, "id"), isCounted) {
		n += int64(memdb.Count(devices.Scan(in, "node", node.ID), IsWholeGPU))
	}
	return n
}
