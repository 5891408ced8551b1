package lab

import (
	"slices"
	"time"

	"berth/model"
	"berth/state"
)

// This file works out whether a queued run could start, so that the lab's checks don't have to ask the scheduler. All
// GPUs are equal, and cores, memory and storage never run out, so it is enough to count GPUs.

// gpuCounts holds a GPU count for each node, in the order of lab.nodes.
type gpuCounts []int

// findFreeGPUs counts the working GPUs that no run holds and that user could take.
//
// It leaves out the GPUs of other users' reservations that start at or before reservedBy. With an empty user, every
// reservation is another user's. With a zero reservedBy, no reservation counts.
//
// If isGone isn't nil, the runs that it selects are treated as finished.
func (l *lab) findFreeGPUs(user string, reservedBy time.Time, isGone func(*model.Run) bool) gpuCounts {
	var reserved []string
	for r := range state.Reservations(l.View()) {
		if r.User == user || r.From.After(reservedBy) {
			continue
		}
		for _, n := range r.Nodes {
			reserved = append(reserved, n.GPUs...)
		}
	}

	free := make(gpuCounts, len(l.nodes))
	for i, n := range l.nodes {
		if n.down || n.draining {
			continue
		}

		isUsable := func(uuid string) bool { return !n.brokenGPUs[uuid] && !slices.Contains(reserved, uuid) }
		for _, uuid := range n.gpus {
			if isUsable(uuid) {
				free[i]++
			}
		}

		for _, run := range n.runs {
			for _, d := range run.Devices {
				if isUsable(d.UUID) && (isGone == nil || !isGone(run)) {
					free[i]--
				}
			}
		}
	}
	return free
}

// ownReservationStart returns the time from which all of a run's GPUs are reserved for its user, or the zero time if
// some of them aren't reserved.
func (l *lab) ownReservationStart(run *model.Run) time.Time {
	var allReservedFrom time.Time
	for _, d := range run.Devices {
		reservedFrom := l.gpuReservationStart(run.User, d.UUID)
		if reservedFrom.IsZero() {
			return time.Time{}
		}
		if reservedFrom.After(allReservedFrom) {
			allReservedFrom = reservedFrom
		}
	}
	return allReservedFrom
}

// gpuReservationStart returns the start of user's earliest reservation of a GPU, or the zero time if there is none.
// Reservations that have ended don't count.
func (l *lab) gpuReservationStart(user, uuid string) (earliest time.Time) {
	hasGPU := func(n model.ReservedHost) bool { return slices.Contains(n.GPUs, uuid) }
	for r := range state.Reservations(l.View()) {
		isOwn := r.User == user && r.Until.After(l.now) && slices.ContainsFunc(r.Nodes, hasGPU)
		if isOwn && (earliest.IsZero() || r.From.Before(earliest)) {
			earliest = r.From
		}
	}
	return earliest
}

// take subtracts a queued run's GPUs from free, choosing the fullest node that has enough. For a gang, whose w.Size
// runs start together, it does that for each run. It reports whether everything fits. If not, free is unchanged.
func (l *lab) take(free gpuCounts, w *waitingRun) bool {
	if slices.Max(free) < w.job.gpus {
		return false
	}

	rest := slices.Clone(free)
	for range max(1, w.Size) {
		best := -1
		for i, n := range l.nodes {
			fits := rest[i] >= w.job.gpus && (w.job.node == "" || w.job.node == n.name)
			if fits && (best < 0 || rest[i] < rest[best]) {
				best = i
			}
		}

		if best < 0 {
			return false
		}
		rest[best] -= w.job.gpus
	}

	copy(free, rest)
	return true
}

// queuedRunMightFit reports whether some node has enough free GPUs for a queued run that isn't held back by a limit. It
// ignores reservations, so the run might still be unable to start.
func (l *lab) queuedRunMightFit() bool {
	mostFree := slices.Max(l.findFreeGPUs("", time.Time{}, nil))
	for run := range l.View().PendingRuns() {
		if run.Resources.GPUCount <= mostFree && !model.Code(run.Reason).IsAdmission() {
			return true
		}
	}
	return false
}

// usage counts the GPUs that active runs hold. Each run is counted twice: under its user's name and under its
// workspace's ID.
type usage map[string]int64

func (l *lab) findUsage() usage {
	u := usage{}
	for _, n := range l.nodes {
		for _, run := range n.runs {
			if run.Phase.IsActive() && run.Workspace == classWorkspace.id { // the only workspace with limits on GPUs
				u.add(run, len(run.Devices))
			}
		}
	}
	return u
}

func (u usage) add(run *model.Run, gpus int) {
	u[run.User] += int64(gpus)
	u[run.Workspace] += int64(gpus)
}

// isHeld reports whether a run couldn't start even on an empty node, because of a limit, a budget, a retry delay, or a
// disk on a node that is down. Only for budgets does it trust the reason that berth gives for the wait.
func (l *lab) isHeld(w *waitingRun, u usage) bool {
	limits := w.job.owner.workspace
	needs := int64(w.gpus())
	overWorkspaceLimit := limits.gpus > 0 && u[w.Workspace]+needs > limits.gpus
	overUserLimit := limits.userGPUs > 0 && u[w.User]+needs > limits.userGPUs
	overBudget := limits.dailyBudget > 0 && model.Code(w.Reason).IsAboutBudget()
	if overWorkspaceLimit || overUserLimit || overBudget || w.NotBefore.After(l.now) {
		return true
	}

	// What's left is a disk on a node that is down. Skip the lookups if every node is up.
	if !slices.ContainsFunc(l.nodes, func(n *node) bool { return n.down }) {
		return false
	}

	return slices.ContainsFunc(l.View().StartsWith(w.Run), func(run *model.Run) bool {
		inst := l.View().Instance(run.Instance)
		v := l.View().Volume(inst.Volume)
		return v != nil && l.node(v.Node).down
	})
}
