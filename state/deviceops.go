package state

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// Commands of operators for devices.

// require returns the device that a command names.
func (t deviceRules) require(uuid string) (*gpu.Device, error) {
	d := devices.Get(t, "id", uuid)
	if d == nil {
		return nil, model.Errorf(model.CodeNotFound, "there is no GPU %.60q: berth device ls lists them", uuid)
	}
	t.result.Object = d.UUID
	return d, nil
}

// ClearDevice clears the faults of a device that are known only from past driver events or failed runs. The node of the
// device carries out the order. Faults that the driver still shows stay.
type ClearDevice struct {
	UUID string `cbor:"1,keyasint"`
}

func (c *ClearDevice) apply(t *entryTx) error {
	old, err := t.devices.require(c.UUID)
	if err != nil {
		return err
	}
	d := *old
	d.Cleared = t.epoch()
	d.SliceOrder = d.SliceOrder.WithoutFailure()
	t.devices.put(&d)
	t.devices.resume(&d)
	t.addEventOf("device.cleared", &d, "",
		t.devices.name(&d)+": its earlier faults were cleared by "+t.env.Principal)
	return nil
}

// ForgetDevice deletes a device that was taken out of its host.
type ForgetDevice struct {
	UUID string `cbor:"1,keyasint"`
}

func (c *ForgetDevice) apply(t *entryTx) error {
	d, err := t.devices.require(c.UUID)
	if err != nil {
		return err
	}
	name := t.devices.name(d)
	switch {
	case !d.Missing:
		return model.Errorf(model.CodeConflict, "%s is still there: take it out of the host first, or exclude it with [gpu] exclude in the configuration of the host", name)
	case len(d.Holders) > 0 || t.devices.isParentOrSliceHeld(d):
		return model.Errorf(model.CodeConflict, "a run still holds %s: stop the run, or reboot the host; berth device get %s shows the run", name, d.UUID)
	case d.Blocked != "":
		return model.Errorf(model.CodeConflict, "the quarantined container %s still holds %s: berth node reap %s %s", d.Blocked, name, nodeName(t, d.Node), d.Blocked)
	}
	devices.Delete(t, d)
	t.nodes.revokeGPU(d)
	t.addEventOf("device.forgotten", d, "", name+" was removed from the list by "+t.env.Principal)
	return nil
}

// DrainDevice takes a GPU with its MIG slices out of use: no run starts there, and the remaining runs are stopped at a
// deadline. A second command of the same user and source changes the drain of the first.
type DrainDevice struct {
	UUID            string    `cbor:"1,keyasint"`
	Source          string    `cbor:"2,keyasint,omitempty"`
	Reason          string    `cbor:"3,keyasint,omitempty"` // empty: an existing drain keeps its reason
	DeadlineSeconds int64     `cbor:"4,keyasint,omitempty"` // until the runs are stopped; 0: stop them now
	DurationSeconds int64     `cbor:"5,keyasint,omitempty"` // until the drain ends; 0: at Until
	Until           time.Time `cbor:"6,keyasint,omitzero"`  // zero: no end
}

func (c *DrainDevice) apply(t *entryTx) error {
	d, err := t.devices.requireDrainable(c.UUID)
	if err != nil {
		return err
	}
	request := model.DrainDeviceRequest{Source: c.Source, Reason: c.Reason, DeadlineSeconds: &c.DeadlineSeconds, DurationSeconds: c.DurationSeconds, Until: c.Until}
	if err := request.Validate(t.at); err != nil {
		return err
	}
	drain := gpu.Drain{By: t.env.Principal, Source: c.Source, Reason: c.Reason, Until: c.Until.UTC(), DeadlineSeconds: c.DeadlineSeconds,
		Deadline: t.at.Add(time.Duration(c.DeadlineSeconds) * time.Second), IsRateLimited: !t.env.isClusterAdmin()}
	if c.DurationSeconds > 0 {
		drain.Until = t.at.Add(time.Duration(c.DurationSeconds) * time.Second)
	}
	isOwn := func(o gpu.Drain) bool { return o.HasOwner(drain.By, drain.Source) }
	limit := maxDrains
	if drain.IsRateLimited { // programs must leave room for operators
		limit /= 2
	}
	if len(d.Drains) >= limit && !slices.ContainsFunc(d.Drains, isOwn) {
		return model.Errorf(model.CodeConflict, "%s has %d drains already, and gets no more: berth device get %s shows them", t.devices.name(d), len(d.Drains), d.UUID)
	}
	t.devices.drain(d, drain)
	return nil
}

