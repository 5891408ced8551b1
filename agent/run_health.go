package agent

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"syscall"
	"time"

	"berth/agent/checkpoint"
	"berth/internal/words"
	"berth/model"
)

// Some servers stay up after their engine has died. So the agent keeps probing a service that's running, and fails the
// run if something that used to work has been broken for minutes: the health path returns a 5xx status, or the port
// refuses connections.
//
// Stopping a healthy server is worse than being slow to notice a dead one, so any other result resets the count of
// failed checks. Even a timeout resets it, because the server may just be under load, or frozen for a backup. The
// count also starts over when berthd restarts.
//
// A server that answers nothing at all may be hung, or may be working on one long request. Only its owner can tell, so
// the agent reports it as unresponsive and leaves it running.

const (
	healthInterval = 30 * time.Second
	// healthTimeout is long because a dead server can be slow to say so.
	healthTimeout = time.Minute
	// maxFailedChecks is the number of failed checks that span three minutes.
	maxFailedChecks = 7
	// maxSilentWork is how long failed checks are ignored while the server has open requests but sends no output.
	// Together with maxFailedChecks, that makes ten minutes, after which OpenAI's client libraries give up too.
	maxSilentWork = 7 * time.Minute
	// maxSilence is how long a server can go without answering anything before it's reported as unresponsive.
	maxSilence = 5 * time.Minute
	// healthLoadMargin is how long a health check can show in a GPU's utilization, which the driver averages.
	healthLoadMargin = 2 * time.Second
)

// healthProgress tracks the health checks of a service's current process. Times are on the boot clock.
type healthProgress struct {
	nextCheckAt  time.Duration
	failingSince time.Duration // 0 unless the latest check failed
	failedChecks int           // since failingSince, not counting those that the server was too busy for
	lastAnswerAt time.Duration // when a check last got a response; the first check counts as one
}

// healthResult is the outcome of one health check.
type healthResult struct {
	status      int // 0 if there was no HTTP response
	err         error
	hadRequests bool // callers had requests open at the start or the end of the check
}

// awaitsHealthCheck reports whether the run is a running service that isn't being checked right now.
func (in *input) awaitsHealthCheck() bool {
	spec := &in.assignment.Spec
	return spec.IsService() && spec.Probe != nil && in.phase() == model.PhaseRunning && !in.probing
}

// startHealthCheck starts a task that checks a service's health once. The same task asks for the service's models when
// that's due.
func (r *runner) startHealthCheck(ctx context.Context, in input) {
	probe := r.newProber(in)
	listsModels := in.needsModelList()

	r.startTask(ctx, &r.probeTask, healthTimeout+modelListTimeout, func(ctx context.Context) func(input) {
		result := r.checkHealth(ctx, probe)

		var details []model.ModelDetails
		if listsModels {
			details = probe.listModels(ctx)
		}

		return func(in input) {
			if listsModels {
				r.reportModels(probe.assignment, details, in.now)
			}
			r.judgeHealth(in, result)
		}
	})
}

// checkHealth sends one health check. It runs in the background.
func (r *runner) checkHealth(ctx context.Context, probe *prober) healthResult {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()

	// A check can make the server use its GPU. That load mustn't keep an idle service from going to sleep.
	r.expectHealthLoad(healthTimeout)
	defer r.expectHealthLoad(healthLoadMargin)

	openBefore := r.agent.OpenRequests(r.run)
	status, err := probe.check(ctx)
	openAfter := r.agent.OpenRequests(r.run)
	return healthResult{status: status, err: err, hadRequests: openBefore > 0 || openAfter > 0}
}

// expectHealthLoad sets for how long from now isCheckingHealth reports true.
func (r *runner) expectHealthLoad(span time.Duration) {
	r.agent.mu.Lock()
	defer r.agent.mu.Unlock()
	r.healthLoadUntil = time.Now().Add(span)
}

// isCheckingHealth reports whether a health check could be the cause of a run's current GPU load.
func (a *Agent) isCheckingHealth(run string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	r := a.runners[run]
	return r != nil && time.Now().Before(r.healthLoadUntil)
}

