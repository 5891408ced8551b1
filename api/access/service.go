package access

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/google/uuid"

	"berth/internal/polling"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// A request to a service is held until it has its own connection to a ready run. Until then nothing has been sent, so
// every step can be retried. After that, nothing is: no request is ever delivered twice.

const (
	// maxHold is below the 300 s after which Node's fetch gives up.
	maxHold = 270 * time.Second
	// maxOutage is how long a request waits for a leader or for a running service's node, e.g. while berthd restarts.
	maxOutage = 30 * time.Second
	// maxWakes keeps one request from paying for start after start if each run is stopped before it's ready.
	maxWakes = 3
	// recheckInterval is how often a held request retries a failed step or looks at the queue.
	recheckInterval = time.Second
)

// callService passes an admitted request on to a service. mount is the path under which the caller sees the service, or
// empty if it has its own hostname. An error means that nothing was sent.
func (g *Gate) callService(w http.ResponseWriter, r *http.Request, inst *model.Instance, mount string) error {
	if len(inst.Spec.Models) > 0 && r.Method == http.MethodGet && slices.Contains(modelLists, r.URL.Path) && inst.Status != model.StatusRunning {
		return writeModels(w, "", inst)
	}
	ctx, stop := g.WithRights(r.Context(), func(v state.View, caller Principal) bool {
		current := v.Instance(inst.ID)
		return current != nil && v.CanCall(caller.StateCaller(), current)
	}, state.TopicInstances)
	defer stop()
	r = r.WithContext(ctx)
	if err := g.bodies.readIfAtMost(w, r, polling.MaxHeartbeat); err != nil {
		return err
	}
	held := &heldRequest{gate: g, service: inst.ID, caller: callerOf(r), use: portUse(r, inst),
		isPage: mount == "" && wantsPage(r), nextForecast: time.Now().Add(recheckInterval)}
	conn, err := held.try(ctx, g.api.Cluster.View())
	if conn == nil && err == nil {
		// Go notices that a client has given up only after its body has been read.
		if err := g.bodies.readIfAtMost(w, r, maxHeldBody); err != nil {
			return err
		}
		conn, err = held.wait(ctx)
	}
	held.observe(ctx, err)
	if err != nil {
		return err
	}
	defer conn.Close()
	g.forward(w, r, &inst.Spec.Ports[0], conn, mount)
	return nil
}

// heldRequest is a request that has no connection to its service yet.
type heldRequest struct {
	gate    *Gate
	service string // ID
	caller  Principal
	use     model.PortUse
	isPage  bool // a browser gets a page that reloads itself instead of waiting

	waited       time.Duration
	wakes        int
	failingSince time.Time
	nextForecast time.Time
}

// wait calls try whenever an instance changes, until it has a result.
func (h *heldRequest) wait(ctx context.Context) (net.Conn, error) {
	began := time.Now()
	defer func() { h.waited = time.Since(began) }()
	for {
		v := h.gate.api.Cluster.View()
		if conn, err := h.try(ctx, v); conn != nil || err != nil {
			return conn, err
		}
		if time.Since(began) >= maxHold {
			return nil, notReady(v, v.Instance(h.service)).Advise("Waited %s. Try again", words.Duration(maxHold))
		}
		pause, cancel := context.WithTimeout(ctx, recheckInterval)
		_ = v.Wait(pause, state.TopicInstances) // fails when the pause is over
		cancel()
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
	}
}

// observe updates the metrics. It skips polls and reloading pages, whose refusal is routine.
func (h *heldRequest) observe(ctx context.Context, err error) {
	switch count := h.gate.api.ObserveServiceRequest; {
	case count == nil || !h.use.IsRequest():
	case err == nil:
		count("delivered", h.waited)
	case ctx.Err() != nil:
		count("canceled", h.waited)
	case !h.isPage:
		count("refused", h.waited)
	}
}