// maxDrains is the largest number of drains of one GPU.
const maxDrains = 16

// requireDrainable returns the GPU that a command names, if the caller may drain GPUs.
func (t deviceRules) requireDrainable(uuid string) (*gpu.Device, error) {
	if !t.env.isClusterAdmin() && t.env.Role != model.RoleDrainer {
		return nil, t.deniedError("only a cluster admin, or a program with an API key of the kind drain, may do this")
	}
	return t.requireGPU(uuid, "a drain")
}

// drain adds a drain to a GPU, or replaces the drain of the same owner. A program may repeat its request any number of
// times: a repetition doesn't postpone the deadline, and a later end alone causes no event.
func (t deviceRules) drain(d *gpu.Device, drain gpu.Drain) {
	n, isNews := *d, true
	n.Drains, drain.Since = slices.Clone(d.Drains), t.at
	if i := slices.IndexFunc(n.Drains, func(o gpu.Drain) bool { return o.HasOwner(drain.By, drain.Source) }); i < 0 {
		n.Drains = append(n.Drains, drain)
	} else {
		old := n.Drains[i]
		drain.Since, drain.Reason = old.Since, cmp.Or(drain.Reason, old.Reason)
		if drain.DeadlineSeconds == old.DeadlineSeconds && drain.Deadline.IsZero() == old.Deadline.IsZero() {
			drain.Deadline, drain.DeadlinePassed = old.Deadline, old.DeadlinePassed
		}
		isNews = drain.Reason != old.Reason || !drain.Deadline.Equal(old.Deadline) || drain.Until.IsZero() != old.Until.IsZero() || drain.Until.Before(old.Until)
		n.Drains[i] = drain
	}
	t.putDrained(&n)
	if isNews {
		t.addEventOf("device.drained", &n, gpu.ReasonDrained, t.name(&n)+" is drained "+drain.Describe())
	}
	t.enforceDeadlines(&n)
}

// putDrained writes a GPU whose drains have changed, and its slices, which have copies of the drains.
func (t deviceRules) putDrained(d *gpu.Device) {
	t.put(d)
	for slice := range devices.Scan(t, "parent", d.UUID) {
		t.put(new(*slice))
	}
}

// inheritDrains gives a MIG slice the drains of its GPU.
func (t deviceRules) inheritDrains(slice *gpu.Device) {
	slice.Drains = nil
	if parent := devices.Get(t, "id", slice.Parent); parent != nil && parent.Node == slice.Node && parent.Parent == "" {
		slice.Drains = parent.Drains
	}
}

// runsOnGPU returns the runs on a GPU or its slices that aren't being stopped.
func runsOnGPU(in memdb.Reader, d *gpu.Device) (all []*model.Run) {
	for _, h := range holdersOf(in, d) {
		if run := runs.Get(in, "id", h.Run); run != nil && run.Node == d.Node && goesOn(run) && !slices.Contains(all, run) {
			all = append(all, run)
		}
	}
	return all
}

// describeDrain tells the users of a drained GPU when their runs are stopped.
func describeDrain(in memdb.Reader, d *gpu.Device) string {
	text := "its " + d.NameOn(nodeName(in, d.Node)) + " is " + d.DescribeDrains()
	if deadline := d.DrainDeadline(); !deadline.IsZero() {
		return text + ": the run is stopped at " + deadline.Format(model.TimeLayout) + ", unless it ends before"
	}
	return text + ": the run goes on there"
}

// GPUDrainMessage returns who has drained a GPU of an instance's run, and when the run is stopped. The result is empty
// if no GPU is drained, or if a fault of a GPU matters more to the run.
func GPUDrainMessage(v View, inst *model.Instance) string {
	run := v.Run(inst.Run)
	if run == nil || !goesOn(run) {
		return ""
	}
	switch d, faulty := drainedGPUOf(v.txn, run), faultyDevicesOf(v.txn, run); {
	case d == nil || len(faulty) > 0 && (d.DrainDeadline().IsZero() || wantsEviction(v.txn, run)):
		return ""
	case len(faulty) > 0:
		return describeFault(v.txn, faulty[0]) + "; " + describeDrain(v.txn, d)
	default:
		return describeDrain(v.txn, d)
	}
}

