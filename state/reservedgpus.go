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
	// Short waits aren't problems: the cleanup after a run (DeviceReleasing), a test, and the setup of the NVSwitches.
	problems := fit.DeviceStatus(d) &^ (fit.DeviceReleasing | fit.DeviceDrained)
	if d.IsBeingTested() || d.Reason == gpu.ReasonFabricStarting {
		problems &^= fit.DeviceUnhealthy | fit.DeviceFaulty
	}
	n := nodes.Get(t, "id", d.Node)
	return problems == 0 && n.FencedAt.IsZero() && (absenceEnd(n).IsZero() || absenceEnd(n).After(t.at))
}

// isReservable reports whether a reservation can have a device. A run could take a GPU through one of its MIG slices, or
// a slice through its GPU. So a GPU that has or can get slices isn't reservable. A slice is reservable only if runs can't
// use its GPU, and the node doesn't slice this GPU on demand. A drained GPU is reservable only if its drain ends before
// the reservation begins.
func (t calendarRules) isReservable(r *model.Reservation, d *gpu.Device) bool {
	if !t.works(d) || !gpu.Matches(r.GPUType, &d.Info) || len(d.MIGProfiles) > 0 || memdb.First(devices.Scan(t, "parent", d.UUID)) != nil {
		return false
	}
	if end := d.DrainEnd(); d.IsDrained() && (end.IsZero() || end.After(r.From)) {
		return false
	}
	if parent := devices.Get(t, "id", d.Parent); parent != nil && (parent.Unusable == "" || len(parent.MIGProfiles) > 0) {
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

// shareOf returns the cores and the memory that go with a device: what the device brings to a run. On a host whose GPUs
// bring nothing, each GPU has an equal part of the whole host, and each slice an equal part of its GPU.
func (t calendarRules) shareOf(d *gpu.Device) fit.Capacity {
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

// findFreeHosts returns the GPUs that a reservation could get on a node, or on all nodes if node is empty.
func (t calendarRules) findFreeHosts(r *model.Reservation, node string, except []string) (hosts []fit.FreeHost) {
	// A GPU can change its node, and its reservation follows only at the next sweep. So the GPUs count, not their nodes.
	for other := range Reservations(t) {
		if other.ID != r.ID && other.Overlaps(r) {
			except = slices.Concat(except, reservedGPUs(other))
		}
	}
	for n := range nodes.Scan(t, "id") {
		if node != "" && n.ID != node {
			continue
		}
		h := fit.FreeHost{IsAway: !absenceEnd(n).IsZero()}
		others := slices.DeleteFunc(bookingsOn(t, n.ID), func(b fit.Booking) bool { return b.ID == r.ID })
		all := slices.Collect(devices.Scan(t, "node", n.ID))
		slices.SortStableFunc(all, func(a, b *gpu.Device) int { return cmp.Compare(a.Index, b.Index) })
		for _, d := range all {
			if !slices.Contains(except, d.UUID) && t.isReservable(r, d) {
				h.GPUs = append(h.GPUs, fit.FreeGPU{UUID: d.UUID, Share: t.shareOf(d)})
			}
		}
		if len(h.GPUs) > 0 {
			h.Calendar = newCalendar(t, n, others)
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// setGPUs fills Hosts and Problem of a reservation, and returns the number of usable GPUs. It leaves out GPUs that don't
// exist any more, and GPUs on nodes that the workspace may not use, because other workspaces need these GPUs. The caller
// writes r.
func (t calendarRules) setGPUs(r *model.Reservation, uuids []string) (usable int) {
	r.Hosts, r.Problem = []model.ReservedHost{}, ""
	for _, uuid := range slices.Sorted(slices.Values(uuids)) {
		d := devices.Get(t, "id", uuid)
		if d == nil || !t.mayUseNodeOf(r, d) && !t.isInUse(r, d) {
			continue
		}
		i := slices.IndexFunc(r.Hosts, func(h model.ReservedHost) bool { return h.Node == d.Node })
		if i < 0 {
			i, r.Hosts = len(r.Hosts), append(r.Hosts, model.ReservedHost{Node: d.Node})
		}
		h, share := &r.Hosts[i], t.shareOf(d)
		h.GPUs, h.CPUMilli, h.MemoryMiB = append(h.GPUs, uuid), h.CPUMilli+share.CPUMilli, h.MemoryMiB+share.MemoryMiB
		if t.isReservable(r, d) || t.isInUse(r, d) {
			usable++
		} else {
			h.Unusable = append(h.Unusable, uuid)
		}
	}
	if usable < r.GPUCount {
		r.Problem = fmt.Sprintf(
			"%s of %d can't be used, and no equal replacement is free: berth device ls and berth node ls show the faults",
			words.Count(r.GPUCount-usable, "GPU"), r.GPUCount)
	}
	return usable
}

// withBetterGPUs returns a reservation with a replacement for GPUs that can't be used; nil: no other choice has more
// usable GPUs. The move is urgent in the last hour (endWarning) before the start and later, or if the reservation has too
// few GPUs left. Otherwise the old GPUs may still recover in time, so a replacement must be complete, must not need more
// hosts, and must be on the requested node.
func (t calendarRules) withBetterGPUs(old *model.Reservation, usable int) *model.Reservation {
	node := old.Node
	isUrgent := !t.at.Before(old.From.Add(-endWarning)) || len(reservedGPUs(old)) < old.GPUCount
	if isUrgent {
		node = ""
	}
	uuids := slices.DeleteFunc(reservedGPUs(old), func(uuid string) bool { return !t.isInUse(old, devices.Get(t, "id", uuid)) })
	uuids = append(uuids, fit.ChooseGPUs(old, t.findFreeHosts(old, node, uuids), old.GPUCount-len(uuids), t.at)...)
	for _, uuid := range reservedGPUs(old) {
		if len(uuids) < old.GPUCount && !slices.Contains(uuids, uuid) {
			uuids = append(uuids, uuid)
		}
	}
	r := *old
	newUsable := t.setGPUs(&r, uuids)
	isFullReplacement := newUsable >= r.GPUCount && len(r.Hosts) <= len(old.Hosts)
	if newUsable <= usable || !isUrgent && !isFullReplacement {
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
