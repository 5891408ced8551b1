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
func (w *worker) failOrRetry(in input, action string, f *failure) {
	now := w.agent.cfg.Boottime()
	if w.failingSince == 0 || w.agent.offline.Load() { // an outage doesn't use up the retries
		w.failingSince = now
	}

	text := redact.Text(fmt.Sprintf("%s: %v", f.message, f.err), w.secrets)
	switch {
	case f.permanent:
		w.logFailure(action, f.err)
		w.progress.end = newEndReport(in.assignment, model.PhaseFailed, f.reason, f.withAdvice(text))
	case now-w.failingSince >= startTimeout:
		w.logFailure(action, f.err)
		w.progress.end = newEndReport(in.assignment, model.PhaseFailed, f.reason,
			f.withAdvice(fmt.Sprintf("%s (gave up after %s)", text, words.Duration(now-w.failingSince))))
	default:
		w.reportDelay(in, f.reason, f.withAdvice(fmt.Sprintf("%s (retrying for up to %s)", text, words.Duration(startTimeout))))
		w.retryLater(action, f.err)
		if errors.Is(f.err, runtime.ErrNoSpace) {
			w.agent.collector.RemoveImages()
			w.agent.caches.EvictAll()
			w.progress.retryAt = now + noSpaceDelay
		}
	}
}

func (w *worker) resetFailures() { w.failures, w.failingSince = 0, 0 }

// canHostBeCause reports whether other runs may fail in the same way on this host.
func (f *failure) canHostBeCause() bool {
	return !f.permanent && (f.reason == hostcheck.ReasonNetworkFailed || f.reason == hostcheck.ReasonVolumeFailed)
}