// try takes the next step toward a connection. If both results are nil, the request has to wait.
func (h *heldRequest) try(ctx context.Context, v state.View) (conn net.Conn, err error) {
	inst := v.Instance(h.service)
	if inst == nil {
		return nil, model.Errorf(model.CodeNotFound, "the service was deleted")
	}
	run := v.Run(inst.Run)
	switch {
	case inst.Desired != model.DesiredRunning || run == nil || !inst.IsSleeping() && run.Phase.IsTerminal():
		return nil, model.Errorf(model.CodeConflict, "service %s is %s, and requests don't start it", inst.Name, offState(inst)).
			Advise("Its owner, %s, can run `berth start %s`", inst.Owner, inst.Name)
	case run.Phase == model.PhaseRunning && run.Desired == model.RunDesiredRunning:
		conn, err = h.gate.dialRun(ctx, run, int(inst.Spec.Serve), h.use)
		if err == nil || !h.use.IsRequest() {
			return conn, err
		}
		return nil, h.tolerate(err)
	case !h.use.IsRequest():
		return nil, notReady(v, inst).Advise("Health checks, background requests from web pages and WebSockets don't wake a service")
	case inst.IsSleeping():
		err = h.wake(ctx, v, inst)
	default:
		h.failingSince, err = time.Time{}, h.checkQueue(v, inst, run)
	}
	if err == nil && h.isPage {
		err = model.Errorf(model.CodeUnavailable, "%s is starting. This page will load when it's ready", inst.Name)
	}
	return nil, err
}

func offState(inst *model.Instance) string {
	if inst.Status == model.StatusFailed {
		return "off after a failure (" + words.Reason(inst.Reason) + ")"
	}
	return "stopped"
}

// notReady leaves out the instance's message, which can quote its command or output.
func notReady(v state.View, inst *model.Instance) *model.Error {
	if inst.Status == model.StatusRunning && v.Run(inst.Run).Desired == model.RunDesiredRunning {
		return model.Errorf(model.CodeUnavailable, "service %s is too busy", inst.Name)
	}
	return model.Errorf(model.CodeUnavailable, "service %s isn't ready (%s)", inst.Name, words.Reason(inst.Reason))
}

// tolerate returns nil for an error that's worth waiting out.
func (h *heldRequest) tolerate(err error) error {
	if h.failingSince.IsZero() || model.CodeOf(err) == model.CodeTooManyRequests {
		h.failingSince = time.Now()
	}
	if time.Since(h.failingSince) < maxOutage {
		return nil
	}
	return err
}

// wake proposes one command for all of a caller's requests. Refusals are found without the log, so that a client in a
// retry loop can't fill it.
func (h *heldRequest) wake(ctx context.Context, v state.View, inst *model.Instance) error {
	if h.wakes == maxWakes {
		return model.Errorf(model.CodeConflict, "service %s keeps getting stopped before it's ready (%s)", inst.Name, words.Reason(v.Run(inst.Run).Reason))
	}
	g, by := h.gate, h.caller.StateCaller()
	_, err, _ := g.flights.Do(fmt.Sprint(inst.Run, by), func() (any, error) {
		cmd := &state.WakeService{ID: inst.ID}
		if err := v.TryCommands(by, g.api.Now(), cmd); err != nil {
			return nil, err
		}
		by.RequestID = uuid.Must(uuid.NewV7()).String()
		return g.api.Cluster.Propose(context.WithoutCancel(ctx), cmd, by)
	})
	if err == nil {
		h.wakes++
		return nil
	}
	cause := model.ErrorOf(err)
	err = model.Errorf(cause.Code, "can't start service %s: %s", inst.Name, cause.Message)
	if cause.Code == model.CodeUnavailable {
		return h.tolerate(err)
	}
	return err
}

// checkQueue fails if a queued run isn't expected to start while the request can wait. The run stays queued.
func (h *heldRequest) checkQueue(v state.View, inst *model.Instance, run *model.Run) error {
	undecided := run.Reason == model.ReasonWaitingForPlacement || run.Reason == model.ReasonWaitingForKeptPlace
	if run.Phase != model.PhasePending || undecided || run.IsPreempting() || time.Now().Before(h.nextForecast) {
		return nil
	}
	g := h.gate
	h.nextForecast = time.Now().Add(recheckInterval)
	_, err, _ := g.flights.Do(run.ID, func() (any, error) {
		start, queued := g.api.ExpectedStart(v, run.ID)
		wait, when := start.Sub(g.api.Now()), "its start time is unknown"
		if !queued || !start.IsZero() && wait < maxHold || v.MightStartSoon(run) {
			return nil, nil
		} else if !start.IsZero() {
			when = "it's expected to start in " + words.RoughDuration(wait)
		}
		return nil, &FinalError{http.StatusServiceUnavailable,
			model.Errorf(model.CodeUnavailable, "service %s is queued (%s), and %s", inst.Name, words.Reason(run.Reason), when).
				Advise("It stays in the queue. For details: `berth get %s`", model.ShellWord(inst.Owner+"/"+inst.Name))}
	})
	return err
}

// FinalError is an error with its own HTTP status, after which a client must not retry on its own.
type FinalError struct {
	Status int
	Err    error
}

func (e *FinalError) Error() string { return e.Err.Error() }
func (e *FinalError) Unwrap() error { return e.Err }
