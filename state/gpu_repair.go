package state

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A repair (gpu.RepairOrder) goes through the steps waiting → resetting → testing, or draining → rebooting → testing if
// the node has to reboot. The state handles the first step: it drains the GPU to keep new runs away, and moves on once
// no run is in the way (advanceRepairs). The node carries out the other steps and reports back (applyRepairResult).

// RepairDevice requests the repair of a GPU. Its node resets and tests it once no run is using it. If a repair is
// already in progress, the command can only allow more or bring the deadline forward.
type RepairDevice struct {
	UUID string `cbor:"1,keyasint"`
	// Reboot allows rebooting the node if a reset doesn't help.
	Reboot       bool     `cbor:"2,keyasint,omitempty"`
	StopServices []string `cbor:"3,keyasint,omitempty"`
	// DeadlineSeconds is how long to wait before stopping the runs that are in the way. If it's nil, they're never
	// stopped.
	DeadlineSeconds *int64 `cbor:"4,keyasint,omitempty"`
}

func (c *RepairDevice) apply(t *entryTx) error {
	d, err := t.devices.requireGPU(c.UUID, "repair")
	if err != nil {
		return err
	}

	node := nodes.Get(t, "id", d.Node)
	name := t.devices.name(d)
	o := gpu.RepairOrder{
		Epoch:  t.epoch(),
		By:     t.env.Principal,
		Step:   gpu.RepairWaiting,
		Since:  t.at,
		GPUs:   gpu.ResetGroup(&d.Info, node.Links),
		BootID: node.Stamp.BootID,
	}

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
		return model.Errorf(model.CodeConflict, "rebooting %s could take down the cluster: it's one of only two servers", node.Name).
			Advise("Add a third server, or omit --reboot and reboot the node yourself")
	case isNew && d.NeedsReboot() && !c.Reboot:
		return model.Errorf(model.CodeConflict, "repairing %s requires a node reboot", name).
			Advise("To drain and reboot the node: `berth admin device repair %s --reboot`", d.UUID)
	case isNew:
		t.addEventOf("device.repair_started", d, "", "repair of "+name+" requested by "+o.By)
	}

	t.devices.putRepair(d, o)
	return nil
}

// CancelRepair cancels a repair in progress, or puts a GPU back in service after a failed one. The GPU's faults remain.
type CancelRepair struct {
	UUID string `cbor:"1,keyasint"`
}

func (c *CancelRepair) apply(t *entryTx) error {
	d, err := t.devices.requireGPU(c.UUID, "repair")
	if err != nil {
		return err
	}

	switch o := d.RepairOrder; {
	case !o.IsActive() && !o.HasFailed():
		return model.Errorf(model.CodeConflict, "%s isn't being repaired", t.devices.name(d))
	case t.at.Before(o.CancelableAt()) && nodes.Get(t, "id", d.Node).Reachable:
		return model.Errorf(model.CodeConflict, "can't cancel the repair of %s at this step (%s)", t.devices.name(d), o.Step).
			Advise("Try again when the step finishes, or after %s if it hangs", words.Time(o.CancelableAt()))
	}

	t.devices.endRepair(d, *d.RepairOrder, gpu.RepairCanceled, "canceled by "+t.env.Principal)
	return nil
}

// putRepair stores a GPU's repair order if it has changed.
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
	o.Step = step
	o.Message = message
	t.putRepair(d, o)

	switch step {
	case gpu.RepairSucceeded:
		t.resume(devices.Get(t, "id", d.UUID))
		t.addEventOf("device.repaired", d, string(o.Method()), t.name(d)+" repaired: "+message)
	case gpu.RepairFailed:
		t.addEventOf("device.repair_failed", d, string(o.Method()), "failed to repair "+t.name(d)+": "+message)
	default:
		t.addEventOf("device.repair_canceled", d, string(o.Method()), "repair of "+t.name(d)+" "+message)
	}
}

// applyRepairResult applies a node's report on the current step of a repair. result may be nil.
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

// advanceRepairs moves each repair to its next step if nothing is in the way anymore, and updates the drains that
// repairs need. It runs after every command.
func (t deviceRules) advanceRepairs() {
	for d := range devices.ScanFrom(t, "repair") {
		if d.RepairOrder.IsActive() {
			t.advanceRepair(d)
		}
	}

	// Iterate over a copy, because the writes below can add to changedNodes.
	for _, id := range slices.Clone(t.changedNodes) {
		if n := nodes.Get(t, "id", id); n != nil && (n.IsDrainedForRepair || memdb.First(devices.Scan(t, "repair", id)) != nil) {
			own := slices.Collect(devices.Scan(t, "node", id))
			t.updateRepairDrains(own)
			t.nodes.updateRepairDrain(n, own)
		}
	}
}

