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
	"berth/state/fit"
	"berth/state/memdb"
)

// Commands of operators for nodes that stay in the cluster.

// require returns the node that a command names.
func (t nodeRules) require(id string) (*model.Node, error) {
	n := nodes.Get(t, "id", id)
	if n == nil {
		if err := checkNotRemoved(t, id); err != nil {
			return nil, err
		}
		return nil, model.Errorf(model.CodeNotFound, "there is no node %.40q: berth node ls lists them", id)
	}
	t.result.Object = n.ID
	return n, nil
}

// CordonNode stops the placement of new runs on a node, or allows new runs again, also on a
// fenced node. Runs on the node go on.
type CordonNode struct {
	Node string `cbor:"1,keyasint"`
	On   bool   `cbor:"2,keyasint,omitempty"`
}

func (c *CordonNode) apply(t *entryTx) error {
	old, err := t.nodes.require(c.Node)
	if err != nil {
		return err
	}
	if !c.On && old.Draining {
		return model.Errorf(model.CodeConflict, "node %s is being drained: berth node undrain %s ends that", old.Name, old.Name)
	}
	if old.Cordoned == c.On && old.CordonReason == "" && (c.On || old.FencedAt.IsZero() && len(old.FailedPaths) == 0) {
		return nil
	}
	if old.CordonReason != "" {
		t.devices.requireTests(old.ID, 0)
	}
	n := *old
	resumeNode(&n)
	n.Cordoned = c.On
	kind, message := "node.cordoned", "takes no new runs, cordoned by "
	if !c.On {
		n.FencedAt = time.Time{}
		kind, message = "node.uncordoned", "takes new runs again, uncordoned by "
	}
	t.nodes.put(&n)
	t.addEventOf(kind, &n, "", "node "+n.Name+" "+message+t.env.Principal)
	return nil
}

// DrainNode empties a node. New runs go to other nodes. Runs on the node have some time to end,
// then they are stopped and start again elsewhere if possible. Off ends the drain.
type DrainNode struct {
	Node    string `cbor:"1,keyasint"`
	Off     bool   `cbor:"2,keyasint,omitempty"`
	Seconds int64  `cbor:"3,keyasint,omitempty"` // until the runs are stopped; 0: stop them now
}

func (c *DrainNode) apply(t *entryTx) error {
	old, err := t.nodes.require(c.Node)
	if err != nil {
		return err
	}
	if c.Off && old.IsDrainedForRepair {
		return model.Errorf(model.CodeConflict, "node %s is drained for the repair of a GPU: berth device ls --node %[1]s shows the GPU, and berth device repair GPU --cancel ends the drain", old.Name)
	}
	n := *old
	n.IsDrainedForRepair = false // the drain of an operator stays after the repair
	if c.Off {
		if old.Draining {
			n.Draining, n.DrainDeadline, n.DrainDeadlinePassed = false, time.Time{}, false
			t.nodes.put(&n)
			t.addEventOf("node.undrained", &n, "", "node "+n.Name+" isn't drained any more, changed by "+t.env.Principal)
		}
		return nil
	}
	if most := int64(model.MaxDrainTimeout.Seconds()); c.Seconds < 0 || c.Seconds > most {
		return model.InvalidField("deadline_seconds", "%s", words.OutOfRange("deadline_seconds", c.Seconds, 0, most))
	}
	n.Draining, n.DrainDeadline, n.DrainDeadlinePassed = true, t.at.Add(time.Duration(c.Seconds)*time.Second), false
	t.nodes.put(&n)
	until := "now"
	if c.Seconds > 0 {
		until = "at " + n.DrainDeadline.Format(model.TimeLayout)
	}
	t.addEventOf("node.draining", &n, "", "node "+n.Name+" is drained by "+t.env.Principal+": its runs are stopped "+until)
	if c.Seconds == 0 {
		t.nodes.endDrain(&n)
	}
	return nil
}

// nodeDueAt returns when a Sweep has to stop the runs of a drained node; zero: never.
func nodeDueAt(n *model.Node) time.Time {
	if !n.Draining || n.DrainDeadlinePassed {
		return time.Time{}
	}
	return n.DrainDeadline
}

