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

// failure is the reason why a part of a start failed.
type failure struct {
	reason    string
	message   string // for people
	advice    string // a sentence that follows the message and the error; optional
	err       error
	permanent bool // another try would fail too
}

// withAdvice appends the failure's advice to a message.
func (f *failure) withAdvice(text string) string {
	return message.Plain(text).Advise("%s", f.advice).Message
}

// failOrRetry schedules another try, or fails the run when the failure is permanent
// or has lasted for startTimeout.
func (r *runner) failOrRetry(in input, action string, f *failure) {
	now := r.agent.cfg.Boottime()
	if r.failingSince == 0 || r.agent.offline.Load() { // an outage doesn't use up the retries
		r.failingSince = now
	}

	text := redact.Text(fmt.Sprintf("%s: %v", f.message, f.err), r.secrets)
	switch {
	case f.permanent:
		r.logFailure(action, f.err)
		r.progress.end = newEndReport(in.assignment, model.PhaseFailed, f.reason, f.withAdvice(text))
	case now-r.failingSince >= startTimeout:
		r.logFailure(action, f.err)
		r.progress.end = newEndReport(in.assignment, model.PhaseFailed, f.reason,
			f.withAdvice(fmt.Sprintf("%s (gave up after %s)", text, words.Duration(now-r.failingSince))))
	default:
		r.reportDelay(in, f.reason, f.withAdvice(fmt.Sprintf("%s (retrying for up to %s)", text, words.Duration(startTimeout))))
		r.retryLater(action, f.err)
		if errors.Is(f.err, runtime.ErrNoSpace) {
			r.agent.collector.RemoveImages()
			r.agent.caches.EvictAll()
			r.progress.retryAt = now + noSpaceDelay
		}
	}
}

func (r *runner) resetFailures() { r.failures, r.failingSince = 0, 0 }

// canHostBeCause reports whether other runs may fail in the same way on this host.
func (f *failure) canHostBeCause() bool {
	return !f.permanent && (f.reason == hostcheck.ReasonNetworkFailed || f.reason == hostcheck.ReasonVolumeFailed)
}
