package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"berth/gpu"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/state/billing"
	"berth/state/fit"
	"berth/state/memdb"
)

// The scheduler runs on the leader and only suggests what to do with each pending run. This file applies those
// suggestions. The state may have changed since the scheduler read it, so everything is checked again here. To "place"
// a run is to assign it to a node and devices. A "gang" is a job whose runs, called ranks, must be placed together.

// PlaceRuns applies the scheduler's suggestions for a batch of pending runs. It checks admission (limits, budgets and
// so on) again for each run.
type PlaceRuns struct {
	Placements []Placement `cbor:"1,keyasint"`
}

// Placement is the scheduler's suggestion for one pending run.
type Placement struct {
	Run        string     `cbor:"1,keyasint"`
	Suggestion Suggestion `cbor:"2,keyasint"`
	// Revision is the revision of the run that the scheduler based its suggestion on.
	Revision int `cbor:"210,keyasint,omitempty"`
}

// SuggestionKind is what the scheduler has decided for a pending run.
type SuggestionKind uint8

const (
	// SuggestPlace starts the run on Node with Devices.
	SuggestPlace SuggestionKind = 0
	// SuggestWait leaves the run in the queue, with Reason and Message.
	SuggestWait SuggestionKind = 1
	// SuggestFail means that no node could ever take the run. The run fails with Reason and Message, unless it's an
	// automatic restart.
	SuggestFail SuggestionKind = 2
	// SuggestPreempt preempts Victims for PreemptReason. The run waits for Node and Devices, with Message.
	SuggestPreempt SuggestionKind = 3
	// SuggestOverdue marks a run that has waited a long time as overdue, which moves it to the front of the queue.
	SuggestOverdue SuggestionKind = 5
)

// Suggestion is the scheduler's decision for a run. PlaceRuns checks it again, and leaves the run pending if it's no
// longer valid.
type Suggestion struct {
	Kind    SuggestionKind           `cbor:"900,keyasint,omitempty"`
	Node    string                   `cbor:"1,keyasint,omitempty"`
	Devices []model.DeviceAllocation `cbor:"2,keyasint,omitempty"`
	Reason  string                   `cbor:"3,keyasint,omitempty"`
	Message string                   `cbor:"4,keyasint,omitempty"`
	// Stamp is the time of the node's latest heartbeat, on the node's boot clock. A lease is how long a run may
	// continue without contact with the cluster, and the run's first lease is measured from Stamp. If Stamp is nil, the
	// run doesn't start until its lease is next renewed.
	Stamp *model.BootTimestamp `cbor:"6,keyasint,omitempty"`
	// PlaceReserved is true if the run must wait, but resources are being kept free for it.
	PlaceReserved bool `cbor:"7,keyasint,omitempty"`
	// Victims lists the IDs of the runs to preempt. It is empty if the runs in the way are already stopping.
	Victims       []string            `cbor:"8,keyasint,omitempty"`
	PreemptReason model.PreemptReason `cbor:"901,keyasint,omitempty"`
	// IsBackfill is true if the run's max duration lets it use resources that are reserved for another run.
	IsBackfill bool `cbor:"210,keyasint,omitempty"`
	// Blockers lists the IDs of the active runs that a waiting run is blocked by. Their owners are notified.
	Blockers []string `cbor:"150,keyasint,omitempty"`
	// RecordsPriced makes the run's meter record which of its resources have a price. The leader always sets it.
	RecordsPriced bool `cbor:"1140,keyasint,omitempty" since:"2,optional"`
}

func (c *PlaceRuns) apply(t *entryTx) error {
	rest := t.placer.withoutOutdated(c.Placements)
	for len(rest) > 0 {
		count := t.placer.applyNext(rest)
		rest = rest[count:]
	}

	// If a newly placed run will be in the way of an upcoming reservation, warn it right away of when it must stop.
	t.calendar.updateRuns()
	return nil
}

// applyNext applies the first placement, together with any that follow it for the same gang. It returns how many
// placements it consumed.
func (t placer) applyNext(placements []Placement) (count int) {
	if run := t.pendingRun(&placements[0]); run != nil && placements[0].Suggestion.Kind == SuggestOverdue {
		t.markOverdue(run)
		return 1
	}
	if size := t.leadingPreemptionSize(placements); size > 0 {
		t.preempt(placements[:size])
		return size
	}
	if size := t.leadingGangSize(placements); size > 0 {
		t.placeGang(placements[:size])
		return size
	}

	if run := t.pendingRun(&placements[0]); run != nil {
		t.admitAndApply(run, &placements[0].Suggestion)
	}
	return 1
}