func (t nodeRules) sweep() bool {
	n := memdb.First(nodes.ScanFrom(t, "due"))
	if n == nil || nodeDueAt(n).After(t.at) {
		return false
	}
	t.endDrain(n)
	return true
}

// endDrain stops the remaining runs of a drained node. The desired state of their instances stays "running", so
// instances.afterRunEnded starts them on other nodes.
func (t nodeRules) endDrain(old *model.Node) {
	n := *old
	n.DrainDeadlinePassed = true
	t.put(&n)
	for run := range runs.Scan(t, "node", n.ID) {
		if run.Phase.IsActive() {
			t.runs.stop(run, model.ReasonNodeDrained, "its node "+n.Name+" is drained, and the deadline for its end has passed")
		}
	}
}

// FenceNode records an operator's statement that a host is off and its runs have ended. A node whose heartbeats still
// reach the leader can't be fenced.
type FenceNode struct {
	Node string `cbor:"1,keyasint"`
}

func (c *FenceNode) apply(t *entryTx) error {
	old, err := t.nodes.require(c.Node)
	if err != nil {
		return err
	}
	if old.Reachable {
		return model.Errorf(model.CodeConflict,
			"node %s is reachable, so its runs may be active: to empty it, run berth node drain %s; to remove the host, switch it off first, and fence the node when berth node ls shows it as unreachable (after about 10 s)",
			old.Name, old.Name)
	}
	if !old.FencedAt.IsZero() {
		return nil // no run was placed there since the first fence
	}
	n := *old
	n.FencedAt = t.at
	t.nodes.put(&n)
	t.addEventOf("node.fenced", &n, model.ReasonNodeFenced, "node "+n.Name+" was fenced by "+t.env.Principal+": its runs have ended")
	t.nodes.endRuns(&n, model.ReasonNodeFenced, "its node "+n.Name+" was fenced by "+t.env.Principal)
	return nil
}

// endRuns ends all runs of a host that is or was off, and frees its devices. A device of a quarantined container stays
// blocked, since the container may be there again when the host is back.
func (t nodeRules) endRuns(n *model.Node, reason, message string) {
	for run := range runs.Scan(t, "node", n.ID) {
		if run.Phase.IsActive() {
			t.runs.end(run, model.PhaseLost, reason, message)
		}
	}
	for old := range devices.Scan(t, "node", n.ID) {
		d := *old
		d.Holders = nil
		if len(n.Orphans) == 0 {
			d.Blocked = ""
		}
		if len(old.Holders) == 0 && d.Blocked == old.Blocked {
			continue
		}
		t.devices.put(&d)
		for _, h := range old.Holders {
			t.devices.updateUnreleased(runs.Get(t, "id", h.Run))
		}
	}
}

// RemoveNode removes a node from the cluster for good. The node must have no runs. Its volumes
// are lost with the node if the caller allows that.
type RemoveNode struct {
	Node        string `cbor:"1,keyasint"`
	LoseVolumes bool   `cbor:"2,keyasint,omitempty"`
}

func (c *RemoveNode) apply(t *entryTx) error {
	n, err := t.nodes.require(c.Node)
	if err != nil {
		return err
	}
	if err := t.nodes.checkRemoval(n, c.LoseVolumes); err != nil {
		return err
	}
	t.nodes.drop(n)
	t.addEventOf("node.removed", n, "", "node "+n.Name+" was removed from the cluster by "+t.env.Principal)
	return nil
}

// drop deletes a node without active runs, its devices and its volumes, and refuses its id from
// now on.
func (t nodeRules) drop(n *model.Node) {
	for v := range volumes.Scan(t, "node", n.ID) {
		t.volumes.drop(v, n)
	}
	devices.DeleteAll(t, "node", n.ID)
	reapOrders.DeleteAll(t, "id", n.ID)
	for r := range runs.Scan(t, "expiring", n.ID) {
		updated := *r
		updated.Log = model.LogDeleted
		t.runs.put(&updated)
	}
	nodes.Delete(t, n)
	removedNodes.Put(t, &removedNode{Node: n.ID, Name: n.Name, At: t.at})
	t.cards.noteRemovedNode(n.ID)
}

