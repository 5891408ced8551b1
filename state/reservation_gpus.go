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

// A reservation keeps certain GPUs for its holder, a user or a workspace, during a period. This file decides which GPUs a
// reservation can have, and moves the reservation to other GPUs if some become unusable.

// maxNodeAbsence is how long a node may be unreachable or not ready until its reservations move. A move can stop runs on
// the new GPUs, so a restart of berthd must not cause a move.
const maxNodeAbsence = 2 * time.Minute

// absenceEnd returns when the reservations of a node move unless the node comes back; zero: the node is there.
func absenceEnd(n *model.Node) time.Time {
	if n.Reachable && n.Ready {
		return time.Time{}
	}
	return n.Since.Add(maxNodeAbsence)
}

// works reports whether a GPU and its node could serve a run, apart from a cordon or a drain. d may be nil.
func (t calendarRules) works(d *gpu.Device) bool {
	if d == nil {
		return false
	}
	// Short waits aren't problems: the cleanup after a run (DeviceReleasing), a test, a run above its GPU fraction, and the
	// setup of the NVSwitches.
	problems := fit.DeviceStatus(d) &^ (fit.DeviceReleasing | fit.DeviceDrained)
	if d.IsBeingTested() || d.Reason == gpu.ReasonFabricStarting {
		problems &^= fit.DeviceUnhealthy | fit.DeviceFaulty
	}
	n := nodes.Get(t, "id", d.Node)
	return problems == 0 && n.FencedAt.IsZero() && (absenceEnd(n).IsZero() || absenceEnd(n).After(t.at))
}

// isReservable reports whether a reservation can have a device. A run could take a GPU through one of its MIG slices, or
// a slice through its GPU. So a GPU that has slices isn't reservable, and a slice is reservable only if runs can't use
// its GPU. A drained GPU is reservable only if its drain ends before the reservation begins.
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

// competes reports whether another reservation overlaps a reservation, so that the two can't have the same GPU.
func competes(r, other *model.Reservation) bool { return other.ID != r.ID && other.Overlaps(r) }

// findTakenGPUs returns the GPUs that other reservations have in the period of a reservation. A GPU can change its node,
// and its reservation follows only at the next tick. So the GPUs count, not their nodes.
func (t calendarRules) findTakenGPUs(r *model.Reservation) (uuids []string) {
	for other := range Reservations(t) {
		if competes(r, other) {
			uuids = append(uuids, reservedGPUs(other)...)
		}
	}
	return uuids
}

// chooseGPUs gives a new or changed reservation its GPUs. It keeps the GPUs that the holder uses, and then takes the
// preferred GPUs, GPUs of the present hosts, or any GPUs: the first of these groups that is large enough.
func (t calendarRules) chooseGPUs(r *model.Reservation, preferred []string) error {
	node, taken, onOwnHosts := r.Node, t.findTakenGPUs(r), []string(nil)
	for _, h := range r.Hosts {
		if h.Node != r.Node { // the reservation has left the requested node after a failure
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

// filterInUse returns those of some GPUs of a reservation that its holder uses.
func (t calendarRules) filterInUse(r *model.Reservation, uuids []string) []string {
	return slices.DeleteFunc(slices.Clone(uuids), func(uuid string) bool { return !t.isInUse(r, devices.Get(t, "id", uuid)) })
}

// fillUp adds further GPUs to a list until the list has count GPUs.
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

// addStops notes what the stop of each run of a host would cost at the start of a reservation.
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

// setGPUs fills Hosts and Problem of a reservation, and returns the number of usable GPUs. It leaves out GPUs that don't
// exist any more, and GPUs on nodes that the workspace may not use, because other workspaces need these GPUs. The caller
// writes r.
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

// withBetterGPUs returns a reservation with a replacement for GPUs that can't be used; nil: no other choice has more
// usable GPUs. The move is urgent in the last hour (endWarning) before the start and later, or if the reservation has too
// few GPUs left. Otherwise the old GPUs may still recover in time, so a replacement must be complete, must not need more
// hosts, and must be on the requested node.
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

func reservedGPUs(r *model.Reservation) (uuids []string) {
	for _, h := range r.Hosts {
		uuids = append(uuids, h.GPUs...)
	}
	return uuids
}
