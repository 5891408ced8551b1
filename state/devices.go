package state

import (
	"fmt"
	"slices"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/state/fit"
	"berth/state/memdb"
)

var devices = &memdb.Table[gpu.Device]{Name: "devices", Indexes: []memdb.Index[gpu.Device]{
	{Name: "id", Key: func(d *gpu.Device) []byte { return memdb.Key(d.UUID) }},
	{Name: "node", Key: func(d *gpu.Device) []byte { return memdb.Key(d.Node, d.UUID) }},
	// faulty: the devices that are missing or unhealthy
	{Name: "faulty", Key: func(d *gpu.Device) []byte { return memdb.KeyIf(!d.FaultySince.IsZero(), d.UUID) }},
	// suspicious: the devices that get new runs although several runs in a row have failed there
	{Name: "suspicious", Key: func(d *gpu.Device) []byte {
		return memdb.KeyIf(d.RunFailures.AreSuspicious() && d.RunsFailSince.IsZero(), d.UUID)
	}},
	{Name: "drain_due", Key: func(d *gpu.Device) []byte { return dueKey(drainDueAt(d), d.UUID) }},
	{Name: "review", Key: func(d *gpu.Device) []byte { return dueKey(d.ReviewAt, d.UUID) }},
	// repair: the devices with an active repair, or with the drain of a repair
	{Name: "repair", Key: func(d *gpu.Device) []byte {
		return memdb.KeyIf(d.RepairOrder.IsActive() || d.RepairDrain() != "", d.Node, d.UUID)
	}},
	{Name: "parent", Key: func(d *gpu.Device) []byte { return memdb.KeyIf(d.Parent != "", d.Parent, d.UUID) }},
}}

// reserve gives a run all its devices, or none and the reason. This function alone adds
// holders, so it ensures that at most 1000 milli of a device are held.
func (t deviceRules) reserve(run *model.Run, node *model.Node, want []model.DeviceAllocation, epoch gpu.Epoch) (reason, message string) {
	if !matchesRequest(run, want) {
		return "bad_suggestion", "the scheduler's choice doesn't match the request"
	}
	for _, a := range want {
		d := devices.Get(t, "id", a.UUID)
		if d == nil || d.Node != node.ID {
			return "device_unknown", fmt.Sprintf("%s has no GPU %s", node.Name, a.UUID)
		}
		if slices.ContainsFunc(want, func(o model.DeviceAllocation) bool { return o.UUID == d.Parent }) {
			return "bad_suggestion", fmt.Sprintf("GPU %s is a slice of %s: a run can't have both", d.UUID, d.Parent)
		}
		if reason, message = t.check(d, run, a.Milli); reason != "" {
			return reason, message
		}
	}
	for _, a := range want {
		n := *devices.Get(t, "id", a.UUID)
		n.Holders = append(slices.Clone(n.Holders), gpu.Holder{Run: run.ID, Milli: a.Milli, Epoch: epoch})
		t.put(&n)
	}
	return "", ""
}

// matchesRequest reports whether devices are distinct, and whether their number and shares are what a run asks for.
func matchesRequest(run *model.Run, want []model.DeviceAllocation) bool {
	seen := map[string]bool{}
	for _, a := range want {
		if a.Milli != run.Resources.MilliPerGPU() || seen[a.UUID] {
			return false
		}
		seen[a.UUID] = true
	}
	return len(want) == run.Resources.GPUCount
}

// acceptedDeviceProblems are the problems that check ignores. Only the scheduler avoids devices with these problems.
const acceptedDeviceProblems = fit.DeviceVendor | fit.DeviceReleasing | fit.DeviceStuck

