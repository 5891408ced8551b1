package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/state/fit"
	"berth/state/memdb"
)

// A reservation sets aside specific GPUs for its holder, which is a user or a workspace. This file decides which GPUs
// a reservation gets, and moves it to other GPUs when some become unusable.

// maxNodeAbsence is how long a node can be unreachable or not ready before its reservations move. A move can stop runs
// on the new GPUs, so this must be long enough to ride out a restart of berthd.
const maxNodeAbsence = 2 * time.Minute

// absenceEnd returns when a node's reservations will move unless the node comes back. It returns the zero time if the
// node is reachable and ready.
func absenceEnd(n *model.Node) time.Time {
	if n.Reachable && n.Ready {
		return time.Time{}
	}
	return n.Since.Add(maxNodeAbsence)
}

// isWorking reports whether a GPU and its node could serve a run, ignoring any cordon or drain. d may be nil.
func (t calendarRules) isWorking(d *gpu.Device) bool {
	if d == nil {
		return false
	}

	// Short-lived conditions don't count as problems: cleanup after a run (DeviceReleasing), a test in progress and
	// NVSwitch initialization. A run that is using more than its fraction of the GPU doesn't count either.
	problems := fit.DeviceStatus(d) &^ (fit.DeviceReleasing | fit.DeviceDrained)
	if d.IsBeingTested() || d.Reason == gpu.ReasonFabricStarting {
		problems &^= fit.DeviceUnhealthy | fit.DeviceFaulty
	}

	node := nodes.Get(t, "id", d.Node)
	if problems != 0 || !node.FencedAt.IsZero() {
		return false
	}

	// The node must be up, or have been away for less than maxNodeAbsence.
	moveAt := absenceEnd(node)
	return moveAt.IsZero() || moveAt.After(t.at)
}

// isReservable reports whether device d can be part of reservation r.
func (t calendarRules) isReservable(r *model.Reservation, d *gpu.Device) bool {
	if !t.isWorking(d) || !gpu.Matches(r.GPUType, &d.Info) {
		return false
	}

	// A GPU with MIG slices can't be reserved as a whole, because another run could take one of the slices.
	if memdb.First(devices.Scan(t, "parent", d.UUID)) != nil {
		return false
	}

	// A drain has to be over by the time the reservation starts.
	drainEnd := d.DrainEnd()
	if d.IsDrained() && (drainEnd.IsZero() || drainEnd.After(r.From)) {
		return false
	}

	// A MIG slice can't be reserved while its parent GPU is usable, because another run could take the parent.
	if parent := devices.Get(t, "id", d.Parent); parent != nil && parent.Unusable == "" {
		return false
	}

	status := fit.NodeStatus(nodes.Get(t, "id", d.Node))
	return status&(fit.NodeCordoned|fit.NodeDraining) == 0 && t.canUseNodeOf(r, d)
}

// canUseNodeOf reports whether r's workspace is allowed to use the node that d is on.
func (t calendarRules) canUseNodeOf(r *model.Reservation, d *gpu.Device) bool {
	return NodeRuleOf(t, r.Workspace, &model.Resources{}).Allows(nodes.Get(t, "id", d.Node))
}

// canKeepGPU reports whether d can stay in r. The GPU must still exist (d isn't nil), and either r's workspace still
// has access to its node, or the holder is using it.
func (t calendarRules) canKeepGPU(r *model.Reservation, d *gpu.Device) bool {
	return d != nil && (t.canUseNodeOf(r, d) || t.isInUse(r, d))
}

// isInUse reports whether r is active and its holder has a run on d, with none of that run's GPUs broken. Such a GPU
// stays in the reservation, because the run couldn't follow the reservation to other GPUs.
func (t calendarRules) isInUse(r *model.Reservation, d *gpu.Device) bool {
	if !r.IsActive || d == nil {
		return false
	}

	isBroken := func(a model.DeviceAllocation) bool { return !t.isWorking(devices.Get(t, "id", a.UUID)) }
	for _, h := range d.Holders {
		run := runs.Get(t, "id", h.Run)
		if run == nil || !isActiveAndNotStopping(run) || !r.IsHeldBy(run.Workspace, run.User) {
			continue
		}
		if !slices.ContainsFunc(run.Devices, isBroken) {
			return true
		}
	}
	return false
}