// drainedGPUOf returns the drained device of a run with the earliest deadline; nil: no device of the run is drained.
func drainedGPUOf(in memdb.Reader, run *model.Run) (first *gpu.Device) {
	for _, a := range run.Devices {
		d := devices.Get(in, "id", a.UUID)
		if d != nil && d.Node == run.Node && d.IsDrained() &&
			(first == nil || !earliestKnown(first.DrainDeadline(), d.DrainDeadline()).Equal(first.DrainDeadline())) {
			first = d
		}
	}
	return first
}

// enforceDeadlines stops the runs of a GPU if the deadline of a drain has come. The desired state of their instances
// stays "running", so they start again on other GPUs. A program that drains all GPUs by mistake must not empty the
// cluster: the deadline of its drain moves to the time that evictionLimit allows.
func (t deviceRules) enforceDeadlines(d *gpu.Device) {
	n, active := *d, runsOnGPU(t, d)
	n.Drains = slices.Clone(d.Drains)
	for i := range n.Drains {
		drain := &n.Drains[i]
		if drain.DeadlinePassed || drain.Deadline.IsZero() || drain.Deadline.After(t.at) || drain.HasEnded(t.at) {
			continue
		}
		if drain.IsRateLimited && len(active) > 0 {
			emptied := emptiedGPUs(t, active...)
			if at := newEvictionLimit(t, t.at).allowedAt(emptied); !at.IsZero() {
				drain.Deadline = at
				continue
			}
			t.markEmptied(emptied)
			n.EvictedAt = t.at
		}
		drain.DeadlinePassed = true
		for _, run := range active {
			t.runs.stop(runs.Get(t, "id", run.ID), model.ReasonGPUDrained, "its "+t.name(d)+" is drained "+drain.Describe())
		}
		active = nil
	}
	if !slices.Equal(n.Drains, d.Drains) {
		t.putDrained(&n)
	}
}

// EnableDevice ends the drain of a GPU that the caller has made under the name of a source, or all drains.
type EnableDevice struct {
	UUID   string `cbor:"1,keyasint"`
	Source string `cbor:"2,keyasint,omitempty"`
	All    bool   `cbor:"3,keyasint,omitempty"`
}

func (c *EnableDevice) apply(t *entryTx) error {
	d, err := t.devices.requireDrainable(c.UUID)
	if err != nil {
		return err
	}
	if c.All && !t.env.isClusterAdmin() {
		return t.deniedError("only a cluster admin may end the drains of others")
	}
	if repaired := d.RepairDrain(); repaired != "" && c.All {
		return model.Errorf(model.CodeConflict, "a repair keeps runs off %s: a cluster admin ends that with berth device repair %s --cancel", t.devices.name(d), repaired)
	}
	t.devices.endDrains(d, func(o gpu.Drain) bool { return c.All || o.HasOwner(t.env.Principal, c.Source) }, "was ended by "+t.env.Principal)
	return nil
}

// endDrains removes the drains of a GPU for which isEnded is true. After the last drain, the node tests the GPU before
// the next run. how is the end of the event's message, such as "has reached its end".
func (t deviceRules) endDrains(d *gpu.Device, isEnded func(gpu.Drain) bool, how string) {
	n, owners := *d, []string{}
	n.Drains = nil
	for _, drain := range d.Drains {
		if isEnded(drain) {
			owners = append(owners, drain.Owner())
		} else {
			n.Drains = append(n.Drains, drain)
		}
	}
	if len(owners) == 0 {
		return
	}
	t.putDrained(&n)
	message := fmt.Sprintf("%s: the drain by %s %s", t.name(&n), strings.Join(owners, " and "), how)
	if n.IsDrained() {
		t.addEventOf("device.drained", &n, gpu.ReasonDrained, message+", but the GPU is still "+n.DescribeDrains())
		return
	}
	for _, enabled := range slices.AppendSeq([]*gpu.Device{&n}, devices.Scan(t, "parent", d.UUID)) {
		tested := *enabled
		t.requireTest(&tested, 0)
		t.put(&tested)
	}
	t.addEventOf("device.enabled", &n, "", message)
}

// drainDueAt returns when a Sweep has to stop the runs of a drained GPU, or to end a drain; zero: never.
func drainDueAt(d *gpu.Device) time.Time {
	if d.Parent != "" {
		return time.Time{}
	}
	at := d.DrainDeadline()
	for _, drain := range d.Drains {
		at = earliestKnown(at, drain.Until)
	}
	return at
}