// check returns why a run can't hold a share of a device now; empty: the run can hold it. milli
// is the share in thousandths.
func (t deviceRules) check(d *gpu.Device, run *model.Run, milli int) (reason, message string) {
	device := fit.Device{Status: fit.DeviceStatus(d) | fit.SliceStatus(devices.Get(t, "id", d.Parent), d.UUID), HeldMilli: d.HeldMilli(), RelatedHeld: t.isParentOrSliceHeld(d)}
	device.IsExclusive = d.IsExclusive()
	problems := (device.Check(milli) | fit.CheckHardware(&d.Info, &run.Resources)) &^ acceptedDeviceProblems
	onFault := nodes.Get(t, "id", d.Node).Facts.OnFault
	if onFault.AcceptsFaults(run.Spec.OnFault) {
		problems &^= fit.DeviceFaulty
	}
	switch {
	case problems&fit.DeviceUnusable != 0:
		return "device_unusable", fmt.Sprintf("%s can't be used: %s", t.name(d), d.Unusable)
	case problems&(fit.DeviceMissing|fit.DeviceUnhealthy|fit.DeviceFaulty) != 0:
		return "device_unhealthy", fmt.Sprintf("%s can't be used: %s", t.name(d), d.Problem().Message)
	case problems&fit.DeviceDrained != 0:
		return "device_drained", t.name(d) + " is " + d.DescribeDrains()
	case fit.IsKeptOff(d, run, onFault):
		return "device_unhealthy", fmt.Sprintf("%s takes only runs with one GPU: %s", t.name(d), d.Message)
	case problems&fit.DeviceUnaccepted != 0:
		return model.ReasonWaitingForAcceptance, fmt.Sprintf("%s is new or has changed, and a cluster admin must accept it first: berth node accept %s", t.name(d), nodeName(t, d.Node))
	case problems&fit.DeviceBlocked != 0:
		return "device_blocked", fmt.Sprintf("%s is held by the quarantined container %s", t.name(d), d.Blocked)
	case problems&fit.DeviceRemoved != 0:
		return "waiting_for_gpu", fmt.Sprintf("%s is being removed to make room for another slice", t.name(d))
	case problems&fit.DeviceMismatch != 0:
		return "device_mismatch", fmt.Sprintf("%s with %s doesn't match the request", t.name(d), words.Size(d.MemoryMiB))
	case problems&fit.DeviceFull != 0 && device.IsExclusive:
		return "waiting_for_gpu", fmt.Sprintf("another run holds %s, whose compute mode allows only one process", t.name(d))
	case problems&fit.DeviceFull != 0:
		return "waiting_for_gpu", fmt.Sprintf("other runs hold %s of %s, and the run needs %s", words.Percent(int64(device.HeldMilli)), t.name(d), words.Percent(int64(milli)))
	case problems&fit.DeviceRelated != 0:
		return "waiting_for_gpu", fmt.Sprintf("%s is held through its parent or its slices", t.name(d))
	}
	return "", ""
}

// isParentOrSliceHeld reports whether a run holds the parent of a slice, or a slice of a
// parent. A device and its slices can't be held at once.
func (t deviceRules) isParentOrSliceHeld(d *gpu.Device) bool {
	isHeld := func(o *gpu.Device) bool { return o != nil && o.Node == d.Node && len(o.Holders) > 0 }
	return d.Parent != "" && isHeld(devices.Get(t, "id", d.Parent)) || memdb.Count(devices.Scan(t, "parent", d.UUID), isHeld) > 0
}

// markReleasing marks the devices of an ended run: their node still has to confirm that nothing
// of the run is left.
func (t deviceRules) markReleasing(run *model.Run) {
	for _, a := range run.Devices {
		d := devices.Get(t, "id", a.UUID)
		if d == nil {
			continue
		}
		n := *d
		n.Holders = slices.Clone(n.Holders)
		for i := range n.Holders {
			if n.Holders[i].Run == run.ID {
				n.Holders[i].Releasing = true
			}
		}
		t.put(&n)
	}
}

// release removes an ended run from a device, or marks the device as stuck, as the node has
// reported. A report can't release the devices of an active run.
func (t deviceRules) release(node string, rel *model.DeviceRelease) {
	d := devices.Get(t, "id", rel.Device)
	run := runs.Get(t, "id", rel.Run)
	if d == nil || d.Node != node || run != nil && !run.Phase.IsTerminal() {
		return
	}
	i := slices.IndexFunc(d.Holders, func(h gpu.Holder) bool { return h.Run == rel.Run && h.Epoch == rel.Epoch })
	if i < 0 || rel.Stuck && d.Holders[i].Stuck {
		return
	}
	n := *d
	n.Holders = slices.Clone(n.Holders)
	if rel.Stuck {
		n.Holders[i].Stuck, n.Holders[i].Message = true, gpu.WithNodeName(rel.Message, nodeName(t, node))
	} else {
		n.Holders = slices.Delete(n.Holders, i, i+1)
	}
	t.put(&n)
	e := model.Event{Type: "device.released", Object: d.UUID, Run: rel.Run, Node: node, Message: "its run has released " + t.devices.name(d)}
	if rel.Stuck {
		e.Type, e.Reason, e.Message = "device.stuck", "release_unconfirmed", t.name(&n)+": "+n.Holders[i].Message
	}
	t.addEvent(e)
	t.updateUnreleased(run)
}

