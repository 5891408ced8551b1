package agent

import "time"

// gpuUse says whether the GPUs of a run can work and do work.
// The agent reports for billing how long each run has lived, and how much of that time its GPUs were broken or idle.
type gpuUse struct {
	broken      bool          // the run needs all its GPUs, so one broken GPU is enough
	idle, total int           // number of GPUs
	unanswered  time.Duration // for how long a call to the driver has had no answer
}

// maxUndecidedTime limits the time that isn't reported while a call to the driver has no answer. If the driver hangs, the
// agent marks its GPUs as broken within this time.
const maxUndecidedTime = 5 * time.Minute

// decidedMS returns how much of a running process's age can be reported now. While a call to the driver has no answer,
// the agent doesn't know whether the GPUs work, so that time is left out. The cluster never takes a charge back, so the
// rest is reported later: as broken time if a GPU gets a fault, or else as used time.
func (use gpuUse) decidedMS(ageMS int64) int64 {
	if use.broken {
		return ageMS
	}
	// Return at least 1 ms. After a lifetime of 0, addLifetime would count the time that is left out here as used, even
	// if the GPUs turn out to be broken.
	return max(ageMS-min(use.unanswered, maxUndecidedTime).Milliseconds(), min(ageMS, 1))
}

// addLifetime raises the lifetime of a process to livedMS. Depending on use, the added time counts as broken or idle
// time of the GPUs. The first known lifetime counts as used, because this agent may have adopted a container that had
// run before.
func (s *processInfo) addLifetime(livedMS int64, use gpuUse) {
	added := livedMS - s.livedMS
	switch {
	case added <= 0 || s.livedMS == 0:
	case use.broken:
		s.unused.BrokenMS += added
	case use.total > 0:
		s.unused.IdleMS += added * int64(use.idle) / int64(use.total)
	}
	s.livedMS = max(s.livedMS, livedMS)
}

// gpuUseOf returns the present use of a run's GPUs. A GPU whose utilization is unknown counts as used.
// The caller holds Agent.mu.
func (a *Agent) gpuUseOf(run string) (use gpuUse) {
	assignment := a.view.assignments[run]
	if assignment == nil {
		return use
	}

	use.total = len(assignment.Devices)
	acceptsFaults := a.cfg.Facts.OnFault.AcceptsFaults(assignment.Spec.OnFault)
	for _, d := range assignment.Devices {
		use.broken = use.broken || a.devices.IsBroken(d.UUID, acceptsFaults)
		use.unanswered = max(use.unanswered, a.devices.UnansweredFor(d.UUID))
		if a.meter.IsIdle(d.UUID) {
			use.idle++
		}
	}
	return use
}