func (t deviceRules) sweepDrains() bool {
	d := memdb.First(devices.ScanFrom(t, "drain_due"))
	if d == nil || drainDueAt(d).After(t.at) {
		return false
	}
	if isOver := func(o gpu.Drain) bool { return o.HasEnded(t.at) }; slices.ContainsFunc(d.Drains, isOver) {
		t.endDrains(d, isOver, "has reached its end")
	} else {
		t.enforceDeadlines(d)
	}
	return true
}

// restoreDrains copies the drains, and the repairs that cause drains, from the present state into a restored state: a
// restore doesn't repair hardware.
func (t deviceRules) restoreDrains(present View) {
	for current := range present.Devices() {
		restored := devices.Get(t, "id", current.UUID)
		if current.Parent != "" || !current.IsDrained() && (restored == nil || !restored.IsDrained()) {
			continue
		}
		n := *cmp.Or(restored, current)
		if restored == nil {
			n.Holders = nil
		}
		n.Drains, n.RepairOrder = slices.Clone(current.Drains), current.RepairOrder
		for i := range n.Drains {
			n.Drains[i].DeadlinePassed = false // the next sweep also stops runs that the restore brought back
		}
		t.putDrained(&n)
	}
}

// RepairDevice orders the repair of a GPU: its node resets and tests the GPU when no run uses the GPU any more. For a
// repair in progress, the command only adds permissions or shortens the wait.
type RepairDevice struct {
	UUID            string   `cbor:"1,keyasint"`
	Reboot          bool     `cbor:"2,keyasint,omitempty"` // the host may be rebooted if a reset doesn't help
	StopServices    []string `cbor:"3,keyasint,omitempty"`
	DeadlineSeconds *int64   `cbor:"4,keyasint,omitempty"` // until the runs in the way are stopped; nil: never
}

func (c *RepairDevice) apply(t *entryTx) error {
	d, err := t.devices.requireGPU(c.UUID, "a repair")
	if err != nil {
		return err
	}
	node, name := nodes.Get(t, "id", d.Node), t.devices.name(d)
	o := gpu.RepairOrder{Epoch: t.epoch(), By: t.env.Principal, Step: gpu.RepairWaiting, Since: t.at, GPUs: gpu.ResetGroup(&d.Info, node.Links), BootID: node.Stamp.BootID}
	if d.RepairOrder.IsActive() {
		o = *d.RepairOrder
	}
	o.MayReboot = o.MayReboot || c.Reboot
	o.StopServices = slices.Compact(slices.Sorted(slices.Values(slices.Concat(o.StopServices, c.StopServices))))
	if err := (&model.RepairDeviceRequest{StopServices: o.StopServices, DeadlineSeconds: c.DeadlineSeconds}).Validate(); err != nil {
		return err
	}
	if c.DeadlineSeconds != nil {
		o.Deadline = earliestKnown(o.Deadline, t.at.Add(time.Duration(*c.DeadlineSeconds)*time.Second))
	}
	switch isNew := !d.RepairOrder.IsActive(); {
	case c.Reboot && node.Role == model.NodeServer && memdb.Count(nodes.Scan(t, "id"), isServer) == 2:
		return model.Errorf(model.CodeConflict, "the cluster has two servers, so a reboot of %s may stop the whole cluster: add a third server, or leave out --reboot and reboot the host yourself", node.Name)
	case isNew && d.NeedsReboot() && !c.Reboot:
		return model.Errorf(model.CodeConflict, "only a reboot of the host can repair %s: berth device repair %s --reboot drains and reboots the host", name, d.UUID)
	case isNew:
		t.addEventOf("device.repair_started", d, "", "the repair of "+name+" was ordered by "+o.By)
	}
	t.devices.putRepair(d, o)
	return nil
}

func isServer(n *model.Node) bool { return n.Role == model.NodeServer }

// requireGPU returns the GPU that a command names, and refuses a MIG slice. action names the command in the error.
func (t deviceRules) requireGPU(uuid, action string) (*gpu.Device, error) {
	d, err := t.require(uuid)
	if err == nil && d.Parent != "" {
		return nil, model.InvalidField("uuid", "%s is a MIG slice, and %s applies to a GPU with all its slices: name the GPU, %s", t.name(d), action, d.Parent)
	}
	return d, err
}

// CancelRepair ends a repair in progress, or lets runs use a GPU again whose repair has failed. Faults of the GPU stay.
type CancelRepair struct {
	UUID string `cbor:"1,keyasint"`
}