// checkRemoval returns what prevents the removal of a node, and how to solve that.
func (t nodeRules) checkRemoval(n *model.Node, loseVolumes bool) error {
	if isStayingServer(n) && memdb.Count(nodes.Scan(t, "id"), isStayingServer) == 1 {
		return model.Errorf(model.CodeConflict,
			"node %s is the last server: the cluster's state is there. Let another server join first (berth cluster token create --role server)", n.Name)
	}
	live, releasing := countNodeRuns(t, n.ID)
	empty := fmt.Sprintf(": berth node drain %s --now --wait empties it", n.Name)
	if !n.Reachable {
		empty = fmt.Sprintf(" and is unreachable: if the host is off, run berth node fence %s", n.Name)
	}
	switch {
	case live > 0:
		return model.Errorf(model.CodeConflict, "node %s has %s%s", n.Name, words.Count(live, "live run"), empty)
	case releasing > 0:
		return model.Errorf(model.CodeConflict, "node %s hasn't released the GPUs of %s: wait for that (berth device ls), or switch the host off and fence the node",
			n.Name, words.Count(releasing, "ended run"))
	}
	if lost := t.volumes.describeOn(n.ID); len(lost) > 0 && !loseVolumes {
		return model.Errorf(model.CodeConflict,
			"node %s has %s with data, which would be lost: %s. If only berthd or its files on the host are broken, keep the node: berthd rejoin on the host repairs it, and the volumes stay. "+
				"Only if the host is gone for good, or you have copied the data (berth cp INSTANCE:PATH DIRECTORY), run berth node remove %s --lose-volumes",
			n.Name, words.Count(len(lost), "volume"), shortList(lost), n.Name)
	}
	return nil
}

// describeOn returns the volumes with data on a node, also detached ones, by the names of their instances and with
// their sizes.
func (t volumeRules) describeOn(node string) (all []string) {
	for v := range volumes.Scan(t, "node", node) {
		if v.OnDisk {
			all = append(all, v.Name+" ("+words.Size(v.SizeMiB)+")")
		}
	}
	return all
}

// shortList joins the first three names, and counts the rest.
func shortList(names []string) string {
	const most = 3
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}

// drop deals with a volume whose node is removed. If an instance has its data on the volume,
// the volume is marked as lost and the instance waits for a decision of its owner. Otherwise
// the volume is deleted.
func (t volumeRules) drop(v *model.Volume, node *model.Node) {
	if v.MayHaveData() && !v.Detached {
		n := *v
		n.OnDisk, n.Reason, n.Message = false, model.ReasonVolumeLost, "node "+node.Name+" was removed from the cluster"
		t.put(&n)
		t.addEventOf("volume.lost", &n, n.Reason, "the volume of instance "+n.Name+" was lost with node "+node.Name+", which was removed from the cluster")
		return
	}
	t.removeFromInstance(v)
	volumes.Delete(t, v)
	if v.MayHaveData() {
		t.addEventOf("volume.lost", v, model.ReasonVolumeLost, "the detached volume of instance "+v.Name+" was lost with node "+node.Name+", which was removed from the cluster")
	}
}

// AcceptNode lets runs use the new or changed hardware of a worker.
type AcceptNode struct {
	Node string `cbor:"1,keyasint"`
	// IfIndex is the WaitingIndex of the offers that the caller has seen; 0: any offers.
	IfIndex uint64 `cbor:"2,keyasint,omitempty"`
}

func (c *AcceptNode) apply(t *entryTx) error {
	n, err := t.nodes.require(c.Node)
	if err != nil || !n.HasWaitingHardware() {
		return err
	}
	if c.IfIndex != 0 && c.IfIndex != n.Offers.WaitingIndex {
		return model.Errorf(model.CodeConflict, "node %s has reported other hardware meanwhile, so nothing was accepted: berth node get %s shows the hardware", n.Name, n.Name)
	}
	t.nodes.acceptOffers(n, "by "+t.env.Principal)
	return nil
}

// acceptOffers accepts all waiting offers of a worker. by says in the event who has accepted them.
func (t nodeRules) acceptOffers(n *model.Node, by string) {
	t.addAcceptedEvent(n, by, n.Offers.Waiting)
	t.storeOffers(n, *n.Offers, model.AllReportParts)
}

