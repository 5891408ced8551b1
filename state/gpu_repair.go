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

// A repair resets a faulty GPU, or reboots its node, and then tests the GPU. A gpu.RepairOrder tracks the progress. Its
// steps are waiting → resetting → testing, or draining → rebooting → testing if the node has to reboot.
//
// The state machine handles waiting and draining: it keeps new runs off the GPU, and moves on once no run is in the way
// (advanceRepairs). The node carries out the other steps and reports back (applyRepairResult).

// RepairDevice requests the repair of a GPU. Its node resets and tests it once no run is using it. If a repair is
// already in progress, the command can only allow a reboot, add services to stop, or bring the deadline forward.
type RepairDevice struct {
	UUID string `cbor:"1,keyasint"`
	// Reboot allows rebooting the node if a reset doesn't help.
	Reboot bool `cbor:"2,keyasint,omitempty"`
	// StopServices lists the systemd services that may be stopped during the reset.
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

	// Start a new order, or continue with the one in progress.
	node := nodes.Get(t, "id", d.Node)
	name := t.devices.name(d)
	order := gpu.RepairOrder{
		Epoch:  t.epoch(),
		By:     t.env.Principal,
		Step:   gpu.RepairWaiting,
		Since:  t.at,
		GPUs:   gpu.ResetGroup(&d.Info, node.Links), // the GPUs that have to be reset together
		BootID: node.Stamp.BootID,
	}
	inProgress := d.RepairOrder.IsActive()
	if inProgress {
		order = *d.RepairOrder
	}

	// Merge the command's options into the order.
	order.MayReboot = order.MayReboot || c.Reboot
	services := slices.Concat(order.StopServices, c.StopServices)
	slices.Sort(services)
	order.StopServices = slices.Compact(services)

	request := model.RepairDeviceRequest{StopServices: order.StopServices, DeadlineSeconds: c.DeadlineSeconds}
	if err := request.Validate(); err != nil {
		return err
	}

	if c.DeadlineSeconds != nil {
		deadline := t.at.Add(time.Duration(*c.DeadlineSeconds) * time.Second)
		order.Deadline = earliestKnown(order.Deadline, deadline)
	}

	// With exactly two servers, Raft needs both for a quorum.
	if c.Reboot && node.Role == model.NodeServer && memdb.Count(nodes.Scan(t, "id"), isServer) == 2 {
		return model.Errorf(model.CodeConflict,
			"rebooting %s could take down the cluster: it's one of only two servers", node.Name).
			Advise("Add a third server, or omit --reboot and reboot the node yourself")
	}

	if !inProgress {
		if d.NeedsReboot() && !c.Reboot {
			return model.Errorf(model.CodeConflict, "repairing %s requires a node reboot", name).
				Advise("To drain and reboot the node: `berth admin device repair %s --reboot`", d.UUID)
		}
		t.addEventOf("device.repair_started", d, "", "repair of "+name+" requested by "+order.By)
	}

	t.devices.putRepair(d, order)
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

	order := d.RepairOrder
	if !order.IsActive() && !order.HasFailed() {
		return model.Errorf(model.CodeConflict, "%s isn't being repaired", t.devices.name(d))
	}

	// A step that the node is carrying out can't be canceled, unless it hangs or the node is unreachable.
	if t.at.Before(order.CancelableAt()) && nodes.Get(t, "id", d.Node).Reachable {
		return model.Errorf(model.CodeConflict,
			"can't cancel the repair of %s at this step (%s)", t.devices.name(d), order.Step).
			Advise("Try again when the step finishes, or after %s if it hangs", words.Time(order.CancelableAt()))
	}

	t.devices.endRepair(d, *order, gpu.RepairCanceled, "canceled by "+t.env.Principal)
	return nil
}

// putRepair stores a GPU's repair order if it has changed. A change of step also updates the order's Since.
func (t deviceRules) putRepair(d *gpu.Device, order gpu.RepairOrder) {
	if d.RepairOrder != nil && d.RepairOrder.Step != order.Step {
		order.Since = t.at
	}
	if reflect.DeepEqual(d.RepairOrder, &order) {
		return
	}

	updated := *devices.Get(t, "id", d.UUID)
	updated.RepairOrder = &order
	if t.onlyProseDiffers(d.RepairOrder, &order) {
		t.putProse(devices, &updated)
	} else {
		t.put(&updated)
	}
}

// endRepair ends a repair with the given step (succeeded, failed or canceled), and adds the matching event.
func (t deviceRules) endRepair(d *gpu.Device, order gpu.RepairOrder, step gpu.RepairStep, message string) {
	order.Step = step
	order.Message = message
	t.putRepair(d, order)

	switch step {
	case gpu.RepairSucceeded:
		t.resume(devices.Get(t, "id", d.UUID)) // lifts the GPU's suspension, if it has one
		t.addEventOf("device.repaired", d, string(order.Method()), t.name(d)+" repaired: "+message)
	case gpu.RepairFailed:
		t.addEventOf("device.repair_failed", d, string(order.Method()), "failed to repair "+t.name(d)+": "+message)
	default:
		t.addEventOf("device.repair_canceled", d, string(order.Method()), "repair of "+t.name(d)+" "+message)
	}
}

