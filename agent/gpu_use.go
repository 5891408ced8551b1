package agent

import "time"

// gpuUse describes whether a run's GPUs are healthy and busy. For billing, the agent reports each run's lifetime, which
// is how long it has been running, and for how much of that time its GPUs were broken or idle.
type gpuUse struct {
	broken          bool          // true if any GPU is broken, since the run needs all of them
	frozen          bool          // true if the container is frozen because the node's disk is full
	idle, total     int           // how many of the run's GPUs are idle, and how many it has
	unresponsiveFor time.Duration // how long the driver has been unresponsive
}

// maxWithheldTime limits how much run time reportableMS holds back while the GPU driver is unresponsive. It's long
// enough for the agent to mark the GPUs of a hung driver as broken.
const maxWithheldTime = 5 * time.Minute

// reportableMS returns how much of a process's run time so far (ageMS) can be reported to the cluster now. While the
// driver is unresponsive, the agent can't tell whether the GPUs work, and the cluster never refunds a charge. So that
// time is withheld and reported later: as broken time if a GPU turns out to be faulty, and as used time otherwise.
func (use gpuUse) reportableMS(ageMS int64) int64 {
	if use.broken {
		return ageMS
	}

	withheldMS := min(use.unresponsiveFor, maxWithheldTime).Milliseconds()

	// Report at least 1 ms. addLifetime counts its first nonzero measurement as used time, so reporting 0 now would
	// later turn the withheld time into used time, even if the GPUs turned out to be broken.
	floorMS := min(ageMS, 1)
	return max(ageMS-withheldMS, floorMS)
}

// addLifetime advances the process's lifetime to livedMS. Depending on the state of the GPUs, it also counts some or
// all of the added time as broken or idle.
func (s *processInfo) addLifetime(livedMS int64, use gpuUse) {
	added := livedMS - s.livedMS

	// The first measurement always counts as used time. The agent may have taken over a container that had been running
	// for a while, and the GPUs' current state says nothing about that period.
	firstMeasurement := s.livedMS == 0
	if added > 0 && !firstMeasurement {
		if use.frozen {
			s.frozenMS += added
		}
		if use.broken || use.frozen {
			s.unused.BrokenMS += added
		} else if use.total > 0 {
			// Count the idle share: with one of four GPUs idle, that's a quarter of the time.
			s.unused.IdleMS += added * int64(use.idle) / int64(use.total)
		}
	}
	s.livedMS = max(s.livedMS, livedMS)
}

// gpuUseOf returns the current state of a run's GPUs. A GPU with unknown utilization counts as busy. The caller must
// hold a.mu.
func (a *Agent) gpuUseOf(run string) (use gpuUse) {
	assignment := a.view.assignments[run]
	if assignment == nil {
		return use
	}

	use.total = len(assignment.Devices)

	// A run that's being stopped keeps running on a full disk, so that it can save its work.
	if r := a.runners[run]; r != nil {
		use.frozen = a.disk.IsFull() && !r.stopping
	}

	// If the run is allowed to start on faulty GPUs, only lost or unresponsive ones count as broken.
	acceptsFaults := a.cfg.Facts.OnFault.AcceptsFaults(assignment.Spec.OnFault)
	for _, d := range assignment.Devices {
		use.broken = use.broken || a.devices.IsBroken(d.UUID, acceptsFaults)
		use.unresponsiveFor = max(use.unresponsiveFor, a.devices.UnansweredFor(d.UUID))
		if a.meter.IsIdle(d.UUID) {
			use.idle++
		}
	}
	return use
}