func (t nodeRules) addAcceptedEvent(n *model.Node, by string, offers []model.Offer) {
	t.addEventOf("node.hardware_accepted", n, "", fmt.Sprintf("hardware of node %s was accepted %s: %s", n.Name, by, shortList(model.DescribeOffers(offers))))
}

// reviewOffers compares a worker with its accepted offers, after the report was applied to the node and its devices.
func (t nodeRules) reviewOffers(n *model.Node, r *model.Report) {
	// A report with only the readiness counts too: a restore brings back old rows of devices, and the node gets runs
	// again after such a report.
	if n.Role != model.NodeWorker || r.Parts() == 0 && r.Ready == nil {
		return
	}
	old := *cmp.Or(n.Offers, &model.Offers{})
	offers, policy := old, t.cluster().AutoAccept
	if r.Facts != nil {
		offers.Facts = new(n.Facts)
	}
	if r.Shares != nil {
		offers.Shares = n.Shares
	}
	// A worker must not delay a first report to get later hardware accepted. So each part is accepted automatically only
	// once, and only until the worker is ready.
	var first model.ReportParts
	if policy != model.AutoAcceptNever && !t.at.After(n.CreatedAt.Add(model.JoiningTime)) {
		first = offers.Unreported & r.Parts()
	}
	offers.Unreported &^= r.Parts()
	if n.Ready {
		offers.Unreported = 0
	}
	n = t.storeOffers(n, offers, first)
	if joined := fit.NewAccepted(old.Accepted).Uncovered(n.Offers.Accepted); len(joined) > 0 {
		t.addAcceptedEvent(n, "with its join", joined)
	}
	added := slices.DeleteFunc(slices.Clone(n.Offers.Waiting), fit.NewAccepted(old.Waiting).Covers)
	switch {
	case n.HasWaitingHardware() && policy == model.AutoAcceptAlways:
		t.acceptOffers(n, "automatically")
	case len(added) > 0:
		t.addEventOf("node.hardware_waiting", n, gpu.ReasonUnaccepted, fmt.Sprintf("node %s reports new or changed hardware, which gets no runs yet: %s. If the host has this hardware: berth node accept %s",
			n.Name, shortList(model.DescribeOffers(added)), n.Name))
	}
}

// storeOffers accepts the offers from some parts of a worker's reports. Then storeOffers writes the node and its devices
// so that runs fit only on accepted hardware, and returns the new row of the node.
func (t nodeRules) storeOffers(old *model.Node, offers model.Offers, accept model.ReportParts) *model.Node {
	n, own := *old, slices.Collect(devices.Scan(t, "node", old.ID))
	present := fit.OffersOf(offers.Facts, offers.Shares, own)
	if accept != 0 {
		more := slices.DeleteFunc(slices.Clone(present), func(o model.Offer) bool { return o.Kind.Part()&accept == 0 })
		offers.Accepted = fit.Accept(offers.Accepted, more, present)
	}
	accepted := fit.NewAccepted(offers.Accepted)
	if waiting := accepted.Uncovered(present); !slices.Equal(waiting, offers.Waiting) {
		offers.Waiting, offers.WaitingIndex = waiting, t.index
	}
	n.Offers, n.Shares = &offers, accepted.LimitShares(offers.Shares)
	if offers.Facts != nil {
		n.Facts = accepted.LimitFacts(*offers.Facts)
	}
	t.put(&n)
	uncovered := accepted.UncoveredDevices(own)
	for _, d := range own {
		if !d.Missing && d.Unaccepted != uncovered[d.UUID] {
			changed := *d
			changed.Unaccepted = !d.Unaccepted
			t.devices.put(&changed)
		}
	}
	return &n
}

// revokeGPU ends the acceptance of a GPU that has left its node for good.
func (t nodeRules) revokeGPU(d *gpu.Device) {
	old := nodes.Get(t, "id", d.Node)
	if old.Offers == nil {
		return
	}
	n, offers := *old, *old.Offers
	offers.Accepted = slices.DeleteFunc(slices.Clone(offers.Accepted), func(o model.Offer) bool { return o.GPU == d.UUID })
	n.Offers = &offers
	t.put(&n)
}

