package retry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// A failure counts as persistent once it has happened minRepeats times over at least minDuration.
	minRepeats  = 3
	minDuration = 5 * time.Minute

	// Loops don't report their successes, so a failure counts as over when it has missed two turns of its loop. These
	// bound that time. The slowest loops run every ten minutes.
	minSilence = time.Minute
	maxSilence = 20 * time.Minute

	// maxFailures limits the memory that Failures uses. Further failures are only logged.
	maxFailures = 10_000
)

// Warn logs a failure that will be retried. If log comes from Failures.Watch, the failure is also counted there. The
// message and the string arguments identify what failed, so they must be the same on each attempt.
//
// Warn ignores context.Canceled, which means that the daemon is shutting down.
func Warn(log *slog.Logger, message string, err error, args ...any) {
	if errors.Is(err, context.Canceled) {
		return
	}

	log.Warn(message, append(args, "error", err)...)
	if w, ok := log.Handler().(*watcher); ok {
		attrs := slices.Concat(w.attrs, slog.Group("", args...).Value.Group())
		w.failures.add(describe(message, attrs), err)
	}
}

// describe returns the message followed by the attributes that are strings, such as IDs. It leaves out numbers and
// times, which change between attempts.
func describe(message string, attrs []slog.Attr) string {
	for _, a := range attrs {
		if a.Value.Kind() == slog.KindString {
			message += fmt.Sprintf(", %s %s", a.Key, a.Value)
		}
	}
	return message
}

// Failure is an action that has failed repeatedly.
type Failure struct {
	What        string // the message that was logged, and the objects that it's about
	Err         error  // the latest error
	Count       int
	First, Last time.Time

	// overAt is when the failure counts as over, unless it happens again.
	overAt time.Time
}

// Failures finds the retry loops that aren't getting anywhere, so that they can't go on unnoticed. The zero value is
// ready to use, and it's safe for concurrent use.
type Failures struct {
	mu     sync.Mutex
	byWhat map[string]Failure
}

// Watch returns a logger that writes to log. Calls to Warn with it, or with a logger derived from it, count in f.
func (f *Failures) Watch(log *slog.Logger) *slog.Logger {
	return slog.New(&watcher{Handler: log.Handler(), failures: f})
}

// Persistent returns the failures that have repeated for minutes and aren't over, oldest first.
func (f *Failures) Persistent() []Failure {
	f.mu.Lock()
	defer f.mu.Unlock()

	now := time.Now()
	maps.DeleteFunc(f.byWhat, func(_ string, failure Failure) bool { return now.After(failure.overAt) })

	var persistent []Failure
	for _, failure := range f.byWhat {
		if failure.Count >= minRepeats && failure.Last.Sub(failure.First) >= minDuration {
			persistent = append(persistent, failure)
		}
	}
	slices.SortFunc(persistent, func(a, b Failure) int { return a.First.Compare(b.First) })
	return persistent
}

func (f *Failures) add(what string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	now := time.Now()
	if failure, ok := f.byWhat[what]; ok && !now.After(failure.overAt) {
		// A loop that's woken early mustn't shorten the time that an earlier, longer pause has allowed.
		silence := min(max(2*now.Sub(failure.Last), minSilence), maxSilence)
		if failure.Count == 1 || now.Add(silence).After(failure.overAt) {
			failure.overAt = now.Add(silence)
		}
		failure.Err = err
		failure.Count++
		failure.Last = now
		f.byWhat[what] = failure
		return
	}

	if f.byWhat == nil {
		f.byWhat = map[string]Failure{}
	}
	if len(f.byWhat) >= maxFailures {
		maps.DeleteFunc(f.byWhat, func(_ string, failure Failure) bool { return now.After(failure.overAt) })
	}
	if len(f.byWhat) < maxFailures {
		f.byWhat[what] = Failure{What: what, Err: err, Count: 1, First: now, Last: now, overAt: now.Add(maxSilence)}
	}
}

// watcher is a log handler that lets Warn find a daemon's Failures.
type watcher struct {
	slog.Handler
	failures *Failures
	attrs    []slog.Attr // added by Logger.With
}

func (w *watcher) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &watcher{Handler: w.Handler.WithAttrs(attrs), failures: w.failures, attrs: slices.Concat(w.attrs, attrs)}
}

func (w *watcher) WithGroup(name string) slog.Handler {
	return &watcher{Handler: w.Handler.WithGroup(name), failures: w.failures, attrs: w.attrs}
}