// judgeHealth records the result of a health check, and fails the run if the service has been broken for long enough.
func (r *runner) judgeHealth(in input, result healthResult) {
	health := &r.progress.health
	health.nextCheckAt = in.now + healthInterval
	if result.err == nil {
		r.recordPassedChecks(in, result.status)
	}

	problem := result.describeFailure(in.assignment, r.progress.lifecycle.Health)
	unanswered := result.err != nil && problem == "" // no response, but no proof of a failure either, as in a timeout
	r.noteSilence(in, unanswered)
	if problem == "" {
		health.failingSince = 0
		health.failedChecks = 0
		return
	}
	if health.failingSince == 0 {
		health.failingSince = in.now
	}

	// Don't count the failure if the server is just busy. At its concurrency limit, a server such as uvicorn answers
	// 503 on every path. A hung server has open requests too, so the server must also have sent output recently.
	silentSince := max(health.failingSince, time.Duration(r.lastOutputAt.Load()))
	busy := result.hadRequests && in.now-silentSince < maxSilentWork
	if busy {
		return
	}

	health.failedChecks++
	if health.failedChecks >= maxFailedChecks {
		message := fmt.Sprintf("server stopped working: health checks failed for %s (%s)",
			words.Duration(in.now-health.failingSince), problem)
		r.progress.end = newEndReport(in.assignment, model.PhaseFailed, model.ReasonUnhealthy, message)
	}
}

// noteSilence keeps runner.unresponsiveSince up to date. unanswered says whether the latest check got no response.
func (r *runner) noteSilence(in input, unanswered bool) {
	health := &r.progress.health
	firstCheck := health.lastAnswerAt == 0
	if firstCheck || !unanswered {
		health.lastAnswerAt = in.now
	}
	silence := in.now - max(health.lastAnswerAt, time.Duration(r.lastOutputAt.Load()))

	r.agent.mu.Lock()
	defer r.agent.mu.Unlock()
	if silence < maxSilence {
		r.unresponsiveSince = time.Time{}
	} else if r.unresponsiveSince.IsZero() {
		r.unresponsiveSince = time.Now().Add(-silence)
	}
}

// unresponsiveSince implements pressure.Config.UnresponsiveSince.
func (a *Agent) unresponsiveSince(run string) time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()

	if r := a.runners[run]; r != nil {
		return r.unresponsiveSince
	}
	return time.Time{}
}

// describeFailure describes what has broken, or returns "" if the result doesn't prove that anything has. passed lists
// what has worked before, and only those things can count as broken.
func (h healthResult) describeFailure(a *model.Assignment, passed checkpoint.PassedChecks) string {
	probe := a.Spec.EffectiveProbe()
	switch {
	case passed.Port && errors.Is(h.err, syscall.ECONNREFUSED):
		return "port " + probe.Port + " refuses connections"
	case passed.Path && h.status >= http.StatusInternalServerError:
		return fmt.Sprintf("GET %s returns HTTP status %d", probe.HTTPPath, h.status)
	default:
		return ""
	}
}

// recordPassedChecks notes that a service has answered a probe with the given status. It's saved, so that the next
// berthd also knows what used to work.
func (r *runner) recordPassedChecks(in input, status int) {
	lifecycle := r.progress.lifecycle
	passed := checkpoint.PassedChecks{Port: true, Path: lifecycle.Health.Path || isSuccess(status)}
	if !in.assignment.Spec.IsService() || passed == lifecycle.Health {
		return
	}

	lifecycle.Health = passed
	if err := r.saveLifecycle(lifecycle); err != nil {
		r.agent.warn("failed to save a service's health", err)
	}
}

// Dial is runio.Server.Dial, but also notes when a service responds to requests. See judgeHealth.
func (a *Agent) Dial(ctx context.Context, run string, port int, use model.PortUse) (model.Stream, error) {
	stream, err := a.Server.Dial(ctx, run, port, use)
	if err != nil || !use.IsRequest() {
		return stream, err
	}

	a.mu.Lock()
	r := a.runners[run]
	a.mu.Unlock()
	if r == nil {
		return stream, nil
	}
	return &responseStream{Stream: stream, runner: r}, nil
}

// serverErrorLine matches the start of an HTTP response with a 5xx status.
var serverErrorLine = regexp.MustCompile(`^HTTP/1\.[01] 5`)

// responseStream is the connection for one request to a service. It keeps runner.lastOutputAt up to date.
type responseStream struct {
	model.Stream
	runner *runner

	started bool // the response has begun
	failed  bool // the response has a 5xx status, which a dead server can still send
}

func (s *responseStream) Read(p []byte) (int, error) {
	n, err := s.Stream.Read(p)
	if n == 0 {
		return n, err
	}

	if !s.started {
		s.started = true
		s.failed = serverErrorLine.Match(p[:n])
	}
	if !s.failed {
		s.runner.lastOutputAt.Store(int64(s.runner.agent.cfg.Boottime()))
	}
	return n, err
}
