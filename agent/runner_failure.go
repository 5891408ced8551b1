package agent

import (
	"errors"
	"fmt"

	"berth/agent/hostcheck"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/model/redact"
	"berth/runtime"
)

// failure describes why one of the steps of starting a run failed.
type failure struct {
	reason    string // a short code for the run's status, such as reasonNoPort
	message   string // shown to the user, followed by err
	advice    string // an optional sentence on what to do, shown last
	err       error
	permanent bool // whether retrying is pointless
}

// withAdvice appends the failure's advice to a message.
func (f *failure) withAdvice(text string) string {
	return message.Plain(text).Advise("%s", f.advice).Message
}

// failOrRetry schedules a retry of action. If the failure is permanent, or has gone on for startTimeout, it instead
// fails the run by setting its final report, progress.end. A run never fails because the node's disk is full.
func (r *runner) failOrRetry(in input, action string, f *failure) {
	if !f.permanent && r.isCausedByFullDisk(f.err) {
		r.awaitDiskSpace(in, action, fmt.Errorf("%s: %w", f.message, f.err))
		return
	}

	r.progress.awaitsDiskSpace = false
	now := r.agent.cfg.Boottime()

	// Start the clock at the first failure. Time spent offline doesn't count, so restart it while the node is offline.
	firstFailure := r.failingSince == 0
	if firstFailure || r.agent.offline.Load() {
		r.failingSince = now
	}
	failingFor := now - r.failingSince

	text := redact.Text(fmt.Sprintf("%s: %v", f.message, f.err), r.secrets)
	switch {
	case f.permanent:
		r.logFailure(action, f.err)
		r.progress.end = newEndReport(in.assignment, model.PhaseFailed, f.reason, f.withAdvice(text))
	case failingFor >= startTimeout:
		r.logFailure(action, f.err)
		text = fmt.Sprintf("%s (gave up after %s)", text, words.Duration(failingFor))
		r.progress.end = newEndReport(in.assignment, model.PhaseFailed, f.reason, f.withAdvice(text))
	default:
		text = fmt.Sprintf("%s (retrying for up to %s)", text, words.Duration(startTimeout))
		r.reportDelay(in, f.reason, f.withAdvice(text))
		r.retryLater(action, f.err)

		// Something that's too large may fit once the unused images and caches are gone.
		if errors.Is(f.err, runtime.ErrNoSpace) {
			r.makeDiskSpace()
		}
	}
}

func (r *runner) resetFailures() {
	r.failures = 0
	r.failingSince = 0
	r.progress.awaitsDiskSpace = false
}

// couldBeHostFault reports whether the host may be at fault, in which case other runs would fail the same way.
func (f *failure) couldBeHostFault() bool {
	if f.permanent {
		return false
	}
	return f.reason == hostcheck.ReasonNetworkFailed || f.reason == hostcheck.ReasonVolumeFailed
}
