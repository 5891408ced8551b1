package lab

import (
	"slices"
	"time"

	"berth/model"
	"berth/state"
)

// The checks don't ask the scheduler whether a run fits. All GPUs are equal, and cores, memory and storage are never
// short, so it is enough to count GPUs.

// room has a number of GPUs for each host.
type room []int

// findRoom counts the working GPUs that no run holds. The runs that isGone selects, if it isn't nil, don't count. Nor do
// the GPUs that are reserved at some time before reservedBy for others than the user.
func (l *lab) findRoom(user string, reservedBy time.Time, isGone func(*model.Run) bool) room {
	var reserved []string
	for r := range state.Reservations(l.View()) {
		for i := 0; i < len(r.Hosts) && r.User != user && !r.From.After(reservedBy); i++ {
			reserved = append(reserved, r.Hosts[i].GPUs...)
		}
	}

	free := make(room, len(l.hosts))
	for i, h := range l.hosts {
		if h.down || h.draining {
			continue
		}

		isUsable := func(uuid string) bool { return !h.brokenGPUs[uuid] && !slices.Contains(reserved, uuid) }
		for _, uuid := range h.gpus {
			if isUsable(uuid) {
				free[i]++
			}
		}

		for _, run := range h.runs {
			for _, d := range run.Devices {
				if isUsable(d.UUID) && (isGone == nil || !isGone(run)) {
					free[i]--
				}
			}
		}
	}
	return free
}

// ownReservationStart returns from when all GPUs of a run are reserved for its user, or zero if some aren't.
func (l *lab) ownReservationStart(run *model.Run) time.Time {
	var latest time.Time
	for _, d := range run.Devices {
		hasGPU := func(h model.ReservedHost) bool { return slices.Contains(h.GPUs, d.UUID) }

		var first time.Time
		for r := range state.Reservations(l.View()) {
			isOwn := r.User == run.User && r.Until.After(l.now) && slices.ContainsFunc(r.Hosts, hasGPU)
			if isOwn && (first.IsZero() || r.From.Before(first)) {
				first = r.From
			}
		}

		if first.IsZero() {
			return time.Time{}
		}
		if first.After(latest) {
			latest = first
		}
	}
	return latest
}

// take removes the GPUs of a waiting run, or of its whole gang, from the fullest hosts that have enough. It reports
// whether the run fits; if not, free is unchanged.
func (l *lab) take(free room, w *waitingRun) bool {
	if slices.Max(free) < w.job.gpus {
		return false
	}

	rest := slices.Clone(free)
	for range max(1, w.Size) {
		best := -1
		for i, h := range l.hosts {
			if rest[i] >= w.job.gpus && (w.job.host == "" || w.job.host == h.name) && (best < 0 || rest[i] < rest[best]) {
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

func (l *lab) hasRoomForWaitingRun() bool {
	most := slices.Max(l.findRoom("", time.Time{}, nil))
	for run := range l.View().PendingRuns() {
		if run.Resources.GPUCount <= most && !model.Code(run.Reason).IsAdmission() {
			return true
		}
	}
	return false
}

// usage has the GPUs of the active runs, by user and by workspace.
type usage map[string]int64

func (l *lab) findUsage() usage {
	u := usage{}
	for _, h := range l.hosts {
		for _, run := range h.runs {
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

// isHeld reports whether a run couldn't start even on an empty host: because of a limit, a budget, the delay of a retry,
// or a disk on a host that is down. Only for budgets it believes the reason of the run.
func (l *lab) isHeld(w *waitingRun, u usage) bool {
	limits, needs := w.job.owner.workspace, int64(w.gpus())
	switch {
	case limits.gpus > 0 && u[w.Workspace]+needs > limits.gpus, limits.userGPUs > 0 && u[w.User]+needs > limits.userGPUs:
		return true
	case limits.dailyBudget > 0 && model.Code(w.Reason).IsOfBudget(), w.NotBefore.After(l.now):
		return true
	case !slices.ContainsFunc(l.hosts, func(h *host) bool { return h.down }):
		return false
	}

	return slices.ContainsFunc(l.View().StartsWith(w.Run), func(run *model.Run) bool {
		v := l.View().Volume(l.View().Instance(run.Instance).Volume)
		return v != nil && l.host(v.Node).down
	})
}