func (c *CancelRepair) apply(t *entryTx) error {
	d, err := t.devices.requireGPU(c.UUID, "a repair")
	if err != nil {
		return err
	}
	switch o := d.RepairOrder; {
	case !o.IsActive() && !o.HasFailed():
		return model.Errorf(model.CodeConflict, "%s isn't being repaired", t.devices.name(d))
	case t.at.Before(o.CancelableAt()) && nodes.Get(t, "id", d.Node).Reachable:
		return model.Errorf(model.CodeConflict, "the repair of %s is at the step %s, which can't be interrupted: try again afterwards, or at %s if the step hangs",
			t.devices.name(d), o.Step, o.CancelableAt().Format(model.TimeLayout))
	}
	t.devices.endRepair(d, *d.RepairOrder, gpu.RepairCanceled, "canceled by "+t.env.Principal)
	return nil
}

// putRepair writes the order of a GPU if the order has changed.
func (t deviceRules) putRepair(d *gpu.Device, o gpu.RepairOrder) {
	if d.RepairOrder != nil && d.RepairOrder.Step != o.Step {
		o.Since = t.at
	}
	if !reflect.DeepEqual(d.RepairOrder, &o) {
		n := *devices.Get(t, "id", d.UUID)
		n.RepairOrder = &o
		t.put(&n)
	}
}

// endRepair stores the final step of a repair, and adds the event.
func (t deviceRules) endRepair(d *gpu.Device, o gpu.RepairOrder, step gpu.RepairStep, message string) {
	o.Step, o.Message = step, message
	t.putRepair(d, o)
	switch step {
	case gpu.RepairSucceeded:
		t.resume(devices.Get(t, "id", d.UUID))
		t.addEventOf("device.repaired", d, string(o.Method()), t.name(d)+" is repaired: "+message)
	case gpu.RepairFailed:
		t.addEventOf("device.repair_failed", d, string(o.Method()), "the repair of "+t.name(d)+" has failed: "+message)
	default:
		t.addEventOf("device.repair_canceled", d, string(o.Method()), "the repair of "+t.name(d)+" was "+message)
	}
}

// applyRepairResult applies a node's result of the current step of a repair.
func (t deviceRules) applyRepairResult(node, uuid string, result *gpu.RepairResult) {
	d := devices.Get(t, "id", uuid)
	if result == nil || d == nil || d.Node != node || !d.RepairOrder.IsForNode() || d.RepairOrder.Epoch != result.Epoch || d.RepairOrder.Step != result.Step {
		return
	}
	if o := d.RepairOrderAfter(*result); o.IsActive() {
		t.putRepair(d, o)
	} else {
		t.endRepair(d, o, o.Step, o.Message)
	}
}

// advanceRepairs is called after each command. advanceRepairs begins the steps that repairs have waited for, and updates
// the drains that follow from the repairs.
func (t deviceRules) advanceRepairs() {
	for d := range devices.ScanFrom(t, "repair") {
		if d.RepairOrder.IsActive() {
			t.advanceRepair(d)
		}
	}
	for _, id := range slices.Clone(t.changedNodes) {
		if n := nodes.Get(t, "id", id); n != nil && (n.IsDrainedForRepair || memdb.First(devices.Scan(t, "repair", id)) != nil) {
			own := slices.Collect(devices.Scan(t, "node", id))
			t.updateRepairDrains(own)
			t.nodes.updateRepairDrain(n, own)
		}
	}
}

func (t deviceRules) advanceRepair(d *gpu.Device) {
	o, node := *d.RepairOrder, nodes.Get(t, "id", d.Node)
	switch {
	case o.Epoch.Incarnation != t.epoch().Incarnation: // the operator may have canceled the repair since the snapshot
		t.endRepair(d, o, gpu.RepairCanceled, "canceled by the restore of the cluster")
		return
	case o.BootID != node.Stamp.BootID: // each boot resets the GPU, whoever has caused the boot
		o.Step, o.BootID, o.HasRebooted = gpu.RepairTesting, node.Stamp.BootID, true
	case o.Step == gpu.RepairWaiting && o.MayReboot && d.NeedsReboot():
		o.Step, o.DrainsHost = gpu.RepairDraining, true
	}
	obstacle := ""
	switch o.Step {
	case gpu.RepairWaiting:
		if obstacle = t.whyNoReset(node, &o); obstacle == "" {
			o.Step = gpu.RepairResetting
		}
	case gpu.RepairDraining:
		if obstacle = t.whyNoReboot(node, &o); obstacle == "" {
			o.Step = gpu.RepairRebooting
			t.addEventOf("node.rebooting", node, "", "node "+node.Name+" is rebooted to repair "+t.name(d))
		}
	}
	o.Message = o.Describe(obstacle)
	t.putRepair(d, o)
}

