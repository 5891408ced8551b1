package agent

import (
	"slices"
	"sync/atomic"
	"time"

	"berth/agent/hostcheck"
	"berth/agent/images"
	"berth/model"
	"berth/model/oci"
)

// startup measures the time before the start of a run's process, which the cluster charges and limits (model/billing_startup.go).
type startup struct {
	counting   bool
	elapsed    time.Duration
	pulledMiB  int64        // of the image and the inputs
	inputBytes atomic.Int64 // received by the latest try; needs no lock
}

// hostDelays are the reasons of a delayed start that the user of the run can't cause.
var hostDelays = []string{
	reasonRuntimeDown, reasonRuntimeInsecure, reasonGPUDown, reasonGPUStarting, reasonAwaitingTest, reasonDeviceBusy, reasonNoGuard,
	reasonNoShare, reasonNoAddress, hostcheck.ReasonNetworkFailed, hostcheck.ReasonVolumeFailed,
}

// isStartingUp reports whether a run that should start has no process yet, and the host isn't the cause of the delay.
func (in *input) isStartingUp() bool {
	return in.assignment != nil && !in.getsNoNewContainer() && !in.isRestarting() && !in.awaitsVolume() &&
		in.assignment.GangWait != model.GangAwaitsVolumes && !slices.Contains(hostDelays, in.progress.reason)
}

// addStartupTime adds the interval of an answered heartbeat to the runs that are starting up. Other time doesn't
// count, because no run can start without the leader.
func (a *Agent) addStartupTime(elapsed time.Duration) {
	pulls, pulledMiB := a.images.RunPulls(), map[oci.Scope]int64{} // by owner, because the pulls of one owner wait for each other
	a.mu.Lock()
	defer a.mu.Unlock()

	for run, pull := range pulls {
		if assignment := a.view.assignments[run]; assignment != nil {
			owner := images.OwnerOf(assignment)
			pulledMiB[owner] = max(pulledMiB[owner], pull.DoneBytes>>20)
		}
	}

	for run, r := range a.runners {
		if s, assignment := &r.startup, a.view.assignments[run]; s.counting && assignment != nil {
			s.elapsed += elapsed
			s.pulledMiB = max(s.pulledMiB, pulledMiB[images.OwnerOf(assignment)]+s.inputBytes.Load()>>20)
			r.process.unused.StartupMS = max(0, s.elapsed-model.FreeStartupTime).Milliseconds()
		}
	}
}
