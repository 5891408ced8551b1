package state

import (
	"fmt"
	"iter"
	"slices"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/state/fit"
	"berth/state/memdb"
)

// A device is a GPU, or a MIG slice with its GPU as Parent. A holder is a run with a share of the device, in thousandths
// ("milli"). The placement adds the holder (reserve). After the end of the run the holder stays (markReleasing), until the
// node confirms that no process is left (release).

var devices = &memdb.Table[gpu.Device]{
	Name: "devices",
	Indexes: []memdb.Index[gpu.Device]{
		{Name: "id", Key: func(d *gpu.Device) []byte { return memdb.Key(d.UUID) }},
		{Name: "node", Key: func(d *gpu.Device) []byte { return memdb.Key(d.Node, d.UUID) }},
		// faulty: the devices that are missing or unhealthy
		{Name: "faulty", Key: func(d *gpu.Device) []byte { return memdb.KeyIf(!d.FaultySince.IsZero(), d.UUID) }},
		// suspicious: the devices that get new runs although several runs in a row have failed there
		{Name: "suspicious", Key: func(d *gpu.Device) []byte {
			return memdb.KeyIf(d.RunFailures.AreSuspicious() && d.RunsFailSince.IsZero(), d.UUID)
		}},
		{Name: "drain_due", Key: func(d *gpu.Device) []byte { return dueKey(drainDueAt(d), d.UUID) }},
		// repair: the devices with an active repair, or with the drain of a repair
		{Name: "repair", Key: func(d *gpu.Device) []byte {
			return memdb.KeyIf(d.RepairOrder.IsActive() || d.RepairDrain() != "", d.Node, d.UUID)
		}},
		{Name: "parent", Key: func(d *gpu.Device) []byte { return memdb.KeyIf(d.Parent != "", d.Parent, d.UUID) }},
	},
}

