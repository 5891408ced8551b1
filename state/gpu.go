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

// A device is a GPU, or a MIG slice: a hardware partition of a GPU. A slice's Parent is the UUID of its GPU, and a
// whole GPU's Parent is empty.
//
// A holder is a run that has a share of a device, measured in thousandths ("milli"). A run becomes a holder when it's
// placed (reserve). It remains a holder after it ends (markReleasing), until the node confirms that none of its
// processes are left (release). If the node can't confirm that, the holder is "stuck".

var devices = &memdb.Table[gpu.Device]{
	Name: "devices",
	Indexes: []memdb.Index[gpu.Device]{
		{Name: "id", Key: func(d *gpu.Device) []byte { return memdb.Key(d.UUID) }},
		{Name: "node", Key: func(d *gpu.Device) []byte { return memdb.Key(d.Node, d.UUID) }},
		// Devices that are missing or unhealthy.
		{Name: "faulty", Key: func(d *gpu.Device) []byte { return memdb.KeyIf(!d.FaultySince.IsZero(), d.UUID) }},
		// Devices that still accept new runs, although several runs in a row have failed on them.
		{Name: "suspicious", Key: func(d *gpu.Device) []byte {
			return memdb.KeyIf(d.RunFailures.AreSuspicious() && d.RunsFailSince.IsZero(), d.UUID)
		}},
		{Name: "drain_due", Key: func(d *gpu.Device) []byte { return dueKey(drainDueAt(d), d.UUID) }},
		// Devices that are being repaired, or are drained for a repair.
		{Name: "repair", Key: func(d *gpu.Device) []byte {
			return memdb.KeyIf(d.RepairOrder.IsActive() || d.RepairDrain() != "", d.Node, d.UUID)
		}},
		{Name: "parent", Key: func(d *gpu.Device) []byte { return memdb.KeyIf(d.Parent != "", d.Parent, d.UUID) }},
	},
}

// reserve makes a run a holder of all the devices in want, or of none, in which case it returns the reason. No other
// function adds holders, so the checks here ensure that no more than 1000 milli of a device are ever held.
func (t deviceRules) reserve(
	run *model.Run, node *model.Node, want []model.DeviceAllocation, epoch gpu.Epoch,
) (reason, message string) {
	if !matchesRequest(run, want) {
		return "bad_suggestion", "the GPUs chosen by the scheduler don't match the request"
	}

	for _, a := range want {
		d := devices.Get(t, "id", a.UUID)
		if d == nil || d.Node != node.ID {
			return "device_unknown", fmt.Sprintf("GPU %s not found on node %s", a.UUID, node.Name)
		}

		isParent := func(other model.DeviceAllocation) bool { return other.UUID == d.Parent }
		if slices.ContainsFunc(want, isParent) {
			return "bad_suggestion",
				fmt.Sprintf("can't allocate both MIG slice %s and its parent GPU %s", d.UUID, d.Parent)
		}

		if reason, message := t.check(d, run, a.Milli); reason != "" {
			return reason, message
		}
	}

	for _, a := range want {
		updated := *devices.Get(t, "id", a.UUID)
		updated.Holders = append(slices.Clone(updated.Holders), gpu.Holder{Run: run.ID, Milli: a.Milli, Epoch: epoch})
		t.put(&updated)
	}
	return "", ""
}

// matchesRequest reports whether the devices are distinct, and match the number and share that the run asked for.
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

// acceptedDeviceProblems are the problems that check ignores. The scheduler avoids devices with these problems, but the
// state doesn't enforce that.
const acceptedDeviceProblems = fit.DeviceVendor | fit.DeviceReleasing | fit.DeviceStuck

