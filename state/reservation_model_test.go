package state

import (
	"fmt"
	"slices"
	"time"

	"pgregory.net/rapid"

	"berth/gpu"
	"berth/model"
)

// reserve makes or deletes a reservation, places a waiting run on reserved GPUs, or ticks. Reservations are few and
// short, since other runs need GPUs too.
func (m *modelRun) reserve(t *rapid.T) {
	all, now := collect(Reservations(m.view())), unixMicro(m.now+m.skew)
	switch what := upTo(t, 7, "what"); {
	case len(all) == 0 && what > 4:
		m.beat(t)
	case what == 2:
		m.reserveInTheWay(t)
	case what == 3 && len(all) > 0:
		m.breakReserved(t, one(t, all, "reservation"))
	case len(all) == 0 || what == 0 && len(all) < 3:
		c := &CreateReservation{ID: m.newID(t, "v", nil), Workspace: oneOf(t, m.workspaceIDs()), User: one(t, []string{"", "root", "alice", "bob"}, "holder"),
			GPUCount: one(t, []int{1, 1, 1, 2, 2, 4, 0, 9}, "GPUs"), Seconds: within(t, -60, 3600, "length")}
		if rapid.Bool().Draw(t, "later") {
			c.From = now.Add(time.Duration(within(t, -120, 7200, "start")) * time.Second)
		}
		m.do(t, c, m.caller(t, model.RoleClusterAdmin))
	case what == 1:
		m.do(t, &DeleteReservation{ID: one(t, all, "reservation").ID}, m.caller(t, model.RoleClusterAdmin))
	case what == 5:
		m.changeReservation(t, one(t, all, "reservation"))
	case what == 4:
		m.do(t, &Tick{}, m.caller(t, model.RoleSystem))
	default:
		r, cmd := one(t, all, "reservation"), &PlaceRuns{}
		for run := range m.view().PendingRuns() {
			if len(r.Nodes) > 0 && run.Resources.GPUCount == 1 && len(cmd.Placements) < 3 {
				gpus := []model.DeviceAllocation{{UUID: one(t, r.Nodes[0].GPUs, "GPU"), Milli: run.Resources.MilliPerGPU()}}
				cmd.Placements = append(cmd.Placements, placement(m.view(), run.ID, Suggestion{Node: r.Nodes[0].Node, Devices: gpus}))
			}
		}
		m.do(t, cmd, m.caller(t, model.RoleSystem))
	}
}

// changeReservation changes the size, the holder or the period of a reservation.
func (m *modelRun) changeReservation(t *rapid.T, r *model.Reservation) {
	m.do(t, one(t, []*UpdateReservation{
		{ID: r.ID, GPUCount: new(upTo(t, 4, "GPUs"))},
		{ID: r.ID, Workspace: oneOf(t, m.workspaceIDs()), User: new(one(t, []string{"", "alice", "bob"}, "holder"))},
		{ID: r.ID, From: r.From.Add(time.Duration(within(t, -3600, 3600, "shift")) * time.Second)},
		{ID: r.ID, StartsNow: true},
		{ID: r.ID, Seconds: within(t, -60, 7200, "length")},
	}, "change"), m.caller(t, model.RoleClusterAdmin))
}

// reserveInTheWay reserves the GPUs of a node with an active run for a short time, from now on or soon.
func (m *modelRun) reserveInTheWay(t *rapid.T) {
	for run := range m.view().AllRuns() {
		if isActiveAndNotStopping(run) && len(run.Devices) > 0 {
			c := &CreateReservation{ID: m.newID(t, "v", nil), Workspace: run.Workspace, User: "root", Node: run.Node, GPUCount: 2 + upTo(t, 2, "more"),
				From: unixMicro(m.now + m.skew + within(t, 0, 60e6, "soon")), Seconds: 120}
			m.do(t, c, rootCaller)
			m.now += within(t, 0, 90e6, "later")
			break
		}
	}
	m.do(t, &Tick{}, m.caller(t, model.RoleSystem))
}

// breakReserved lets a reserved GPU be broken during a Tick.
func (m *modelRun) breakReserved(t *rapid.T, r *model.Reservation) {
	for _, h := range r.Nodes[:min(1, len(r.Nodes))] {
		if m.view().Node(h.Node) == nil || m.boots[h.Node] == nil {
			continue
		}
		for _, health := range []gpu.Health{gpu.Unhealthy, gpu.Healthy} {
			m.report(t, h.Node, func(r *model.Report) { r.Health = []model.DeviceHealth{{Device: h.GPUs[0], Health: health}} })
			m.do(t, &Tick{}, m.caller(t, model.RoleSystem))
		}
	}
}