// updateUnreleased marks an ended run as released when none of its devices is held any more.
func (t deviceRules) updateUnreleased(run *model.Run) {
	if run == nil || !run.Unreleased {
		return
	}
	for _, a := range run.Devices {
		d := devices.Get(t, "id", a.UUID)
		if d != nil && slices.ContainsFunc(d.Holders, func(h gpu.Holder) bool { return h.Run == run.ID }) {
			return
		}
	}
	n := *run
	n.Unreleased = false
	t.runs.put(&n)
}

// put writes a device with the state that follows from the other fields, and with the time since which the device has
// faults. A missing device that nothing uses is deleted instead if it is a MIG device, was replaced, or was never accepted.
func (t deviceRules) put(d *gpu.Device) {
	if d.Parent != "" {
		t.inheritDrains(d)
	}
	old := d.State
	d.State = d.DeriveState()
	if d.State != old {
		d.Since = t.at
	}
	switch isFaulty := d.Missing || d.FailsAllRuns(); {
	case !isFaulty:
		d.FaultySince = time.Time{}
	case d.FaultySince.IsZero():
		d.FaultySince = t.at
	}
	if d.Missing && (d.Parent != "" || d.ReplacedBy != "" || d.Unaccepted) && len(d.Holders) == 0 && d.Blocked == "" {
		devices.Delete(t, d)
		return
	}
	devices.Put(t, d)
}

// name returns the name of a device for messages.
func (t deviceRules) name(d *gpu.Device) string { return d.NameOn(nodeName(t, d.Node)) }

// setInventory stores the devices that the driver of a node lists. A device that isn't listed
// any more stays, marked as missing, since a run may hold it. A device of another node stays
// there, unless it has left its host.
func (t deviceRules) setInventory(node *model.Node, inv *gpu.Inventory) {
	listed, added := map[string]bool{}, map[string]string{}
	var foreign, moved []string
	from := ""
	for _, info := range inv.Devices {
		listed[info.UUID] = true
		n := gpu.Device{Info: info, Node: node.ID, Health: gpu.Healthy, Since: t.at, Unaccepted: node.Role == model.NodeWorker}
		switch old := devices.Get(t, "id", info.UUID); {
		case old == nil:
			added[info.PCIBusID] = info.UUID
		case old.Node == node.ID:
			n = *old
			n.Info, n.Missing, n.LeftHost, n.ReplacedBy = info, false, false, ""
		case old.LeftHost && len(old.Holders) == 0:
			moved, from = append(moved, info.UUID), old.Node
			n.Drains = old.Drains // a move to another host repairs no card
			t.nodes.revokeGPU(old)
			added[info.PCIBusID] = info.UUID
		default:
			foreign = append(foreign, info.UUID)
			continue
		}
		if n.ListedAtBoot != node.Stamp.BootID {
			n.SliceOrder = n.SliceOrder.WithoutFailure()
		}
		n.ListedAtBoot = node.Stamp.BootID
		t.applySliceable(&n, inv.Sliceable)
		t.put(&n)
	}
	if len(moved) > 0 {
		t.addEvent(model.Event{Type: "device.moved", Object: moved[0], Node: node.ID,
			Message: fmt.Sprintf("%s moved from node %s to node %s", shortList(moved), nodeName(t, from), node.Name)})
	}
	if len(foreign) > 0 {
		t.addConflictEvent(node, foreign)
	}
	t.markMissing(node, listed, added)
	t.deleteMissing(node)
}

// addConflictEvent tells the operator that a node lists devices of other nodes.
func (t deviceRules) addConflictEvent(node *model.Node, uuids []string) {
	owner := nodeName(t, devices.Get(t, "id", uuids[0]).Node)
	t.addEvent(model.Event{Type: "device.conflict", Object: uuids[0], Node: node.ID, Reason: "on_another_node",
		Message: fmt.Sprintf("node %s lists %s of node %s: nothing was changed. If the hardware was moved: boot %s with at least one other GPU, or run berth node remove %s. Then restart berthd on %s",
			node.Name, shortList(uuids), owner, owner, owner, node.Name)})
}

