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

// works reports whether a GPU and its node could serve a run, ignoring any cordon or drain. d may be nil.
func (t calendarRules) works(d *gpu.Device) bool {
	if d == nil {
		return false
	}

	// Conditions that pass quickly don't count as problems: cleanup after a run (DeviceReleasing), a test in progress,
	// a run that exceeds its GPU fraction, and NVSwitch initialization.
	problems := fit.DeviceStatus(d) &^ (fit.DeviceReleasing | fit.DeviceDrained)
	if d.IsBeingTested() || d.Reason == gpu.ReasonFabricStarting {
		problems &^= fit.DeviceUnhealthy | fit.DeviceFaulty
	}
	n := nodes.Get(t, "id", d.Node)
	return problems == 0 && n.FencedAt.IsZero() && (absenceEnd(n).IsZero() || absenceEnd(n).After(t.at))
}

// isReservable reports whether device d can be part of reservation r.
func (t calendarRules) isReservable(r *model.Reservation, d *gpu.Device) bool {
	if !t.works(d) || !gpu.Matches(r.GPUType, &d.Info) || memdb.First(devices.Scan(t, "parent", d.UUID)) != nil {
		return false
	}
	if end := d.DrainEnd(); d.IsDrained() && (end.IsZero() || end.After(r.From)) {
		return false
	}
	if parent := devices.Get(t, "id", d.Parent); parent != nil && parent.Unusable == "" {
		return false
	}
	return fit.NodeStatus(nodes.Get(t, "id", d.Node))&(fit.NodeCordoned|fit.NodeDraining) == 0 && t.mayUseNodeOf(r, d)
}

// mayUseNodeOf reports whether the workspace of a reservation may use the node of a device.
func (t calendarRules) mayUseNodeOf(r *model.Reservation, d *gpu.Device) bool {
	return NodeRuleOf(t, r.Workspace, &model.Resources{}).Allows(nodes.Get(t, "id", d.Node))
}

// isInUse reports whether a run of the holder uses a GPU of an active reservation, and all GPUs of the run work. Such a
// GPU stays in the reservation, since the run would not follow a move.
func (t calendarRules) isInUse(r *model.Reservation, d *gpu.Device) bool {
	return r.IsActive && d != nil && slices.ContainsFunc(d.Holders, func(h gpu.Holder) bool {
		run := runs.Get(t, "id", h.Run)
		return run != nil && isActiveAndNotStopping(run) && r.IsHeldBy(run.Workspace, run.User) &&
			!slices.ContainsFunc(run.Devices, func(a model.DeviceAllocation) bool { return !t.works(devices.Get(t, "id", a.UUID)) })
	})
}

// portionOf returns the cores and the memory that go with a device: what the device brings to a run. On a host whose GPUs
// bring nothing, each GPU has an equal part of the whole host, and each slice an equal part of its GPU.
func (t calendarRules) portionOf(d *gpu.Device) fit.Capacity {
	if d.LeftHost {
		return fit.Capacity{}
	}

	node := nodes.Get(t, "id", d.Node)
	if part := gpuPartOf(t, node); part.GPUs > 0 {
		return part.Of(&model.Resources{GPUCount: 1, GPUType: d.Type})
	}

	parts := max(1, int64(memdb.Count(devices.Scan(t, "node", d.Node), func(o *gpu.Device) bool { return o.Parent == "" && !o.LeftHost && !o.Unaccepted })))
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
	node, taken, onOwnHosts := r.Node, t.findTakenGPUs(r), []string(nil)
	for _, h := range r.Hosts {
		// If a failure has already moved the reservation off the requested node, any node will do.
		if h.Node != r.Node {
			node = ""
		}
		for d := range devices.Scan(t, "node", h.Node) {
			onOwnHosts = append(onOwnHosts, d.UUID)
		}
	}

	own := slices.DeleteFunc(reservedGPUs(r), func(uuid string) bool {
		d := devices.Get(t, "id", uuid)
		return d == nil || !t.mayUseNodeOf(r, d) && !t.isInUse(r, d) || slices.Contains(taken, uuid)
	})

	uuids := fillUp(nil, t.filterInUse(r, own), r.GPUCount)
	missing := r.GPUCount - len(uuids)
	hosts := fit.PreferGPUs(fit.PreferGPUs(t.findFreeHosts(r, node, uuids), preferred, missing), onOwnHosts, missing)

	// Own GPUs that are broken and have no replacement don't prevent a change.
	uuids = fillUp(append(uuids, fit.ChooseGPUs(r, hosts, missing, t.at)...), own, r.GPUCount)
	if len(uuids) < r.GPUCount {
		return t.explainShortfall(r, len(uuids))
	}

	t.setGPUs(r, uuids)
	return nil
}

// filterInUse returns the GPUs in uuids that r's holder is using.
func (t calendarRules) filterInUse(r *model.Reservation, uuids []string) []string {
	return slices.DeleteFunc(slices.Clone(uuids), func(uuid string) bool { return !t.isInUse(r, devices.Get(t, "id", uuid)) })
}