// AdoptOrphan makes a quarantined container the latest run of its instance again, as before the restore of the cluster.
// (A container without a known run is quarantined: it keeps running until an operator decides.) The container keeps its
// process, its devices and its data. The run is admitted and charged from this entry on.
type AdoptOrphan struct {
	Node      string `cbor:"1,keyasint"`
	Container string `cbor:"2,keyasint"`
	// Stamp is the time of the node's latest heartbeat on the node's boot clock. The time that the process ran before
	// Stamp isn't charged.
	Stamp *model.BootTimestamp `cbor:"3,keyasint,omitempty"`
}

func (c *AdoptOrphan) apply(t *entryTx) error {
	n, err := t.nodes.require(c.Node)
	if err != nil {
		return err
	}
	o, err := t.orphans.require(n, c.Container)
	if err != nil {
		return err
	}
	inst, err := t.orphans.instanceToAdopt(n, o)
	if err != nil {
		return err
	}
	if err := checkOwnerIsPresent(inst); err != nil {
		return err
	}
	if c.Stamp == nil || c.Stamp.BootID != o.Started.BootID {
		return model.Errorf(model.CodeUnavailable, "node %s has sent no heartbeat lately: try again when it is reachable", n.Name)
	}
	inst = t.volumes.returnFound(inst, n.ID, o.Volume)
	run := t.runs.next(inst, o.Container)
	run.User, run.Volume, run.Epoch = inst.Owner, o.Volume, o.Epoch
	s := &Suggestion{Node: n.ID, Stamp: c.Stamp}
	for _, uuid := range o.Devices {
		s.Devices = append(s.Devices, model.DeviceAllocation{UUID: uuid, Milli: o.Milli})
	}
	if why := t.orphans.mismatch(run, s.Devices); why != "" {
		return model.Errorf(model.CodeConflict, "container %s can't be adopted: %s", o.Container, why)
	}
	request := newAdmissionRequest(t, run, s, t.at)
	if denial := t.admit(request); denial != nil {
		return denial
	}
	t.orphans.remove(n, o)
	t.runs.add(inst, run, fmt.Sprintf("run %d of instance %s is the quarantined container, adopted by %s", run.Attempt, inst.Name, t.env.Principal))
	if reason, message := t.placer.place(run, s, request.quote); reason != "" {
		return model.Errorf(model.CodeConflict, "container %s can't be adopted: %s", o.Container, message)
	}
	t.books().Adopt(run.ID, c.Stamp.BoottimeMS-o.Started.BoottimeMS)
	return nil
}

func (t orphanRules) require(n *model.Node, container string) (*model.Orphan, error) {
	i := slices.IndexFunc(n.Orphans, func(o model.Orphan) bool { return o.Container == container })
	if i < 0 {
		return nil, model.Errorf(model.CodeNotFound, "node %s has no quarantined container %.80q: berth node orphans %s lists them", n.Name, container, n.Name)
	}
	return &n.Orphans[i], nil
}

// instanceToAdopt returns the instance that a quarantined container belongs to, or why the
// container can't be its run. A pending run of the instance is ended.
func (t orphanRules) instanceToAdopt(n *model.Node, o *model.Orphan) (*model.Instance, error) {
	refuse := func(code model.Code, format string, args ...any) (*model.Instance, error) {
		return nil, model.Errorf(code, "container %s can't be adopted: %s", o.Container, fmt.Sprintf(format, args...))
	}
	inst, advice := instances.Get(t, "id", o.Instance), fmt.Sprintf("let it finish, or run berth node reap %s %s", n.Name, o.Container)
	if v := volumes.Get(t, "id", o.Volume); v != nil && v.Detached {
		advice += ". Its files stay on a detached volume, which berth instance create NAME --volume " + v.ID + " opens afterwards"
	}
	switch {
	case o.Cluster != t.cluster().ID:
		return refuse(model.CodeConflict, "it is of another cluster")
	case reapOrders.Get(t, "id", n.ID, o.Container) != nil:
		return refuse(model.CodeConflict, "it is being ended")
	case o.Started.BootID == "":
		return refuse(model.CodeUnavailable, "node %s hasn't reported it since the restore of the cluster, or it doesn't run: try again in a moment", n.Name)
	case inst == nil || inst.Desired == model.DesiredDeleted:
		return refuse(model.CodeConflict, "the cluster doesn't know its instance: %s", advice)
	case inst.Group != "":
		return refuse(model.CodeConflict, "instance %s is a member of a gang, which can only start as a whole: %s", inst.Name, advice)
	case runs.Get(t, "id", o.Container) != nil:
		return refuse(model.CodeConflict, "its run has already ended in the cluster: berth instance start %s starts another", inst.Name)
	}
	run := t.latestRun(inst)
	if run != nil && run.Phase.IsActive() {
		return refuse(model.CodeConflict, "instance %s has a run that is %s: stop that run first", inst.Name, run.Phase)
	}
	if run != nil && run.Phase == model.PhasePending {
		t.runs.end(run, model.PhaseStopped, "adopted", "container "+o.Container+" was adopted as the run of its instance")
	}
	return instances.Get(t, "id", inst.ID), nil
}