func isHolder(r *model.Reservation, run *model.Run) bool {
	return run.Workspace == r.Workspace && (r.User == "" || r.User == run.User)
}

// usesGPUOf reports whether a run has a GPU of a reservation. Unusable GPUs count only with withUnusable.
func usesGPUOf(r *model.Reservation, run *model.Run, withUnusable bool) bool {
	return slices.ContainsFunc(r.Nodes, func(h model.ReservedHost) bool {
		return h.Node == run.Node && slices.ContainsFunc(run.Devices, func(a model.DeviceAllocation) bool {
			return slices.Contains(h.GPUs, a.UUID) && (withUnusable || !slices.Contains(h.Unusable, a.UUID))
		})
	})
}

// isInOwnReservations reports whether a run has GPUs, and all of them are reserved for its user now.
func isInOwnReservations(v View, run *model.Run) bool {
	var own []string
	for r := range Reservations(v) {
		if isHolder(r, run) && r.Covers(v.At()) {
			own = append(own, reservedGPUs(r)...)
		}
	}
	return len(run.Devices) > 0 && !slices.ContainsFunc(run.Devices, func(a model.DeviceAllocation) bool { return !slices.Contains(own, a.UUID) })
}

// endsBy reports whether a run that began at a time has ended by a later time, by its max duration or its lifetime.
func endsBy(v View, run *model.Run, began, by time.Time) bool {
	inst := v.Instance(run.Instance)
	return run.Spec.MaxDuration > 0 && !began.Add(maxDuration(run)).After(by) || inst != nil && !inst.ToBeDeletedAt.IsZero() && !inst.ToBeDeletedAt.After(by)
}

// reservationsHold checks I25: no GPU is in two reservations at a time, a reservation ends with its workspace, no run
// is placed into the reservation of somebody else, and a run is stopped for a reservation only after a warning.
func reservationsHold(before, after View, cmd Command) error {
	all := collect(Reservations(after))
	for i, r := range all {
		if w := after.Workspace(r.Workspace); w.IsArchived() || len(reservedGPUs(r)) > r.GPUCount {
			return fmt.Errorf("I25: reservation %+v is too large, or its workspace is archived", r)
		}
		for _, other := range all[:i] {
			if r.From.Before(other.Until) && other.From.Before(r.Until) &&
				slices.ContainsFunc(reservedGPUs(r), func(uuid string) bool { return slices.Contains(reservedGPUs(other), uuid) }) {
				return fmt.Errorf("I25: reservations %+v and %+v have the same GPU at the same time", r, other)
			}
		}
	}
	_, places := cmd.(*PlaceRuns)
	for old, run := range changes(before, after, runs) {
		switch {
		case old == nil || run == nil:
		case places && old.Node == "" && run.Node != "":
			if r := findOverlap(after, all, run); r != nil {
				return fmt.Errorf("I25: run %s of %s was placed into reservation %+v", run.ID, run.User, r)
			}
		case run.StopReason == model.ReasonReserved && old.StopReason == "":
			r := FindReservation(after, run.InTheWayOf)
			if r == nil || isHolder(r, run) || run.Warnings.Of(model.ReasonReserved) == nil || after.At().Add(stopGrace(run)).Before(r.From) {
				return fmt.Errorf("I25: run %s of %s was stopped for reservation %+v", run.ID, run.User, r)
			}
		}
	}
	return nil
}

// findOverlap returns a reservation of others whose GPUs a run that was just placed would use too soon, or without a
// warning. A job with a max duration needs its time, up to 12 hours.
func findOverlap(v View, all []*model.Reservation, run *model.Run) *model.Reservation {
	needed := time.Minute
	if run.Kind == model.KindJob && run.Spec.MaxDuration > 0 && v.Instance(run.Instance).Spec.MaxDuration > 0 {
		needed = min(maxDuration(run), 12*time.Hour)
	}
	for _, r := range all {
		if isHolder(r, run) || !usesGPUOf(r, run, true) || !r.Until.After(v.At()) || r.From.After(v.At()) && endsBy(v, run, v.At(), r.From) {
			continue
		}
		followsOwn := slices.ContainsFunc(all, func(own *model.Reservation) bool {
			return isHolder(own, run) && own.Covers(v.At()) && !own.Until.After(r.From)
		})
		unwarned := usesGPUOf(r, run, false) && isActiveAndNotStopping(run) && run.Warnings.Of(model.ReasonReserved) == nil
		if unwarned || !followsOwn && r.From.Before(v.At().Add(needed)) {
			return r
		}
	}
	return nil
}