// markMissing marks the devices of a node that aren't listed. A GPU leaves a host only while the
// host is off. So a device has left its host if the driver doesn't list it after a boot. An empty
// list doesn't count: the driver may not work. added has the GPUs that are new on the node, by PCI
// address.
func (t deviceRules) markMissing(node *model.Node, listed map[string]bool, added map[string]string) {
	var missing []*gpu.Device
	var names []string
	for d := range devices.Scan(t, "node", node.ID) {
		hasLeft := len(listed) > 0 && d.ListedAtBoot != node.Stamp.BootID
		if listed[d.UUID] || d.Missing && d.LeftHost == hasLeft {
			continue
		}
		n := *d
		n.Missing, n.LeftHost = true, hasLeft
		if hasLeft && d.Parent == "" && d.PCIBusID != "" {
			n.ReplacedBy = added[d.PCIBusID]
		}
		t.put(&n)
		t.explainBroken(&n)
		switch {
		case n.ReplacedBy != "":
			t.nodes.revokeGPU(&n)
			t.addEvent(model.Event{Type: "device.replaced", Object: n.ReplacedBy, Node: node.ID,
				Message: fmt.Sprintf("%s was replaced: %s is in the place of %s", t.name(&n), n.ReplacedBy, n.UUID)})
		case !d.Missing && devices.Get(t, "id", d.UUID) != nil:
			missing, names = append(missing, &n), append(names, t.name(&n))
		}
	}
	if len(missing) == 0 {
		return
	}
	t.addEventOf("device.missing", missing[0], gpu.ReasonMissing, "the driver doesn't list "+shortList(names)+" any more")
	t.addRunFaults(missing...)
}

// deleteMissing deletes missing devices while a node has more than model.MaxNodeDevices. New MIG
// slices have new UUIDs, and a node may invent any number. Devices in use stay.
func (t deviceRules) deleteMissing(node *model.Node) {
	all := slices.Collect(devices.Scan(t, "node", node.ID))
	excess := len(all) - model.MaxNodeDevices
	for _, d := range all {
		if excess > 0 && d.Missing && len(d.Holders) == 0 && d.Blocked == "" {
			devices.Delete(t, d)
			excess--
		}
	}
}

// setHealth stores the health of a device as its node has judged it.
func (t deviceRules) setHealth(node string, h *model.DeviceHealth) {
	d := devices.Get(t, "id", h.Device)
	if d == nil || d.Node != node {
		return
	}
	d = t.setNotices(d, joinNotices(d.Notices, h.Notices))
	n := *d
	if h.Verification != nil {
		result := *h.Verification
		result.At = t.at
		n.Verification = &result
	}
	n.Health, n.Reason, n.Message, n.Severity, n.Repair = h.Health, h.Reason, h.Message, h.Severity, h.Repair
	// A test is no fault, but a device with a fault stays unhealthy until the end of its test.
	hadFault := d.Health != gpu.Healthy && (d.IsBeingTested() || !gpu.IsRoutine(d.Reason))
	if n.IsBeingTested() && !hadFault {
		n.Health = gpu.Healthy
	}
	if d.Health == n.Health && d.Reason == h.Reason && d.Severity == h.Severity {
		if d.Message != h.Message || d.Repair != h.Repair || h.Verification != nil { // more is known about the same fault
			t.put(&n)
		}
		return
	}
	n.Since = t.at
	t.put(&n)
	t.explainBroken(&n)
	message := t.name(&n) + ": " + h.Message
	if h.Health == gpu.Healthy {
		message = t.name(&n) + " works again"
	}
	if !gpu.IsRoutine(h.Reason) && (hadFault || h.Health != gpu.Healthy) {
		t.addEventOf("device."+string(h.Health), &n, h.Reason, message)
	}
	t.addRunFaults(&n)
}

// setNotices stores the notices of a device, and returns the new row. A notice with a new reason gets an event.
func (t deviceRules) setNotices(d *gpu.Device, notices []gpu.Notice) *gpu.Device {
	if slices.Equal(d.Notices, notices) {
		return d
	}
	n := *d
	n.Notices = notices
	t.put(&n)
	for _, notice := range notices {
		if !slices.ContainsFunc(d.Notices, func(old gpu.Notice) bool { return old.Reason == notice.Reason }) {
			t.addEventOf("device.notice", &n, notice.Reason, t.name(&n)+": "+notice.Message)
		}
	}
	return &n
}

// setBlocked marks the devices that quarantined containers use. The order in which a node
// reports devices and containers doesn't matter.
func (t deviceRules) setBlocked(node string, orphans []model.Orphan) {
	by := map[string]string{}
	for _, o := range orphans {
		for _, uuid := range o.Devices {
			by[uuid] = o.Container
		}
	}
	for d := range devices.Scan(t, "node", node) {
		if d.Blocked != by[d.UUID] {
			n := *d
			n.Blocked = by[d.UUID]
			t.put(&n)
		}
	}
}
