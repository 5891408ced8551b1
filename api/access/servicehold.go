package access

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/google/uuid"

	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// A service is an instance that sleeps while it's unused. A request to one is held, which means that it waits here,
// until it has its own connection to a ready run. Nothing has been sent by then, so every step can be retried. Once
// the request is sent, it's never retried, so it can't be delivered twice.

const (
	// maxInterruption is how long a request waits for a leader or for the service's node, e.g. while berthd restarts.
	maxInterruption = 30 * time.Second
	// maxBackoff is the longest restart backoff that a request waits out. That leaves three minutes of the total wait,
	// model.MaxServiceHold, for the service to start.
	maxBackoff = 90 * time.Second
	// maxWakes keeps one request from paying for start after start if each run is stopped before it's ready.
	maxWakes = 3
	// recheckInterval is how often a held request retries a failed step or looks at the queue.
	recheckInterval = time.Second
)

// heldRequest is a request that has no connection to its service yet.
type heldRequest struct {
	gate    *Gate
	service string // the instance's ID
	caller  Principal
	use     model.PortUse
	isPage  bool // a browser gets a page that reloads itself instead of waiting

	waited           time.Duration
	wakes            int       // how many times this request has woken the service
	interruptedSince time.Time // when the current series of failed steps began, or zero if the last step worked
	nextForecast     time.Time // when to look at the queue again, or zero if the request hasn't seen it yet
}

// wait calls try whenever an instance changes, until it has a result or model.MaxServiceHold has passed.
func (h *heldRequest) wait(ctx context.Context) (net.Conn, error) {
	started := time.Now()
	defer func() { h.waited = time.Since(started) }()

	for {
		v := h.gate.api.Cluster.View()
		conn, err := h.try(ctx, v)
		if conn != nil || err != nil {
			return conn, err
		}

		if time.Since(started) >= model.MaxServiceHold {
			return nil, notReady(v, v.Instance(h.service)).
				Advise("Waited %s. Try again", words.Duration(model.MaxServiceHold))
		}

		pause, cancel := context.WithTimeout(ctx, recheckInterval)
		_ = v.Wait(pause, state.TopicInstances) // fails when the pause is over
		cancel()
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
	}
}

// try takes the next step toward a connection. If both results are nil, the request has to wait.
func (h *heldRequest) try(ctx context.Context, v state.View) (net.Conn, error) {
	inst := v.Instance(h.service)
	if inst == nil {
		return nil, model.Errorf(model.CodeNotFound, "the service was deleted")
	}

	run := v.Run(inst.Run)
	if isOff(inst, run) {
		return nil, offError(inst)
	}
	if isReady(run) {
		return h.connect(ctx, v, inst, run)
	}
	if !h.use.IsRequest() { // polls and reconnects neither wake the service nor wait for it
		return nil, notReady(v, inst).Advise(adviceForPolls)
	}

	var err error
	if inst.IsSleeping() {
		err = h.wake(ctx, v, inst)
	} else {
		err = h.checkProgress(v, inst, run)
	}

	if err == nil && h.isPage {
		err = model.Errorf(model.CodeUnavailable, "%s is starting. This page will load when it's ready", inst.Name)
	}
	return nil, err
}

// isOff reports whether only a person can start the service. run is its latest run, or nil.
func isOff(inst *model.Instance, run *model.Run) bool {
	if inst.Desired != model.DesiredRunning || run == nil {
		return true
	}
	return run.Phase.IsTerminal() && !inst.IsSleeping()
}

// isReady reports whether a run accepts requests.
func isReady(run *model.Run) bool {
	return run.Phase == model.PhaseRunning && run.Desired == model.RunDesiredRunning
}

// connect opens a connection to a ready run. If both results are nil, it's worth trying again.
func (h *heldRequest) connect(
	ctx context.Context, v state.View, inst *model.Instance, run *model.Run,
) (net.Conn, error) {
	// Try even if the node is marked unreachable, because that only means that the leader doesn't hear from it.
	conn, err := h.gate.dialRun(ctx, run, int(inst.Spec.Serve), h.use)
	if err == nil || !h.use.IsRequest() {
		return conn, err
	}

	if nodeErr := checkNode(v, inst, run); nodeErr != nil {
		err = nodeErr
	}
	return nil, h.tolerate(err)
}

// wake starts a sleeping service. Concurrent requests from the same caller share one proposal.
func (h *heldRequest) wake(ctx context.Context, v state.View, inst *model.Instance) error {
	// maxWakes doesn't apply after a crash, because the state already turns a service off after a few failed starts.
	last := v.Run(inst.Run)
	if h.wakes >= maxWakes && !last.IsAsleepAfterCrash() {
		return model.Errorf(model.CodeConflict, "service %s keeps getting stopped before it's ready (%s)",
			inst.Name, words.Reason(last.Reason))
	}

	g := h.gate
	by := h.caller.StateCaller()
	_, err, _ := g.flights.Do(fmt.Sprint(inst.Run, by), func() (any, error) {
		// Try the command locally first, so that a client in a retry loop can't fill the Raft log with refusals.
		cmd := &state.WakeService{ID: inst.ID}
		if err := v.TryCommands(by, g.api.Now(), cmd); err != nil {
			return nil, err
		}

		by.RequestID = uuid.Must(uuid.NewV7()).String()
		return g.api.Cluster.Propose(context.WithoutCancel(ctx), cmd, by)
	})
	if err == nil {
		h.wakes++
		h.interruptedSince = time.Time{}
		return nil
	}

	cause := model.ErrorOf(err)
	err = model.Errorf(cause.Code, "can't start service %s: %s", inst.Name, cause.Message)
	if cause.Code == model.CodeUnavailable {
		return h.tolerate(err)
	}
	return err
}