// check returns why a run can't hold milli thousandths of a device right now. The reason is empty if it can.
func (t deviceRules) check(d *gpu.Device, run *model.Run, milli int) (reason, message string) {
	device := fit.Device{
		Status:      fit.DeviceStatus(d),
		HeldMilli:   d.HeldMilli(),
		RelatedHeld: t.isParentOrSliceHeld(d),
		IsExclusive: d.IsExclusive(),
	}
	problems := device.Check(milli) | fit.CheckHardware(&d.Info, &run.Resources)
	problems &^= acceptedDeviceProblems

	onFault := nodes.Get(t, "id", d.Node).Facts.OnFault
	if onFault.AcceptsFaults(run.Spec.OnFault) {
		problems &^= fit.DeviceFaulty
	}

	switch {
	case problems&fit.DeviceUnusable != 0:
		return "device_unusable", fmt.Sprintf("%s is unusable: %s", t.name(d), d.Unusable)
	case problems&(fit.DeviceMissing|fit.DeviceUnhealthy|fit.DeviceFaulty) != 0:
		problem := withHardwareNames(t, d.Problem().Message)
		return "device_unhealthy", fmt.Sprintf("%s is unavailable: %s", t.name(d), problem)
	case problems&fit.DeviceDrained != 0:
		return "device_drained", t.name(d) + " has been " + d.DescribeDrains()
	case fit.IsKeptOff(d, run, onFault): // the run needs several GPUs, and this one can't work with others
		return "device_unhealthy", fmt.Sprintf("%s is limited to single-GPU runs: %s", t.name(d), d.Message)
	case problems&fit.DeviceUnaccepted != 0:
		return model.ReasonWaitingForAcceptance, fmt.Sprintf(
			"%s is new or changed and needs a cluster admin's approval. To accept it: berth admin node accept %s",
			t.name(d), nodeName(t, d.Node))
	case problems&fit.DeviceBlocked != 0:
		return "device_blocked", fmt.Sprintf("%s is in use by quarantined container %s", t.name(d), d.Blocked)
	case problems&fit.DeviceMismatch != 0:
		return "device_mismatch",
			fmt.Sprintf("%s (%s of memory) doesn't match the request", t.name(d), words.Size(d.MemoryMiB))
	case d.IsOverused():
		return "waiting_for_gpu", "another run on " + t.name(d) + " is exceeding its GPU memory limit"
	case problems&fit.DeviceFull != 0 && device.IsExclusive:
		return "waiting_for_gpu", fmt.Sprintf("%s is in use, and its compute mode allows only one process", t.name(d))
	case problems&fit.DeviceFull != 0:
		return "waiting_for_gpu", fmt.Sprintf("needs %s of %s, but %s of that GPU is already allocated",
			words.Percent(int64(milli)), t.name(d), words.Percent(int64(device.HeldMilli)))
	case problems&fit.DeviceRelated != 0:
		return "waiting_for_gpu",
			fmt.Sprintf("%s is unavailable while its parent GPU or one of its MIG slices is in use", t.name(d))
	}
	return "", ""
}

// isParentOrSliceHeld reports whether any run holds this slice's GPU, or one of this GPU's slices. A GPU and its slices
// can't be held at the same time.
func (t deviceRules) isParentOrSliceHeld(d *gpu.Device) bool {
	isHeld := func(o *gpu.Device) bool { return o != nil && o.Node == d.Node && len(o.Holders) > 0 }
	if d.Parent != "" && isHeld(devices.Get(t, "id", d.Parent)) {
		return true
	}
	return memdb.Count(devices.Scan(t, "parent", d.UUID), isHeld) > 0
}

// markReleasing marks a finished run's devices as waiting for the node to confirm that the run's processes are gone.
func (t deviceRules) markReleasing(run *model.Run) {
	for _, a := range run.Devices {
		d := devices.Get(t, "id", a.UUID)
		if d == nil {
			continue
		}

		updated := *d
		updated.Holders = slices.Clone(updated.Holders)
		for i := range updated.Holders {
			if updated.Holders[i].Run == run.ID {
				updated.Holders[i].Releasing = true
			}
		}
		t.put(&updated)
	}
}

