package agent

import (
	"sync/atomic"
	"time"

	"berth/agent/images"
	"berth/model"
	"berth/model/oci"
)

// startup measures how long it takes to start a run's process. That includes pulling the run's image and copying its
// inputs, the results of the jobs it depends on. The cluster limits that time and charges for the part beyond
// model.FreeStartupTime, by the rules in model/billing_startup.go. The fields are guarded by Agent.mu, except for
// inputBytes.
type startup struct {
	counting   bool // whether time currently counts toward elapsed
	elapsed    time.Duration
	pulledMiB  int64        // how much of the image and the inputs has been downloaded
	inputBytes atomic.Int64 // how much of the inputs the latest attempt has received; needs no lock
}

// isStartingUp reports whether the run is accruing startup time: its first process has yet to start, and the node is
// fetching or preparing something that the user chose. Every other wait is free, such as for the node's disk, runtime
// or GPUs, or for a volume that's on its way. The leader decides what a wait for the rest of a gang costs.
func (in *input) isStartingUp() bool {
	p := &in.progress
	if in.assignment == nil || in.container != nil || in.isTooLateToCreate() || in.isRestarting() {
		return false
	}
	if p.awaitsDiskSpace || in.containerStale {
		return false
	}
	// While a volume of the run or its gang is on its way, nothing else delays the start.
	if in.awaitsVolume() || in.assignment.GangWait == model.GangAwaitsVolumes {
		return false
	}

	// A reason stays in place after its step has finished, so check the step's result as well.
	switch p.reason {
	case reasonRuntimeDown:
		return false
	case reasonUpload, reasonInputs:
		return p.resources == nil && in.preparing
	case reasonDeleting:
		return true
	}
	return p.image == ""
}

// addStartupTime adds elapsed to every run that's starting up. It's only called after a successful heartbeat. Time
// spent offline doesn't count, because no run can start without the leader.
func (a *Agent) addStartupTime(elapsed time.Duration) {
	pulls := a.images.RunPulls()

	a.mu.Lock()
	defer a.mu.Unlock()

	// Image pulls for the same owner wait for each other. So a run counts as making progress if any of its owner's
	// pulls does: find the most that each owner has pulled.
	pulledMiB := map[oci.Scope]int64{}
	for run, pull := range pulls {
		if assignment := a.view.assignments[run]; assignment != nil {
			owner := images.OwnerOf(assignment)
			pulledMiB[owner] = max(pulledMiB[owner], pull.DoneBytes>>20)
		}
	}

	for run, r := range a.runners {
		s := &r.startup
		assignment := a.view.assignments[run]
		if !s.counting || assignment == nil {
			continue
		}

		imageMiB := pulledMiB[images.OwnerOf(assignment)]
		inputsMiB := s.inputBytes.Load() >> 20
		s.pulledMiB = max(s.pulledMiB, imageMiB+inputsMiB)
		s.elapsed += elapsed

		// Heartbeats read the billable part of the startup time from here.
		r.process.unused.StartupMS = max(0, s.elapsed-model.FreeStartupTime).Milliseconds()
	}
}