// admitAndApply applies a suggestion if the run passes admission. Otherwise the run waits, with the denial as its
// reason.
func (t placer) admitAndApply(run *model.Run, s *Suggestion) {
	request := newAdmissionRequest(t, run, s, t.at)
	denial := t.admit(request)

	// A denial normally becomes the run's waiting reason. The exception is a concurrency limit on a run that is already
	// waiting because it keeps crashing: a run that waits for a limit may preempt others, and a crashing run must not.
	crashLooping := s.Kind == SuggestWait && s.Reason == model.ReasonCrashLoop
	keepsCrashLoopReason := crashLooping && denial != nil && denial.Code == model.CodeConcurrency
	if denial != nil && !keepsCrashLoopReason {
		const placeReserved = false
		t.runs.setWaitingReason(run, string(denial.Code), denial.Text, placeReserved)
		t.setBlockers(run.ID, nil)
		return
	}

	t.apply(run, s, request.quote)
	t.setBlockers(run.ID, s.Blockers)
}

// withoutOutdated drops the placements of runs whose settings have changed since the scheduler's decision. Otherwise a
// run could get a place because of its short max duration, and then start with a longer one.
func (t placer) withoutOutdated(placements []Placement) []Placement {
	return slices.DeleteFunc(slices.Clone(placements), func(p Placement) bool {
		run := runs.Get(t, "id", p.Run)
		return run != nil && run.Revision != p.Revision
	})
}

// pendingRun returns the run that a placement is for. It returns nil if the run is no longer pending, is waiting for
// dependencies, or is in restart backoff.
func (t placer) pendingRun(p *Placement) *model.Run {
	run := runs.Get(t, "id", p.Run)
	if run == nil || run.Phase != model.PhasePending || run.AwaitsDependencies || run.NotBefore.After(t.at) {
		return nil
	}
	return run
}

// apply carries out a suggestion for an admitted run.
func (t placer) apply(run *model.Run, s *Suggestion, q billing.Quote) {
	switch {
	case s.Kind == SuggestPlace:
		reason, message := t.place(run, s, q)
		if reason != "" {
			t.runs.setWaiting(run, reason, message)
		}
	case s.FailsRun(run):
		t.runs.end(run, model.PhaseFailed, s.Reason, s.Message)
	default:
		t.runs.setWaitingReason(run, s.Reason, message.Plain(s.Message), s.PlaceReserved)
	}
}

// FailsRun reports whether the suggestion fails the run because no node could ever run it. An automatic restart waits
// instead, because its instance has run here before, and a driver may simply be slow to load after a reboot.
func (s *Suggestion) FailsRun(run *model.Run) bool {
	automaticRestart := run.Restarts != 0 || run.Losses != 0 || run.Timeouts != 0
	return s.Kind == SuggestFail && !automaticRestart
}

// place assigns an admitted run to a node and devices, or returns why it can't be placed there. Every run with a
// container is placed through this function. It also locks in the run's price, q, and reserves the money for the run's
// first lease, which is paid for in advance.
func (t placer) place(run *model.Run, s *Suggestion, q billing.Quote) (reason, message string) {
	node := nodes.Get(t, "id", s.Node)
	if node == nil {
		return "node_unknown", "the selected node is no longer in the cluster"
	}

	run = withGrantOn(t, node.ID, run) // fill in the CPUs and memory that the run gets on this node
	volume, reason, message := t.volumes.plan(node, run)
	if reason != "" {
		return reason, message
	}
	reason, message = t.checkNode(node, run, volume)
	if reason != "" {
		return reason, message
	}
	reason, message = t.calendar.check(run, node, s.Devices)
	if reason != "" {
		return reason, message
	}

	// The epoch identifies this placement by its position in the Raft log. A run that adopts an existing container
	// (see AdoptOrphan) keeps that container's epoch.
	epoch := cmp.Or(run.Epoch, t.epoch())
	reason, message = t.devices.reserve(run, node, s.Devices, epoch)
	if reason != "" {
		return reason, message
	}

	t.assign(run, node, s, q, epoch, volume)
	return "", ""
}