// portionOf returns the cores and memory that are reserved along with a device. Normally that is what a run gets by
// default with the device. If the node doesn't set aside cores and memory for its GPUs, the whole node is split evenly
// among its GPUs, and each GPU's share is split evenly among its MIG slices.
func (t calendarRules) portionOf(d *gpu.Device) fit.Capacity {
	if d.LeftHost { // the GPU is no longer in the node
		return fit.Capacity{}
	}

	node := nodes.Get(t, "id", d.Node)
	if part := gpuPartOf(t, node); part.GPUs > 0 {
		return part.Of(&model.Resources{GPUCount: 1, GPUType: d.Type})
	}

	isWholeGPU := func(other *gpu.Device) bool { return other.Parent == "" && !other.LeftHost && !other.Unaccepted }
	gpuCount := memdb.Count(devices.Scan(t, "node", d.Node), isWholeGPU)
	parts := max(1, int64(gpuCount))
	if d.Parent != "" {
		parts *= int64(countRows(devices.Scan(t, "parent", d.Parent)))
	}
	return fit.Capacity{CPUMilli: node.Facts.CPUMilli / parts, MemoryMiB: node.Facts.MemoryMiB / parts}
}

// competes reports whether other is a different reservation that overlaps r in time, so the two can't share a GPU.
func competes(r, other *model.Reservation) bool { return other.ID != r.ID && other.Overlaps(r) }

// findTakenGPUs returns the GPUs that other reservations hold during r's period. It goes by UUID rather than by node,
// because a GPU can move to another node, and its reservation doesn't catch up until the next tick.
func (t calendarRules) findTakenGPUs(r *model.Reservation) (uuids []string) {
	for other := range Reservations(t) {
		if competes(r, other) {
			uuids = append(uuids, reservedGPUs(other)...)
		}
	}
	return uuids
}

// chooseGPUs assigns GPUs to a new or changed reservation. It keeps the GPUs that the holder is using. It takes the
// rest from the first of these sets that is large enough: the preferred GPUs, the GPUs on the reservation's current
// nodes, or all GPUs.
func (t calendarRules) chooseGPUs(r *model.Reservation, preferred []string) error {
	taken := t.findTakenGPUs(r)

	// r.Node is the node that was requested, if any, and r.Nodes is where the reservation is now. Search only the
	// requested node, unless a failure has already moved the reservation to another one.
	onlyNode := r.Node // empty if any node will do
	if slices.ContainsFunc(r.Nodes, func(h model.ReservedHost) bool { return h.Node != r.Node }) {
		onlyNode = ""
	}

	var onCurrentNodes []string // GPU UUIDs
	for _, reserved := range r.Nodes {
		for d := range devices.Scan(t, "node", reserved.Node) {
			onCurrentNodes = append(onCurrentNodes, d.UUID)
		}
	}

	// Of the current GPUs that the reservation can keep, start with those that the holder is using.
	current := slices.DeleteFunc(reservedGPUs(r), func(uuid string) bool {
		return !t.canKeepGPU(r, devices.Get(t, "id", uuid)) || slices.Contains(taken, uuid)
	})
	uuids := fillUp(nil, t.filterInUse(r, current), r.GPUCount)

	// Choose the rest. PreferGPUs narrows the candidates only if enough of them remain.
	missing := r.GPUCount - len(uuids)
	candidates := t.findFreeNodes(r, onlyNode, uuids)
	candidates = fit.PreferGPUs(candidates, preferred, missing)
	candidates = fit.PreferGPUs(candidates, onCurrentNodes, missing)
	uuids = append(uuids, fit.ChooseGPUs(r, candidates, missing, t.at)...)

	// Make up any shortfall from the current GPUs, so that a broken GPU with no replacement doesn't block a change.
	uuids = fillUp(uuids, current, r.GPUCount)
	if len(uuids) < r.GPUCount {
		return t.explainShortfall(r, len(uuids))
	}

	t.setGPUs(r, uuids)
	return nil
}

// filterInUse returns the GPUs in uuids that r's holder is using.
func (t calendarRules) filterInUse(r *model.Reservation, uuids []string) []string {
	return slices.DeleteFunc(slices.Clone(uuids), func(uuid string) bool {
		return !t.isInUse(r, devices.Get(t, "id", uuid))
	})
}

// fillUp appends GPUs from extra to uuids, skipping duplicates, until uuids has count elements.
func fillUp(uuids, extra []string, count int) []string {
	for _, uuid := range extra {
		if len(uuids) < count && !slices.Contains(uuids, uuid) {
			uuids = append(uuids, uuid)
		}
	}
	return uuids
}

// findFreeNodes returns the GPUs that r could get, grouped by node and leaving out those in except. It searches only
// the given node, or all nodes if node is empty.
func (t calendarRules) findFreeNodes(r *model.Reservation, node string, except []string) (found []fit.FreeNode) {
	except = slices.Concat(except, t.findTakenGPUs(r))
	for n := range nodes.Scan(t, "id") {
		if node != "" && n.ID != node {
			continue
		}

		free := fit.FreeNode{IsAway: !absenceEnd(n).IsZero()}
		otherBookings := slices.DeleteFunc(bookingsOn(t, n.ID), func(b fit.Booking) bool { return b.ID == r.ID })

		nodeGPUs := slices.Collect(devices.Scan(t, "node", n.ID))
		slices.SortStableFunc(nodeGPUs, func(a, b *gpu.Device) int { return cmp.Compare(a.Index, b.Index) })
		for _, d := range nodeGPUs {
			if !slices.Contains(except, d.UUID) && t.isReservable(r, d) {
				free.GPUs = append(free.GPUs, fit.FreeGPU{UUID: d.UUID, Portion: t.portionOf(d)})
			}
		}

		if len(free.GPUs) > 0 {
			free.Calendar = newCalendar(t, n, otherBookings)
			t.addStops(r, &free)
			found = append(found, free)
		}
	}
	return found
}