// calendarTicked checks I26: when no Tick is due, no reservation is over, the runs of others on the GPUs of an active
// reservation are stopping or in the minute of their warning, the other runs of others leave its cores free,
// and runs without an end are warned.
func calendarTicked(_, v View, _ Command) error {
	all := collect(Reservations(v))
	if len(all) == 0 || !v.calendarDueAt().After(v.At()) {
		return nil
	}
	for _, r := range all {
		if !r.Until.After(v.At()) || r.IsActive == r.From.After(v.At()) {
			return fmt.Errorf("I26: reservation %+v is out of date at %s", r, v.At())
		}
		for _, h := range r.Nodes {
			cores := h.CPUMilli
			for run := range v.NodeRuns(h.Node) {
				if !isActiveAndNotStopping(run) || isHolder(r, run) {
					continue
				}
				if w := run.Warnings.Of(model.ReasonReserved); w != nil && !w.EndsAt.After(v.At().Add(time.Minute+stopGrace(run))) {
					continue
				}
				cores += run.Resources.CPUMilli
				warned := run.Warnings.Of(model.ReasonReserved) != nil && !run.Warnings.Of(model.ReasonReserved).EndsAt.After(r.From)
				began := earliestKnown(run.Times.Assigned, run.Times.Starting, run.Times.Running) // the clock may have been reset
				if usesGPUOf(r, run, false) && (r.IsActive || !warned && !endsBy(v, run, began, r.From)) {
					return fmt.Errorf("I26: run %s of %s stays on a GPU of reservation %+v", run.ID, run.User, r)
				}
			}
			if total := v.Node(h.Node).Facts.CPUMilli; r.IsActive && len(h.Unusable) < len(h.GPUs) && cores > total {
				return fmt.Errorf("I26: reservation %+v and the runs of others need %d of %d milli-cores", r, cores, total)
			}
		}
	}
	return nil
}

// noteReservations counts the situations with reservations.
func (p paths) noteReservations(before, after View, cmd Command) {
	_, ticked := cmd.(*Tick)
	for old, r := range changes(before, after, reservations) {
		p.count(old == nil, "reserved")
		p.count(r == nil && ticked, "reservation ended")
		p.count(old != nil && r != nil && slices.ContainsFunc(reservedGPUs(r),
			func(uuid string) bool { return !slices.Contains(reservedGPUs(old), uuid) }), "reservation moved")
	}
	for old, run := range changes(before, after, runs) {
		if old == nil || run == nil {
			continue
		}
		p.count(run.Reason == model.ReasonWaitingForReservation && old.Reason != run.Reason, "kept off a reservation")
		p.count(run.StopReason == model.ReasonReserved && old.StopReason == "", "stopped for a reservation")
		for r := range Reservations(after) {
			placed := old.Node == "" && usesGPUOf(r, run, true)
			p.count(placed && !isHolder(r, run), "placed before a reservation")
			p.count(placed && isHolder(r, run), "placed in an own reservation")
		}
	}
}

func hasMemberAsHolder(v View, r *model.Reservation) bool {
	m := v.Member(r.Workspace, r.User)
	return r.User == "" || m != nil && m.Role != ""
}

// holdersAreMembers checks the part of I25 that depends on the caller: a reservation is for a member of its workspace,
// unless somebody with cluster admin rights has taken it for themselves.
func holdersAreMembers(before, after View, cmd Command, by Caller) error {
	if _, restores := cmd.(*RestoreSnapshot); restores {
		return nil
	}

	for r := range Reservations(after) {
		old := FindReservation(before, r.ID)
		sameHolder := old != nil && old.Workspace == r.Workspace && old.User == r.User
		takenEarlier := sameHolder && !hasMemberAsHolder(before, old)
		takenNow := !sameHolder && by.Principal == r.User && by.isClusterAdmin()

		if !hasMemberAsHolder(after, r) && !takenEarlier && !takenNow {
			return fmt.Errorf("I25: reservation %s is for %s, who is no member", r.ID, r.User)
		}
	}
	return nil
}