// mismatch returns how the volume or the devices of a container differ from what a run of its
// instance would have; empty: they don't.
func (t orphanRules) mismatch(run *model.Run, held []model.DeviceAllocation) string {
	r, volume := &run.Resources, VolumeOf(t, run)
	if !matchesRequest(run, held) {
		milli := 0
		for _, a := range held {
			milli += a.Milli
		}
		return fmt.Sprintf("it holds %s on %s, but its instance asks for %s on %s",
			words.GPUs(int64(milli)), words.Count(len(held), "device"), words.GPUs(int64(r.GPUCount*r.MilliPerGPU())), words.Count(r.GPUCount, "device"))
	}
	switch {
	case needsVolume(run) != (run.Volume != ""):
		return "its instance was changed: only one of the two has a volume"
	case volume != nil && volume.ID != run.Volume:
		return fmt.Sprintf("its data is on volume %s, but the data of its instance is on volume %s", run.Volume, volume.ID)
	case volume == nil && run.Volume != "" && volumes.Get(t, "id", run.Volume) != nil:
		return fmt.Sprintf("its volume %s belongs to another instance now", run.Volume)
	}
	return ""
}

// remove deletes a container from the quarantine, so that its devices are free for runs.
func (t orphanRules) remove(old *model.Node, o *model.Orphan) {
	n := *old
	n.Orphans = slices.DeleteFunc(slices.Clone(old.Orphans), func(x model.Orphan) bool { return x.Container == o.Container })
	n.ModifyIndex = t.index
	nodes.Put(t, &n)
	t.devices.setBlocked(n.ID, n.Orphans)
	t.addEventOf("node.adopted", &n, "", "the quarantined container "+o.Container+" on node "+n.Name+" was adopted by "+t.env.Principal)
}

// reapOrders has the commands that the nodes have not carried out yet.
var reapOrders = memdb.NewTable("reaps", func(r *ReapOrphan) []byte { return memdb.Key(r.Node, r.Container) })

// ReapOrphan tells a node to end a quarantined container. The order is deleted when the node
// reports that the container is gone.
type ReapOrphan struct {
	Node      string `cbor:"1,keyasint"`
	Container string `cbor:"2,keyasint"`
}

func (c *ReapOrphan) apply(t *entryTx) error {
	n, err := t.nodes.require(c.Node)
	if err != nil {
		return err
	}
	if _, err := t.orphans.require(n, c.Container); err != nil {
		return err
	}
	if reapOrders.Get(t, "id", c.Node, c.Container) == nil {
		reapOrders.Put(t, c)
		t.addEventOf("node.reaping", n, "", fmt.Sprintf("the quarantined container %s on node %s will be ended, ordered by %s", c.Container, n.Name, t.env.Principal))
	}
	return nil
}

// pruneReapOrders deletes the orders for containers that the node doesn't have any more.
func (t orphanRules) pruneReapOrders(n *model.Node) {
	for r := range reapOrders.Scan(t, "id", n.ID) {
		if !slices.ContainsFunc(n.Orphans, func(o model.Orphan) bool { return o.Container == r.Container }) {
			reapOrders.Delete(t, r)
			t.addEventOf("node.reaped", n, "", "the quarantined container "+r.Container+" on node "+n.Name+" is gone")
		}
	}
}