// assign marks a run as assigned to a node. The caller must already have reserved its devices. volume is nil if the run
// has none.
func (t placer) assign(
	run *model.Run, node *model.Node, s *Suggestion, q billing.Quote, epoch gpu.Epoch, volume *model.Volume,
) {
	placed := *run
	placed.Node = node.ID
	placed.Devices = s.Devices
	placed.Epoch = epoch
	placed.Unreleased = len(s.Devices) > 0 // until the node confirms that the run no longer uses its devices
	placed.IsBackfill = s.IsBackfill
	placed.IsPlacedByPriority = placed.Priority > 0
	placed.Rate = q.Rate
	placed.ExpiresAt = time.Time{} // cancel the start timeout
	placed.PlaceReserved = false
	placed.Blockers = nil
	placed.RequiresLogin = t.cluster().RequiresLogin
	placed.SharedSecrets = sharedSecretsOf(t, run)

	// Count the run toward the monthly limit, grant its first lease, and attach its volume.
	t.countMonthlyRun(&placed)
	meter := billing.NewMeter(&placed, instances.Get(t, "id", placed.Instance), q)
	if s.RecordsPriced && q.Rate > 0 {
		meter.Priced = resourcesOf(resourcePricesOf(t.view(), &placed))
	}
	t.books().Start(meter, s.Stamp, node.Stamp.BootID)
	if volume != nil {
		t.volumes.attach(volume, &placed)
	}

	// Apply the rules on overtaking (see queue_overtaking.go), which need to see the run as already placed.
	placed.Phase = model.PhaseAssigned
	placed.Times.Assigned = t.at
	t.endOtherOverdueRuns(&placed)
	t.noteOvertaking(&placed)

	status := "placed on " + node.Name
	if len(placed.Devices) > 0 {
		status += " with " + words.Count(len(placed.Devices), "GPU")
	}
	if isOvertaking(t, &placed) {
		status += "; overtook a larger queued run and will be preempted when that run can start"
	}
	t.runs.setPhase(&placed, model.PhaseAssigned, "assigned", status)
}

// reasonShare is the reason given to a run that is waiting for a shared directory to become available.
const reasonShare = "waiting_for_share"