// release applies a node's report that a finished run has let go of a device, or that the device is stuck. A report
// can't release the devices of an active run.
func (t deviceRules) release(node string, rel *model.DeviceRelease) {
	d := devices.Get(t, "id", rel.Device)
	if d == nil || d.Node != node {
		return
	}
	run := runs.Get(t, "id", rel.Run)
	if run != nil && !run.Phase.IsTerminal() {
		return
	}

	i := slices.IndexFunc(d.Holders, func(h gpu.Holder) bool { return h.Run == rel.Run && h.Epoch == rel.Epoch })
	if i < 0 {
		return
	}
	if rel.Stuck && d.Holders[i].Stuck {
		return // already reported
	}

	updated := *d
	updated.Holders = slices.Clone(updated.Holders)
	if rel.Stuck {
		updated.Holders[i].Stuck = true
		updated.Holders[i].Text = withSafeCommand(t, node, rel.Text)
	} else {
		updated.Holders = slices.Delete(updated.Holders, i, i+1)
	}
	t.put(&updated)

	e := model.Event{
		Type:    "device.released",
		Object:  d.UUID,
		Run:     rel.Run,
		Node:    node,
		Message: t.devices.name(d) + " released",
	}
	if rel.Stuck {
		e.Type = "device.stuck"
		e.Reason = "release_unconfirmed"
		e.Message = t.name(&updated) + ": " + updated.Holders[i].Message
		e.Serials = t.serials(&updated)
	}

	t.addEvent(e)
	t.updateUnreleased(run)
}

// updateUnreleased clears a finished run's Unreleased flag once it no longer holds any device. run may be nil.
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

	updated := *run
	updated.Unreleased = false
	t.runs.put(&updated)
}

// put stores a device, after updating its derived fields State, Since and FaultySince. If the device is missing, unused
// and not worth remembering, put deletes it instead.
func (t deviceRules) put(d *gpu.Device) {
	if d.Parent != "" {
		t.inheritDrains(d)
	}

	oldState := d.State
	d.State = d.DeriveState()
	if d.State != oldState {
		d.Since = t.at
	}

	faulty := d.Missing || d.FailsAllRuns()
	if !faulty {
		d.FaultySince = time.Time{}
	} else if d.FaultySince.IsZero() {
		d.FaultySince = t.at
	}

	// A missing device is normally kept so that admins can see it. That's pointless for a MIG slice, a GPU that was
	// replaced, or hardware that no admin ever approved.
	forgettable := d.Parent != "" || d.ReplacedBy != "" || d.Unaccepted
	unused := len(d.Holders) == 0 && d.Blocked == "" // Blocked names a quarantined container that's using the device
	if d.Missing && forgettable && unused {
		devices.Delete(t, d)
		return
	}
	devices.Put(t, d)
}

// name returns the name of a device for messages.
func (t deviceRules) name(d *gpu.Device) string { return deviceName(t, d) }

// require returns the device with the given UUID, or an error if there is none. It also sets the device as the Object
// in the command's result.
func (t deviceRules) require(uuid string) (*gpu.Device, error) {
	d := devices.Get(t, "id", uuid)
	if d == nil {
		return nil, model.Errorf(model.CodeNotFound, "GPU %.60q not found", uuid).
			Advise("To list GPUs: `berth admin device ls`")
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

// requireGPU is like require, but rejects a MIG slice. action is the verb for the error message.
func (t deviceRules) requireGPU(uuid, action string) (*gpu.Device, error) {
	d, err := t.require(uuid)
	if err != nil {
		return nil, err
	}
	if d.Parent != "" {
		return nil, model.InvalidField("uuid", "can't %s a single MIG slice: %s", action, t.name(d)).
			Advise("Specify its parent GPU, %s", d.Parent)
	}
	return d, nil
}

// Device returns the GPU or MIG slice with the given UUID, or nil if there is none.
func (v View) Device(uuid string) *gpu.Device { return devices.Get(v.txn, "id", uuid) }

// Devices returns all devices, sorted by UUID.
func (v View) Devices() iter.Seq[*gpu.Device] { return devices.Scan(v.txn, "id") }

// NodeDevices returns the devices of a node.
func (v View) NodeDevices(node string) iter.Seq[*gpu.Device] {
	return devices.Scan(v.txn, "node", node)
}