// applyRepairResult applies a node's report on the current step of a repair. result may be nil.
func (t deviceRules) applyRepairResult(node, uuid string, result *gpu.RepairResult) {
	d := devices.Get(t, "id", uuid)
	if result == nil || d == nil || d.Node != node {
		return
	}

	// Ignore the result unless the node is carrying out a step, and the result is for that step of this very repair.
	current := d.RepairOrder
	if !current.IsForNode() || current.Epoch != result.Epoch || current.Step != result.Step {
		return
	}

	next := d.RepairOrderAfter(*result)
	if next.IsActive() {
		t.putRepair(d, next)
	} else {
		t.endRepair(d, next, next.Step, next.Message)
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

	// Update the drains on the nodes that this log entry has changed. Iterate over a copy, because the writes below can
	// add to changedNodes.
	for _, id := range slices.Clone(t.changedNodes) {
		node := nodes.Get(t, "id", id)
		if node == nil {
			continue
		}

		involved := node.IsDrainedForRepair || memdb.First(devices.Scan(t, "repair", id)) != nil
		if involved {
			nodeDevices := slices.Collect(devices.Scan(t, "node", id))
			t.updateRepairDrains(nodeDevices)
			t.nodes.updateRepairDrain(node, nodeDevices)
		}
	}
}

// advanceRepair advances one GPU's active repair, and updates the message that says what it's waiting for.
func (t deviceRules) advanceRepair(d *gpu.Device) {
	order := *d.RepairOrder
	node := nodes.Get(t, "id", d.Node)

	// An order from before a cluster restore may have been canceled after the snapshot was taken.
	if order.Epoch.Incarnation != t.epoch().Incarnation {
		t.endRepair(d, order, gpu.RepairCanceled, "canceled by a cluster restore")
		return
	}

	// First react to what has happened since the last call.
	if order.BootID != node.Stamp.BootID {
		// The node has rebooted. That resets the GPU, no matter who caused it.
		order.Step = gpu.RepairTesting
		order.BootID = node.Stamp.BootID
		order.HasRebooted = true
	} else if order.Step == gpu.RepairWaiting && order.MayReboot && d.NeedsReboot() {
		// A reset won't be enough, so empty the whole node for a reboot.
		order.Step = gpu.RepairDraining
		order.DrainsHost = true
	}

	// Then, if the repair is waiting or draining, move on unless something is still in the way.
	obstacle := ""
	switch order.Step {
	case gpu.RepairWaiting:
		obstacle = t.whyNoReset(node, &order)
		if obstacle == "" {
			order.Step = gpu.RepairResetting
		}
	case gpu.RepairDraining:
		t.stopRunsForReboot(node, &order)
		obstacle = t.whyNoReboot(node, &order)
		if obstacle == "" {
			order.Step = gpu.RepairRebooting
			t.addEventOf("node.rebooting", node, "", "rebooting node "+node.Name+" to repair "+t.name(d))
		}
	}

	order.Message = order.Describe(obstacle)
	t.putRepair(d, order)
}

// whyNoReset returns what a reset is waiting for, or "" if it can go ahead. A stuck run, whose GPU the node can't
// release, isn't an obstacle, because the reset may be what frees the GPU.
func (t deviceRules) whyNoReset(node *model.Node, order *gpu.RepairOrder) string {
	var holders []string
	for d := range devices.Scan(t, "node", node.ID) {
		wholeGPU := cmp.Or(d.Parent, d.UUID) // a MIG slice is reset along with its GPU
		if !slices.Contains(order.GPUs, wholeGPU) {
			continue
		}
		if d.Blocked != "" { // the ID of a quarantined container that's using the device
			return "a quarantined container to be removed (see berth admin node orphans " + node.Name + ")"
		}

		for _, h := range d.Holders {
			if !h.Stuck && !slices.Contains(holders, h.Run) {
				holders = append(holders, h.Run)
			}
		}
	}
	return describeWait(node, order, len(holders))
}

// stopRunsForReboot stops all of a node's runs if the repair's deadline has passed.
func (t deviceRules) stopRunsForReboot(node *model.Node, order *gpu.RepairOrder) {
	if order.Deadline.IsZero() || order.Deadline.After(t.at) {
		return
	}

	message := "node " + node.Name + " is rebooting to repair a GPU"
	for run := range runs.Scan(t, "node", node.ID) {
		if run.Phase.IsActive() {
			t.runs.stop(runs.Get(t, "id", run.ID), model.ReasonNodeDrained, message)
		}
	}
}

// maxVoters is the most servers that vote in Raft. It must match autopilot.MaxVoters.
const maxVoters = 5

// whyNoReboot returns what a reboot is waiting for, or "" if it can go ahead.
func (t deviceRules) whyNoReboot(node *model.Node, order *gpu.RepairOrder) string {
	if len(node.Orphans) > 0 {
		return "a quarantined container to be removed (see berth admin node orphans " + node.Name + ")"
	}

	activeRuns, _ := countActiveAndReleasing(t, node.ID)
	if wait := describeWait(node, order, activeRuns); wait != "" {
		return wait
	}
	if !isServer(node) {
		return ""
	}
	return t.whyNoServerReboot(node)
}

// whyNoServerReboot returns what a server's reboot is waiting for, or "" if it can go ahead. Servers reboot one at a
// time, and only if the others still have a quorum.
func (t deviceRules) whyNoServerReboot(node *model.Node) string {
	isRebooting := func(d *gpu.Device) bool { return d.RepairOrder.IsRebootInProgress() }
	servers := 1 // this one
	unreachable := []string{}
	for other := range nodes.Scan(t, "id") {
		if !isServer(other) || other.ID == node.ID {
			continue
		}
		if memdb.Count(devices.Scan(t, "repair", other.ID), isRebooting) > 0 {
			return "server " + other.Name + " to finish rebooting"
		}

		servers++
		if !other.Reachable {
			unreachable = append(unreachable, other.Name)
		}
	}

	if servers == 1 {
		return "" // waiting can't help the only server
	}

	// This node is about to go down too, so Raft must tolerate one more failure than there are unreachable servers.
	// Assume the worst case, in which all of them are voters.
	voters := min(servers, maxVoters)
	tolerated := (voters - 1) / 2
	if len(unreachable) < tolerated {
		return ""
	}

	// With two servers, no failure is tolerated, so this can be reached even though none is unreachable.
	needed := cmp.Or(strings.Join(unreachable, ", "), "a third server")
	return needed + " to come online (needed for quorum)"
}

// describeWait describes the unreachable node or the runs that a repair is waiting for. It returns "" if there are
// none.
func describeWait(node *model.Node, order *gpu.RepairOrder, runs int) string {
	switch {
	case !node.Reachable:
		return "node " + node.Name + " to come back online"
	case runs == 0:
		return ""
	case order.Deadline.IsZero():
		return words.Count(runs, "run") + " to finish"
	}
	return words.Count(runs, "run") + " to finish (deadline " + words.Time(order.Deadline) + ")"
}

// updateRepairDrains adds and removes drains on a node's GPUs to match the node's repairs. nodeDevices must hold all of
// the node's devices.
func (t deviceRules) updateRepairDrains(nodeDevices []*gpu.Device) {
	for _, d := range nodeDevices {
		updated := *d
		updated.Drains = gpu.WithRepairDrains(d, nodeDevices, t.at)
		isWholeGPU := d.Parent == "" // as opposed to a MIG slice
		if !isWholeGPU || slices.Equal(updated.Drains, d.Drains) {
			continue
		}

		if !t.onlyProseDiffers(d.Drains, updated.Drains) {
			t.putDrained(&updated)
			t.enforceDeadlines(&updated)
			continue
		}

		t.putProse(devices, &updated)
		for old := range devices.Scan(t, "parent", d.UUID) {
			slice := *old
			t.inheritDrains(&slice)
			t.putProse(devices, &slice)
		}
	}
}

// updateRepairDrain is the counterpart of updateRepairDrains for the node itself. It keeps the node drained for as long
// as a repair needs to reboot it, and leaves an operator's drain alone. nodeDevices must hold all of its devices.
func (t nodeRules) updateRepairDrain(old *model.Node, nodeDevices []*gpu.Device) {
	needed := false
	deadline := time.Time{}
	for _, d := range nodeDevices {
		if order := d.RepairOrder; order.IsActive() && order.DrainsHost {
			needed = true
			deadline = earliestKnown(deadline, order.Deadline)
		}
	}

	drainedByOperator := old.Draining && !old.IsDrainedForRepair
	upToDate := old.Draining == needed && old.DrainDeadline.Equal(deadline)
	if drainedByOperator || upToDate {
		return
	}

	node := *old
	node.Draining = needed
	node.IsDrainedForRepair = needed
	node.DrainDeadline = deadline
	node.DrainDeadlinePassed = false
	t.put(&node)

	if needed {
		t.addEventOf("node.draining", &node, "", "draining node "+node.Name+" for a reboot to repair a GPU")
	} else {
		t.addEventOf("node.undrained", &node, "", "node "+node.Name+" is no longer draining: GPU repair ended")
	}
}