// checkNode returns why a run doesn't fit on a node, apart from its GPUs. The reason is empty if it fits. volume is the
// volume that the run would use there.
func (t placer) checkNode(node *model.Node, run *model.Run, volume *model.Volume) (reason, message string) {
	facts := &node.Facts
	needs := &run.Resources
	used := UsedCapacity(t, node)
	adds := fit.Capacity{
		CPUMilli:   needs.CPUMilli,
		MemoryMiB:  needs.MemoryMiB,
		StorageMiB: addedStorage(t, run, volume),
	}

	// Runs without GPUs must leave room for runs with GPUs, so the CPUs and memory that the node sets aside for its
	// GPUs count as used. A run that adopts an existing container is exempt, because it's already on the node.
	adopted := run.Epoch != (gpu.Epoch{}) // no other run has an epoch before it is placed
	inst := instances.Get(t, "id", run.Instance)
	beforeRestart := runs.Get(t, "id", inst.KeptPlace) // the previous run if this is a restart in place, or else nil
	usedBy := "runs"
	if kept := keptFrom(t, node, needs, beforeRestart); kept != (fit.Capacity{}) && !adopted {
		used = used.Plus(kept)
		usedBy = "runs (including capacity set aside for GPUs)"
	}

	candidate := fit.Node{
		Status:     fit.NodeStatus(node),
		SharesGPUs: facts.Sharing != "",
		Runs:       CountNodeRuns(t, node.ID),
		Free:       fit.NodeCapacity(facts).Minus(used),
	}
	// A node holds at most fit.MaxRuns runs, and some of those slots are set aside for runs with GPUs. To a run without
	// GPUs, they count as taken.
	if needs.GPUCount == 0 && !adopted {
		candidate.Runs += gpuPartOf(t, node).KeptRuns(needs)
	}

	problems := candidate.Check(&fit.Run{Adds: adds, GPUMilli: needs.MilliPerGPU()})
	shares := SharesOf(t, run.Workspace, inst.Owner, run.Spec.Shares)
	shareProblem, share := shares.Check(node.Shares)
	problems |= shareProblem

	// Report only the first problem.
	switch {
	case !canRunOn(t, run, node):
		why := NodeRuleOf(t, run.Workspace, needs).Describe(fit.SettingsOf(node))
		return "waiting_for_node", "node " + node.Name + " " + why
	case problems&fit.NodeUnreachable != 0:
		return model.ReasonNodeUnreachable, "node " + node.Name + " is unreachable"
	case problems&fit.NodeNotReady != 0:
		return "node_not_ready", fmt.Sprintf("node %s isn't ready: %s", node.Name, node.Message)
	case problems&fit.NodeFenced != 0:
		return model.ReasonNodeFenced, "node " + node.Name + " is fenced until it reboots"
	case problems&(fit.NodeCordoned|fit.NodeDraining) != 0:
		return "node_cordoned", "node " + node.Name + " is cordoned or draining"
	case problems&fit.ShareMissing != 0 && shares.IsForOtherUsers(node.Shares, share.Name):
		return reasonShare, fmt.Sprintf("share %s is limited to other users on node %s", share.Name, node.Name)
	case problems&fit.ShareMissing != 0:
		return reasonShare, fmt.Sprintf(
			"share %s isn't available to this workspace on node %s. To list shares: berth share ls",
			share.Name, node.Name)
	case problems&fit.ShareUnavailable != 0:
		return reasonShare, fmt.Sprintf("share %s is unavailable on node %s: %s", share.Name, node.Name, share.Problem)
	case problems&fit.SharingOff != 0:
		return "gpu_sharing_off", "GPU sharing is off on node " + node.Name +
			". Request whole GPUs, or set [gpu] sharing on the node"
	case problems&fit.NodeFull != 0:
		return "waiting_for_node", fmt.Sprintf("node %s is at its run limit (%d)", node.Name, fit.MaxRuns)
	case problems&fit.CPU != 0:
		return "waiting_for_cpu", fmt.Sprintf("node %s has %s, but its %s would need a total of %s",
			node.Name, words.Cores(facts.CPUMilli), usedBy, words.Cores(used.CPUMilli+adds.CPUMilli))
	case problems&fit.Memory != 0:
		has, total := words.Sizes(facts.MemoryMiB, used.MemoryMiB+adds.MemoryMiB)
		return "waiting_for_memory", fmt.Sprintf("node %s has %s of memory, but its %s would need a total of %s",
			node.Name, has, usedBy, total)
	case problems&fit.Storage != 0:
		has, total := words.Sizes(facts.StorageMiB, used.StorageMiB+adds.StorageMiB)
		return "waiting_for_storage", fmt.Sprintf(
			"node %s has %s of storage, but its volumes and %s would need a total of %s", node.Name, has, usedBy, total)
	}
	return "", ""
}

// addedStorage returns how much more storage a node commits to by taking a run, in MiB. If the run's volume is already
// on the node, only its growth counts.
func addedStorage(in memdb.Reader, run *model.Run, volume *model.Volume) (mib int64) {
	if volume != nil && volume.Incoming != nil { // being moved or restored to the node
		return volume.SizeMiB
	}
	current := instanceVolume(in, run)
	if volume != nil && current != nil && current.ID == volume.ID {
		return volume.SizeMiB - current.PromisedMiB()
	}
	return run.Resources.StorageMiB
}

// CountNodeRuns returns the number of active runs on a node.
func CountNodeRuns(in memdb.Reader, node string) int {
	return memdb.Count(runs.Scan(in, "node", node), func(r *model.Run) bool { return r.Phase.IsActive() })
}

// UsedCapacity returns the resources used by a node's active runs, caches, volumes and backups. A run without a volume
// uses the storage that it requested. Detached volumes count, but lost ones don't. A volume that is being moved counts
// on both nodes. Backups count only to the extent that they exceed the space that the node reserves for them.
func UsedCapacity(in memdb.Reader, n *model.Node) (used fit.Capacity) {
	node := n.ID
	stored := StorageOn(in, node)
	used.StorageMiB = stored.PromisedMiB + n.Facts.CacheMiB
	if stored.BackupsMiB > 0 {
		used.StorageMiB += max(0, stored.BackupsMiB-n.Facts.BackupReserveMiB())
	}

	// Files that are no longer needed take up space until the node has deleted them.
	for f := range obsoleteFiles.Scan(in, "id", node) {
		used.StorageMiB += f.MiB
	}

	for v := range memdb.Filter(volumes.Scan(in, "incoming", node), (*model.Volume).IsMoving) {
		used.StorageMiB += incomingMiB(v)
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