// reserve gives a run all its devices, or none and the reason. This function alone adds
// holders, so it ensures that at most 1000 milli of a device are held.
func (t deviceRules) reserve(run *model.Run, node *model.Node, want []model.DeviceAllocation, epoch gpu.Epoch) (reason, message string) {
	if !matchesRequest(run, want) {
		return "bad_suggestion", "the GPUs chosen by the scheduler don't match the request"
	}

	for _, a := range want {
		d := devices.Get(t, "id", a.UUID)
		if d == nil || d.Node != node.ID {
			return "device_unknown", fmt.Sprintf("GPU %s not found on node %s", a.UUID, node.Name)
		}
		if slices.ContainsFunc(want, func(o model.DeviceAllocation) bool { return o.UUID == d.Parent }) {
			return "bad_suggestion", fmt.Sprintf("can't allocate both MIG slice %s and its parent GPU %s", d.UUID, d.Parent)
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
	device := fit.Device{Status: fit.DeviceStatus(d), HeldMilli: d.HeldMilli(), RelatedHeld: t.isParentOrSliceHeld(d)}
	device.IsExclusive = d.IsExclusive()
	problems := (device.Check(milli) | fit.CheckHardware(&d.Info, &run.Resources)) &^ acceptedDeviceProblems
	onFault := nodes.Get(t, "id", d.Node).Facts.OnFault
	if onFault.AcceptsFaults(run.Spec.OnFault) {
		problems &^= fit.DeviceFaulty
	}

	switch {
	case problems&fit.DeviceUnusable != 0:
		return "device_unusable", fmt.Sprintf("%s is unusable: %s", t.name(d), d.Unusable)
	case problems&(fit.DeviceMissing|fit.DeviceUnhealthy|fit.DeviceFaulty) != 0:
		return "device_unhealthy", fmt.Sprintf("%s is unavailable: %s", t.name(d), withHardwareNames(t, d.Problem().Message))
	case problems&fit.DeviceDrained != 0:
		return "device_drained", t.name(d) + " has been " + d.DescribeDrains()
	case fit.IsKeptOff(d, run, onFault):
		return "device_unhealthy", fmt.Sprintf("%s is limited to single-GPU runs: %s", t.name(d), d.Message)
	case problems&fit.DeviceUnaccepted != 0:
		return model.ReasonWaitingForAcceptance, fmt.Sprintf(
			"%s is new or changed and needs a cluster admin's approval. To accept it: berth admin node accept %s", t.name(d), nodeName(t, d.Node))
	case problems&fit.DeviceBlocked != 0:
		return "device_blocked", fmt.Sprintf("%s is in use by quarantined container %s", t.name(d), d.Blocked)
	case problems&fit.DeviceMismatch != 0:
		return "device_mismatch", fmt.Sprintf("%s (%s of memory) doesn't match the request", t.name(d), words.Size(d.MemoryMiB))
	case d.IsOverused():
		return "waiting_for_gpu", "another run on " + t.name(d) + " is exceeding its GPU memory limit"
	case problems&fit.DeviceFull != 0 && device.IsExclusive:
		return "waiting_for_gpu", fmt.Sprintf("%s is in use, and its compute mode allows only one process", t.name(d))
	case problems&fit.DeviceFull != 0:
		return "waiting_for_gpu", fmt.Sprintf("needs %s of %s, but %s of that GPU is already allocated",
			words.Percent(int64(milli)), t.name(d), words.Percent(int64(device.HeldMilli)))
	case problems&fit.DeviceRelated != 0:
		return "waiting_for_gpu", fmt.Sprintf("%s is unavailable while its parent GPU or one of its MIG slices is in use", t.name(d))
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
		n.Holders[i].Stuck, n.Holders[i].Text = true, withSafeCommand(t, node, rel.Text)
	} else {
		n.Holders = slices.Delete(n.Holders, i, i+1)
	}

	t.put(&n)
	e := model.Event{
		Type:    "device.released",
		Object:  d.UUID,
		Run:     rel.Run,
		Node:    node,
		Message: t.devices.name(d) + " released",
	}

	if rel.Stuck {
		e.Type, e.Reason, e.Message = "device.stuck", "release_unconfirmed", t.name(&n)+": "+n.Holders[i].Message
		e.Serials = t.serials(&n)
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
// faults. A missing device that nothing uses is deleted instead if it is a MIG device, was replaced, or is new hardware
// that no cluster admin has accepted.
func (t deviceRules) put(d *gpu.Device) {
	if d.Parent != "" {
		t.inheritDrains(d)
	}

	old := d.State
	d.State = d.DeriveState()
	if d.State != old {
		d.Since = t.at
	}

	switch faulty := d.Missing || d.FailsAllRuns(); {
	case !faulty:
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
func (t deviceRules) name(d *gpu.Device) string { return deviceName(t, d) }

// require returns the device that a command names.
func (t deviceRules) require(uuid string) (*gpu.Device, error) {
	d := devices.Get(t, "id", uuid)
	if d == nil {
		return nil, model.Errorf(model.CodeNotFound, "GPU %.60q not found", uuid).Advise("To list GPUs: `berth admin device ls`")
	}
	t.result.Object = d.UUID
	return d, nil
}

// holdersOf returns the holders of a GPU and of its slices.
func holdersOf(in memdb.Reader, d *gpu.Device) []gpu.Holder {
	holders := slices.Clone(d.Holders)
	for slice := range devices.Scan(in, "parent", d.UUID) {
		holders = append(holders, slice.Holders...)
	}
	return holders
}

// requireGPU returns the GPU that a command names, and refuses a MIG slice. action names the command in the error.
func (t deviceRules) requireGPU(uuid, action string) (*gpu.Device, error) {
	d, err := t.require(uuid)
	if err == nil && d.Parent != "" {
		return nil, model.InvalidField("uuid", "can't %s a single MIG slice: %s", action, t.name(d)).Advise("Specify its parent GPU, %s", d.Parent)
	}
	return d, err
}

func (v View) Device(uuid string) *gpu.Device { return devices.Get(v.txn, "id", uuid) }

// Devices returns all devices by UUID.
func (v View) Devices() iter.Seq[*gpu.Device] { return devices.Scan(v.txn, "id") }

// NodeDevices returns the devices of a node.
func (v View) NodeDevices(node string) iter.Seq[*gpu.Device] {
	return devices.Scan(v.txn, "node", node)
}