// whyNoReset returns what a reset waits for; empty: nothing. A stuck holder is no obstacle: the reset may free the GPU.
func (t deviceRules) whyNoReset(node *model.Node, o *gpu.RepairOrder) string {
	var holders []string
	for d := range devices.Scan(t, "node", node.ID) {
		if !slices.Contains(o.GPUs, cmp.Or(d.Parent, d.UUID)) {
			continue
		}
		if d.Blocked != "" {
			return "a quarantined container: berth node orphans " + node.Name
		}
		for _, h := range d.Holders {
			if !h.Stuck && !slices.Contains(holders, h.Run) {
				holders = append(holders, h.Run)
			}
		}
	}
	return describeWait(node, o, len(holders))
}

// whyNoReboot returns what a reboot waits for; empty: nothing. After the deadline, whyNoReboot stops the runs of the host.
func (t deviceRules) whyNoReboot(node *model.Node, o *gpu.RepairOrder) string {
	for run := range runs.Scan(t, "node", node.ID) {
		if run.Phase.IsActive() && !o.Deadline.IsZero() && !o.Deadline.After(t.at) {
			t.runs.stop(runs.Get(t, "id", run.ID), model.ReasonNodeDrained, "its node "+node.Name+" is rebooted to repair a GPU")
		}
	}
	if len(node.Orphans) > 0 {
		return "a quarantined container: berth node orphans " + node.Name
	}
	live, _ := countNodeRuns(t, node.ID)
	if wait := describeWait(node, o, live); wait != "" || !isServer(node) {
		return wait
	}
	servers, away := 1, []string{}
	for other := range nodes.Scan(t, "id") {
		if !isServer(other) || other.ID == node.ID {
			continue
		}
		if memdb.Count(devices.Scan(t, "repair", other.ID), func(d *gpu.Device) bool { return d.RepairOrder.IsRebootInProgress() }) > 0 {
			return "the reboot of server " + other.Name
		}
		if servers++; !other.Reachable {
			away = append(away, other.Name)
		}
	}
	if voters := min(servers, 5); servers > 1 && len(away) >= (voters-1)/2 { // at most five servers vote, and each absent server may be a voter
		return "more servers, because the reboot may cost the cluster its quorum: " + cmp.Or(strings.Join(away, ", "), "a third server") + " must be reachable"
	}
	return ""
}

// describeWait returns the runs or the node that a repair waits for; empty: none.
func describeWait(node *model.Node, o *gpu.RepairOrder, runs int) string {
	switch {
	case !node.Reachable:
		return "node " + node.Name + ", which is unreachable"
	case runs == 0:
		return ""
	case o.Deadline.IsZero():
		return "the end of " + words.Count(runs, "run")
	}
	return "the end of " + words.Count(runs, "run") + ", with a stop at " + o.Deadline.Format(model.TimeLayout)
}

// updateRepairDrains gives the GPUs of a node the drains that follow from their repairs.
func (t deviceRules) updateRepairDrains(own []*gpu.Device) {
	for _, d := range own {
		n := *d
		if n.Drains = gpu.WithRepairDrains(d, own, t.at); d.Parent == "" && !slices.Equal(n.Drains, d.Drains) {
			t.putDrained(&n)
			t.enforceDeadlines(&n)
		}
	}
}

// updateRepairDrain drains a node while a repair needs the host. The drain of an operator isn't changed.
func (t nodeRules) updateRepairDrain(old *model.Node, own []*gpu.Device) {
	n, isNeeded, deadline := *old, false, time.Time{}
	for _, d := range own {
		if o := d.RepairOrder; o.IsActive() && o.DrainsHost {
			isNeeded, deadline = true, earliestKnown(deadline, o.Deadline)
		}
	}
	if n.Draining && !n.IsDrainedForRepair || n.Draining == isNeeded && n.DrainDeadline.Equal(deadline) {
		return
	}
	n.Draining, n.IsDrainedForRepair, n.DrainDeadline, n.DrainDeadlinePassed = isNeeded, isNeeded, deadline, false
	t.put(&n)
	if isNeeded {
		t.addEventOf("node.draining", &n, "", "node "+n.Name+" is drained for a reboot that repairs a GPU")
	} else {
		t.addEventOf("node.undrained", &n, "", "node "+n.Name+" isn't drained any more, because the repair of its GPU has ended")
	}
}