// fillUp appends GPUs from extra to uuids, skipping duplicates, until uuids has count elements.
func fillUp(uuids, further []string, count int) []string {
	for _, uuid := range further {
		if len(uuids) < count && !slices.Contains(uuids, uuid) {
			uuids = append(uuids, uuid)
		}
	}
	return uuids
}

// findFreeHosts returns the GPUs that a reservation could get on a node, or on all nodes if node is empty.
func (t calendarRules) findFreeHosts(r *model.Reservation, node string, except []string) (hosts []fit.FreeNode) {
	except = slices.Concat(except, t.findTakenGPUs(r))
	for n := range nodes.Scan(t, "id") {
		if node != "" && n.ID != node {
			continue
		}

		h := fit.FreeNode{IsAway: !absenceEnd(n).IsZero()}
		others := slices.DeleteFunc(bookingsOn(t, n.ID), func(b fit.Booking) bool { return b.ID == r.ID })

		all := slices.Collect(devices.Scan(t, "node", n.ID))
		slices.SortStableFunc(all, func(a, b *gpu.Device) int { return cmp.Compare(a.Index, b.Index) })
		for _, d := range all {
			if !slices.Contains(except, d.UUID) && t.isReservable(r, d) {
				h.GPUs = append(h.GPUs, fit.FreeGPU{UUID: d.UUID, Portion: t.portionOf(d)})
			}
		}

		if len(h.GPUs) > 0 {
			h.Calendar = newCalendar(t, n, others)
			t.addStops(r, &h)
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// addStops records how much work each run on the node would lose if it were stopped when r starts.
func (t calendarRules) addStops(r *model.Reservation, h *fit.FreeNode) {
	h.Stops = map[string]fit.Stop{}
	for i := range h.Runs {
		run := runs.Get(t, "id", h.Runs[i].Run)
		h.Stops[run.ID] = fit.Stop{ID: cmp.Or(run.Group, run.ID), LostWork: run.LostWork(latestOf(r.From, t.at))}
		if run.InTheWayOf == r.ID { // other GPUs would spare the run
			h.Runs[i].StopsAt = time.Time{}
		}
	}
}

// setGPUs sets r.Hosts and r.Problem from a list of GPUs, and returns how many of them are usable. It drops GPUs that
// no longer exist. It also drops unused GPUs on nodes that the workspace has lost access to, because other workspaces
// need them. The caller must store r.
func (t calendarRules) setGPUs(r *model.Reservation, uuids []string) (usable int) {
	r.Hosts = []model.ReservedHost{}
	r.Problem = ""
	for _, uuid := range slices.Sorted(slices.Values(uuids)) {
		d := devices.Get(t, "id", uuid)
		if d == nil || !t.mayUseNodeOf(r, d) && !t.isInUse(r, d) {
			continue
		}

		i := slices.IndexFunc(r.Hosts, func(h model.ReservedHost) bool { return h.Node == d.Node })
		if i < 0 {
			i = len(r.Hosts)
			r.Hosts = append(r.Hosts, model.ReservedHost{Node: d.Node})
		}

		h := &r.Hosts[i]
		portion := t.portionOf(d)
		h.GPUs = append(h.GPUs, uuid)
		h.CPUMilli = h.CPUMilli + portion.CPUMilli
		h.MemoryMiB = h.MemoryMiB + portion.MemoryMiB
		if t.isReservable(r, d) || t.isInUse(r, d) {
			usable++
		} else {
			h.Unusable = append(h.Unusable, uuid)
		}
	}

	if usable < r.GPUCount {
		r.Problem = fmt.Sprintf(
			"%d of %s unavailable, and no matching replacement is free. For details, see berth admin device ls and berth admin node ls",
			r.GPUCount-usable, words.Count(r.GPUCount, "GPU"))
	}
	return usable
}

// withBetterGPUs returns a copy of old in which unusable GPUs are replaced. usable is how many usable GPUs old has. It
// returns nil if the reservation should stay where it is, for example because no other choice has more usable GPUs.
func (t calendarRules) withBetterGPUs(old *model.Reservation, usable int) *model.Reservation {
	node := old.Node
	urgent := !t.at.Before(old.From.Add(-endWarning)) || len(reservedGPUs(old)) < old.GPUCount
	if urgent {
		node = ""
	}

	uuids := t.filterInUse(old, reservedGPUs(old))
	uuids = append(uuids, fit.ChooseGPUs(old, t.findFreeHosts(old, node, uuids), old.GPUCount-len(uuids), t.at)...)
	r := *old
	newUsable := t.setGPUs(&r, fillUp(uuids, reservedGPUs(old), old.GPUCount))
	isFullReplacement := newUsable >= r.GPUCount && len(r.Hosts) <= len(old.Hosts)
	if newUsable <= usable || !urgent && !isFullReplacement {
		return nil
	}
	return &r
}

// reservedGPUs returns the UUIDs of r's GPUs in a new slice.
func reservedGPUs(r *model.Reservation) (uuids []string) {
	for _, h := range r.Hosts {
		uuids = append(uuids, h.GPUs...)
	}
	return uuids
}
