package agent

import (
	"slices"
	"time"

	"berth/agent/samples"
	"berth/gpu"
	"berth/model"
)

// A service is a run that answers requests, such as a model server. The cluster puts an idle service to sleep by
// stopping its run. Before the agent sends SIGTERM, it drains the service: it refuses new requests, and waits for the
// open ones to finish.

// drainTimeouts limits how long a service may drain, keyed by the reason for the stop. A stop for any other reason
// doesn't drain at all, because someone is relying on that stop to finish on time.
var drainTimeouts = map[string]time.Duration{
	model.ReasonIdle:             10 * time.Minute, // OpenAI's client libraries time out after this long
	model.ReasonRestartRequested: time.Minute,
}

const drainPollInterval = 50 * time.Millisecond

// noteStopRequest records when the agent first saw that the cluster wants the run stopped. The drain timeout counts
// from that time.
func (r *runner) noteStopRequest(in *input) {
	stopRequested := in.assignment != nil && in.assignment.Desired == model.RunDesiredStopped
	if stopRequested && r.progress.stop.requestedAt == 0 {
		// The input holds a copy of the runner's progress, so set it in both.
		r.progress.stop.requestedAt = in.now
		in.progress.stop.requestedAt = in.now
	}
}

// isDraining reports whether a stopping service is still finishing its open requests. Draining never outlasts the
// run's deadline.
func (in *input) isDraining() bool {
	if in.openRequests <= 0 || in.assignment == nil || !in.assignment.Spec.IsService() {
		return false
	}

	p := &in.progress
	stoppedByAgent := p.end != nil
	gracePeriodStarted := p.stop.graceStart != 0
	if stoppedByAgent || gracePeriodStarted || in.isDeadlineReached() {
		return false
	}
	return in.now < p.stop.requestedAt+drainTimeouts[in.assignment.StopReason]
}

// AdmitRequest implements runio.Runs. It refuses requests to a service that's stopping. No request can slip past a
// drain, because the run's goroutine reads the stop request and the number of open requests under the same lock. So
// every request is either refused here or waited for.
func (n nodeRuns) AdmitRequest(run string) error {
	a := n.agent
	a.mu.Lock()
	assignment := a.view.assignments[run]
	r := a.runners[run]
	stopping := assignment == nil || r == nil || r.stopping || assignment.Desired == model.RunDesiredStopped
	a.mu.Unlock()

	if stopping {
		return model.Errorf(model.CodeUnavailable, "service is stopping")
	}

	// Tell the cluster right away that an idle service is back in use. The next periodic idle check could come too
	// late to keep the service from being put to sleep. OpenRequests includes this request, so 1 means it's the only
	// one.
	if assignment.IsIdle && a.OpenRequests(run) == 1 {
		active := model.RunIdle{Run: run, Epoch: assignment.Epoch, IsIdle: false}
		a.reports.Add(model.Report{Idle: &[]model.RunIdle{active}})
	}
	return nil
}

// AwaitsRequests reports whether a device is held by a service that has no open request.
func (a *Agent) AwaitsRequests(device string) bool {
	return slices.ContainsFunc(a.runningRuns(), func(r samples.Running) bool {
		return r.Spec.IsService() && r.HasDevice(device) && a.OpenRequests(r.Run) == 0
	})
}

// measureIdleService returns how long a service has been idle, or nil if it's active. A service is active while it has
// open requests or keeps an unshared GPU busy.
//
// Requests alone show reliably enough whether a service is needed, so doubtful signs of activity are ignored:
//   - busy CPUs, because some model servers spin while they wait
//   - a GPU whose load is unknown
//   - a shared GPU, whose load may come from another run
//   - a GPU's load during a health check, which some servers answer by generating a token
func (a *Agent) measureIdleService(assignment *model.Assignment, gpuSamples []gpu.Sample) *model.IdleSample {
	for _, sample := range gpuSamples {
		_, known := sample.Values[gpu.Utilization]
		busy := known && sample.IdleSince.IsZero() && !a.isCheckingHealth(assignment.Run)
		if busy && assignment.HasDevice(sample.UUID) && !assignment.Resources.IsShared() {
			return nil
		}
	}

	if assignment.Phase != model.PhaseRunning || a.OpenRequests(assignment.Run) > 0 {
		return nil
	}

	// The service has been idle since it was first found idle or since its last request, whichever is later.
	idle := model.IdleSample{GPUsIdleSince: time.Now(), UnusedSince: time.Now()}
	if previous := a.idleSampleOf(assignment.Run); previous != nil {
		idle = *previous
	}
	if lastUse := a.LastUse(assignment.Run); lastUse.After(idle.UnusedSince) {
		idle.UnusedSince = lastUse
	}
	return &idle
}
