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

// A repair (gpu.RepairOrder) has the steps waiting → resetting → testing, or with a reboot of the host, draining →
// rebooting → testing. The state keeps new runs away by drains, and ends the first step when no run is in the way
// (advanceRepairs). The node carries out the other steps, and reports their results (applyRepairResult).

// RepairDevice orders the repair of a GPU: its node resets and tests the GPU when no run uses the GPU any more. For a
// repair in progress, the command only adds permissions or shortens the wait.
type RepairDevice struct {
	UUID            string   `cbor:"1,keyasint"`
	Reboot          bool     `cbor:"2,keyasint,omitempty"` // the host may be rebooted if a reset doesn't help
	StopServices    []string `cbor:"3,keyasint,omitempty"`
	DeadlineSeconds *int64   `cbor:"4,keyasint,omitempty"` // until the runs in the way are stopped; nil: never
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

// CancelRepair ends a repair in progress, or lets runs use a GPU again whose repair has failed. Faults of the GPU stay.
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

// whyNoReset returns what a reset waits for; empty: nothing. A run whose GPU the node can't release (Stuck) is no
// obstacle: the reset may free the GPU.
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

// stopRunsForReboot stops the runs of a host if the deadline of its repair has passed.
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

// describeWait returns the runs or the node that a repair waits for; empty: none.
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

// updateRepairDrains gives the GPUs of a node the drains that follow from their repairs.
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

// updateRepairDrain drains a node while a repair needs the host. The drain of an operator isn't changed.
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