// checkProgress looks at a run that's queued, starting or stopping. It returns an error if the service won't be ready
// before the request has to give up. The error only ends the request, and doesn't affect the run.
func (h *heldRequest) checkProgress(v state.View, inst *model.Instance, run *model.Run) error {
	if err := checkNode(v, inst, run); err != nil {
		return h.tolerate(err)
	}
	h.interruptedSince = time.Time{}

	if run.Phase != model.PhasePending {
		return nil
	}
	if backoff := run.NotBefore.Sub(h.gate.api.Now()); backoff > maxBackoff {
		return model.Errorf(model.CodeUnavailable, "service %s keeps crashing, and restarts in %s",
			inst.Name, words.RoughDuration(backoff)).Advise("Try again then")
	}
	return h.checkQueue(v, inst, run)
}

// checkNode returns an error if a run is on a node that's unreachable.
func checkNode(v state.View, inst *model.Instance, run *model.Run) error {
	node := v.Node(run.Node)
	if node == nil || node.Reachable {
		return nil
	}
	return model.Errorf(model.CodeUnavailable, "service %s is on node %s, which is unreachable", inst.Name, node.Name)
}

// checkQueue returns an error if a pending run is held up, and isn't expected to start while the request can wait.
func (h *heldRequest) checkQueue(v state.View, inst *model.Instance, run *model.Run) error {
	// A forecast of the queue is expensive, so make at most one per interval. Skipping the first interval also gives
	// the scheduler time to start a preemption.
	now := time.Now()
	if h.nextForecast.IsZero() {
		h.nextForecast = now.Add(recheckInterval)
	}
	if now.Before(h.nextForecast) && !h.isPage {
		return nil
	}
	h.nextForecast = now.Add(recheckInterval)

	g := h.gate
	_, err, _ := g.flights.Do(run.ID, func() (any, error) {
		outage := v.ServiceOutage(inst, g.api.Now())
		if outage == nil || outage.Reason != model.OutageQueued {
			return nil, nil
		}

		start, queued := g.api.ExpectedStart(v, run.ID)
		wait := start.Sub(g.api.Now())
		startsSoon := !start.IsZero() && wait < model.MaxServiceHold
		if !queued || startsSoon || run.IsPreempting() || v.MightStartSoon(run) {
			return nil, nil
		}

		when := "its start time is unknown"
		if !start.IsZero() {
			when = "it's expected to start in " + words.RoughDuration(wait)
		}
		return nil, queuedError(inst, run, when)
	})
	return err
}

// tolerate records a failed step. It returns nil, so that the request keeps waiting, until steps have been failing for
// maxInterruption. After that, it returns err.
func (h *heldRequest) tolerate(err error) error {
	// A service that's too busy to accept a connection is still making progress.
	if h.interruptedSince.IsZero() || model.CodeOf(err) == model.CodeTooManyRequests {
		h.interruptedSince = time.Now()
	}
	if time.Since(h.interruptedSince) < maxInterruption {
		return nil
	}
	return err
}

// observe updates the metrics. err is the request's outcome. It skips polls and reloading pages, whose refusal is
// routine.
func (h *heldRequest) observe(ctx context.Context, err error) {
	count := h.gate.api.ObserveServiceRequest
	if count == nil || !h.use.IsRequest() {
		return
	}

	switch {
	case err == nil:
		count("delivered", h.waited)
	case ctx.Err() != nil:
		count("canceled", h.waited)
	case !h.isPage:
		count("refused", h.waited)
	}
}

// The errors below go to any caller. They leave out the instance's message, which can quote its command or output.

func offError(inst *model.Instance) error {
	status := "stopped"
	if inst.Status == model.StatusFailed {
		status = "off after a failure (" + words.Reason(inst.Reason) + ")"
	}
	return model.Errorf(model.CodeConflict, "service %s is %s, and requests don't start it", inst.Name, status).
		Advise("Its owner, %s, can run `berth start %s`", inst.Owner, inst.Name)
}

func notReady(v state.View, inst *model.Instance) *model.Error {
	if isReady(v.Run(inst.Run)) {
		return model.Errorf(model.CodeUnavailable, "service %s is too busy", inst.Name)
	}
	return model.Errorf(model.CodeUnavailable, "service %s isn't ready (%s)", inst.Name, words.Reason(inst.Reason))
}

// queuedError returns the error for a service that's stuck in the queue. It's a FinalError, because an immediate retry
// would get the same answer. when describes the expected start.
func queuedError(inst *model.Instance, run *model.Run, when string) error {
	name := model.ShellWord(model.OwnedRef(inst.Owner, inst.Name))
	err := model.Errorf(model.CodeUnavailable, "service %s is queued (%s), and %s",
		inst.Name, words.Reason(run.Reason), when).
		Advise("It stays in the queue. For details: `berth get %s`", name)
	return &FinalError{Status: http.StatusServiceUnavailable, Err: err}
}