// advanceRepair advances one GPU's active repair, and updates the message that says what it's waiting for.
func (t deviceRules) advanceRepair(d *gpu.Device) {
	o, node := *d.RepairOrder, nodes.Get(t, "id", d.Node)
	switch {
	case o.Epoch.Incarnation != t.epoch().Incarnation: // ordered before a restore, and maybe canceled since the snapshot
		t.endRepair(d, o, gpu.RepairCanceled, "canceled by a cluster restore")
		return
	case o.BootID != node.Stamp.BootID: // each boot resets the GPU, whoever has caused the boot
		o.Step = gpu.RepairTesting
		o.BootID = node.Stamp.BootID
		o.HasRebooted = true
	case o.Step == gpu.RepairWaiting && o.MayReboot && d.NeedsReboot():
		o.Step = gpu.RepairDraining
		o.DrainsHost = true
	}

	obstacle := ""
	switch o.Step {
	case gpu.RepairWaiting:
		if obstacle = t.whyNoReset(node, &o); obstacle == "" {
			o.Step = gpu.RepairResetting
		}
	case gpu.RepairDraining:
		t.stopRunsForReboot(node, &o)
		if obstacle = t.whyNoReboot(node, &o); obstacle == "" {
			o.Step = gpu.RepairRebooting
			t.addEventOf("node.rebooting", node, "", "rebooting node "+node.Name+" to repair "+t.name(d))
		}
	}

	o.Message = o.Describe(obstacle)
	t.putRepair(d, o)
}

// whyNoReset returns what a reset is waiting for, or "" if it can go ahead. A stuck run, whose GPU the node can't
// release, isn't an obstacle, because the reset may be what frees the GPU.
func (t deviceRules) whyNoReset(node *model.Node, o *gpu.RepairOrder) string {
	var holders []string
	for d := range devices.Scan(t, "node", node.ID) {
		if !slices.Contains(o.GPUs, cmp.Or(d.Parent, d.UUID)) {
			continue
		}
		if d.Blocked != "" {
			return "a quarantined container to be removed (see berth admin node orphans " + node.Name + ")"
		}

		for _, h := range d.Holders {
			if !h.Stuck && !slices.Contains(holders, h.Run) {
				holders = append(holders, h.Run)
			}
		}
	}
	return describeWait(node, o, len(holders))
}

// stopRunsForReboot stops all of a node's runs if the repair's deadline has passed.
func (t deviceRules) stopRunsForReboot(node *model.Node, o *gpu.RepairOrder) {
	for run := range runs.Scan(t, "node", node.ID) {
		if run.Phase.IsActive() && !o.Deadline.IsZero() && !o.Deadline.After(t.at) {
			t.runs.stop(runs.Get(t, "id", run.ID), model.ReasonNodeDrained, "node "+node.Name+" is rebooting to repair a GPU")
		}
	}
}

// whyNoReboot returns what a reboot waits for; empty: nothing.
func (t deviceRules) whyNoReboot(node *model.Node, o *gpu.RepairOrder) string {
	if len(node.Orphans) > 0 {
		return "a quarantined container to be removed (see berth admin node orphans " + node.Name + ")"
	}

	live, _ := countActiveAndReleasing(t, node.ID)
	if wait := describeWait(node, o, live); wait != "" || !isServer(node) {
		return wait
	}

	servers := 1
	away := []string{}
	for other := range nodes.Scan(t, "id") {
		if !isServer(other) || other.ID == node.ID {
			continue
		}
		if memdb.Count(devices.Scan(t, "repair", other.ID), func(d *gpu.Device) bool { return d.RepairOrder.IsRebootInProgress() }) > 0 {
			return "server " + other.Name + " to finish rebooting"
		}

		servers++
		if !other.Reachable {
			away = append(away, other.Name)
		}
	}

	if voters := min(servers, 5); servers > 1 && len(away) >= (voters-1)/2 { // at most five servers vote, and each absent server may be a voter
		return cmp.Or(strings.Join(away, ", "), "a third server") + " to come online (needed for quorum)"
	}
	return ""
}

// describeWait describes the unreachable node or the runs that a repair is waiting for. It returns "" if there are
// none.
func describeWait(node *model.Node, o *gpu.RepairOrder, runs int) string {
	switch {
	case !node.Reachable:
		return "node " + node.Name + " to come back online"
	case runs == 0:
		return ""
	case o.Deadline.IsZero():
		return words.Count(runs, "run") + " to finish"
	}
	return words.Count(runs, "run") + " to finish (deadline " + words.Time(o.Deadline) + ")"
}

// updateRepairDrains gives each of a node's GPUs the drains that the node's repairs need. own is all of its devices.
func (t deviceRules) updateRepairDrains(own []*gpu.Device) {
	for _, d := range own {
		n := *d
		n.Drains = gpu.WithRepairDrains(d, own, t.at)
		if d.Parent == "" && !slices.Equal(n.Drains, d.Drains) {
			t.putDrained(&n)
			t.enforceDeadlines(&n)
		}
	}
}

// updateRepairDrain keeps a node drained for as long as a repair needs to reboot it. It leaves an operator's drain
// alone. own is all of the node's devices.
func (t nodeRules) updateRepairDrain(old *model.Node, own []*gpu.Device) {
	n := *old
	needed := false
	deadline := time.Time{}
	for _, d := range own {
		if o := d.RepairOrder; o.IsActive() && o.DrainsHost {
			needed, deadline = true, earliestKnown(deadline, o.Deadline)
		}
	}

	isDrainedByOperator := n.Draining && !n.IsDrainedForRepair
	upToDate := n.Draining == needed && n.DrainDeadline.Equal(deadline)
	if isDrainedByOperator || upToDate {
		return
	}

	n.Draining = needed
	n.IsDrainedForRepair = needed
	n.DrainDeadline = deadline
	n.DrainDeadlinePassed = false
	t.put(&n)

	if needed {
		t.addEventOf("node.draining", &n, "", "draining node "+n.Name+" for a reboot to repair a GPU")
	} else {
		t.addEventOf("node.undrained", &n, "", "node "+n.Name+" is no longer draining: GPU repair ended")
	}
}