// addStops records how much work each run on the node would lose if it were stopped when r starts.
func (t calendarRules) addStops(r *model.Reservation, node *fit.FreeNode) {
	start := latestOf(r.From, t.at)
	node.Stops = map[string]fit.Stop{}
	for i := range node.Runs {
		run := runs.Get(t, "id", node.Runs[i].Run)
		node.Stops[run.ID] = fit.Stop{ID: cmp.Or(run.Group, run.ID), LostWork: run.LostWork(start)}

		// If the run is due to be stopped for r itself, ignore that stop, because choosing other GPUs would spare it.
		if run.InTheWayOf == r.ID {
			node.Runs[i].StopsAt = time.Time{}
		}
	}
}

// setGPUs sets r.Nodes and r.Problem from a list of GPUs, and returns how many of them are usable. It drops GPUs that
// no longer exist. It also drops unused GPUs on nodes that the workspace has lost access to, because other workspaces
// need them. The caller must store r.
func (t calendarRules) setGPUs(r *model.Reservation, uuids []string) (usable int) {
	r.Nodes = []model.ReservedHost{}
	r.Problem = ""
	for _, uuid := range slices.Sorted(slices.Values(uuids)) {
		d := devices.Get(t, "id", uuid)
		if !t.canKeepGPU(r, d) {
			continue
		}

		i := slices.IndexFunc(r.Nodes, func(h model.ReservedHost) bool { return h.Node == d.Node })
		if i < 0 {
			i = len(r.Nodes)
			r.Nodes = append(r.Nodes, model.ReservedHost{Node: d.Node})
		}

		reserved := &r.Nodes[i]
		portion := t.portionOf(d)
		reserved.GPUs = append(reserved.GPUs, uuid)
		reserved.CPUMilli += portion.CPUMilli
		reserved.MemoryMiB += portion.MemoryMiB
		if t.isReservable(r, d) || t.isInUse(r, d) {
			usable++
		} else {
			reserved.Unusable = append(reserved.Unusable, uuid)
		}
	}

	if usable < r.GPUCount {
		r.Problem = fmt.Sprintf(
			"%d of %s unavailable, and no matching replacement is free. For details, see berth admin device ls and berth admin node ls",
			r.GPUCount-usable, words.Count(r.GPUCount, "GPU"))
	}
	return usable
}

// usableGPUs returns how many of a reservation's GPUs setGPUs has found usable.
func usableGPUs(r *model.Reservation) (n int) {
	for _, reserved := range r.Nodes {
		n += len(reserved.GPUs) - len(reserved.Unusable)
	}
	return n
}

// withBetterGPUs returns a copy of old in which unusable GPUs are replaced. usable is how many usable GPUs old has. It
// returns nil if the reservation should stay where it is, for example because no other choice has more usable GPUs.
func (t calendarRules) withBetterGPUs(old *model.Reservation, usable int) *model.Reservation {
	// A move is urgent if the reservation starts within an hour (endWarning), has already started, or has too few GPUs
	// left. An urgent move can go to any node.
	urgent := !t.at.Before(old.From.Add(-endWarning)) || len(reservedGPUs(old)) < old.GPUCount
	onlyNode := old.Node
	if urgent {
		onlyNode = ""
	}

	// Keep the GPUs that the holder is using, choose the rest again, and make up any shortfall from the old GPUs.
	uuids := t.filterInUse(old, reservedGPUs(old))
	candidates := t.findFreeNodes(old, onlyNode, uuids)
	uuids = append(uuids, fit.ChooseGPUs(old, candidates, old.GPUCount-len(uuids), t.at)...)
	uuids = fillUp(uuids, reservedGPUs(old), old.GPUCount)

	r := *old
	newUsable := t.setGPUs(&r, uuids)
	if newUsable <= usable {
		return nil
	}

	// Until the move is urgent, the old GPUs may still recover in time. So only accept a replacement that is complete
	// and doesn't need more nodes.
	fullReplacement := newUsable >= r.GPUCount && len(r.Nodes) <= len(old.Nodes)
	if !urgent && !fullReplacement {
		return nil
	}
	return &r
}

// reservedGPUs returns the UUIDs of r's GPUs in a new slice.
func reservedGPUs(r *model.Reservation) (uuids []string) {
	for _, reserved := range r.Nodes {
		uuids = append(uuids, reserved.GPUs...)
	}
	return uuids
}
