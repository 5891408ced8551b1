// Package notify delivers queued notifications to chat, email and webhook targets. It runs only on the leader. See
// DESIGN.md for the path from event to delivery.
package notify

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"berth/cluster/notify/send"
	"berth/model"
	"berth/state"
)

// Cluster is the replicated state, with the keys for its secrets.
type Cluster interface {
	View() state.View
	Propose(ctx context.Context, cmd state.Command, by state.Caller) (state.Result, error)
	Open(model.SealedSecret) (model.Secret, error)
}

// Notifier delivers notifications. All methods are safe for concurrent use.
type Notifier struct {
	Send func(ctx context.Context, url, signingSecret model.Secret, m send.Message) error // send.Sender.Send
	Log  *slog.Logger

	mu       sync.Mutex
	counts   map[string]Count
	limiters map[limiterKey]*rate.Limiter
}

// Count is a number of attempts to deliver messages, by result.
type Count struct{ Delivered, Failed uint64 }

// Counts returns the attempts since the daemon has started, by service. It includes the services without attempts,
// so that their metrics start at 0.
func (n *Notifier) Counts() map[string]Count {
	n.mu.Lock()
	defer n.mu.Unlock()

	counts := map[string]Count{}
	for _, service := range send.Services() {
		counts[service] = Count{}
	}
	maps.Copy(counts, n.counts)
	return counts
}

func (n *Notifier) countAttempt(service string, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.counts == nil {
		n.counts = map[string]Count{}
	}

	count := n.counts[service]
	if err == nil {
		count.Delivered++
	} else {
		count.Failed++
	}
	n.counts[service] = count
}

// The rate limit for each user and service: messageBurst messages at once, then one message in each messageInterval.
// Notifications that arrive during an interval are combined into one message. A message counts before its first attempt,
// because a failed or interrupted attempt can also reach the server and some of the receivers.
const (
	messageBurst    = 10
	messageInterval = 30 * time.Second
)

// limiterKey doesn't name a target, so that a new target doesn't reset the limit.
type limiterKey struct{ user, workspace, service string }

func (n *Notifier) limiterOf(t *model.NotificationTarget) *rate.Limiter {
	n.mu.Lock()
	defer n.mu.Unlock()
	key := limiterKey{t.User, t.Workspace, t.Service}
	if n.limiters == nil {
		n.limiters = map[limiterKey]*rate.Limiter{}
	}
	if n.limiters[key] == nil {
		maps.DeleteFunc(n.limiters, func(_ limiterKey, l *rate.Limiter) bool { return l.Tokens() >= messageBurst })
		n.limiters[key] = rate.NewLimiter(rate.Every(messageInterval), messageBurst)
	}
	return n.limiters[key]
}

// Run delivers notifications until ctx ends. Each target has its own goroutine, so a slow target delays no other target.
func (n *Notifier) Run(ctx context.Context, cluster Cluster) {
	var workers sync.WaitGroup
	defer workers.Wait()

	stops := map[string]context.CancelFunc{} // by target
	for {
		view := cluster.View()
		for id, stop := range stops {
			if view.Target(id) == nil {
				stop()
				delete(stops, id)
			}
		}

		for t := range view.Targets() {
			if stops[t.ID] == nil {
				workerCtx, stop := context.WithCancel(ctx) // #nosec G118 -- called above, or ctx ends
				stops[t.ID] = stop
				workers.Go(func() { (&worker{Notifier: n, cluster: cluster, target: t.ID}).run(workerCtx) })
			}
		}

		if view.Wait(ctx, state.TopicTargets) != nil {
			return
		}
	}
}

// The pause after a failed attempt is a quarter of the time for which the target has failed, within these limits.
const (
	minRetryDelay = time.Second
	maxRetryDelay = 15 * time.Minute
)

// worker delivers the notifications of one target, in their order.
type worker struct {
	*Notifier
	cluster Cluster
	target  string

	failingSince time.Time // zero: the latest attempt has worked
	failedAt     time.Time
	// hasReportedDrops says that the latest delivered message only said how many notifications the full queue had
	// dropped. The next message is from the queue, so a queue that keeps overflowing still moves.
	hasReportedDrops bool
}

func (w *worker) run(ctx context.Context) {
	for ctx.Err() == nil {
		view := w.cluster.View()
		t := view.Target(w.target)
		if t == nil || t.Queued == 0 && t.PendingTest == 0 {
			_ = view.Wait(ctx, state.TopicTargets) // the loop checks ctx
		} else if delay := w.delay(t); delay > 0 {
			waitCtx, cancel := context.WithTimeout(ctx, delay)
			_ = view.Wait(waitCtx, state.TopicTargets) // TestTarget shortens the delay
			cancel()
		} else if !w.isLimited(t) || w.limiterOf(t).Allow() { // another target of the user may have been faster
			w.deliver(ctx, view, t)
		}
	}
}

// delay returns the time until the next attempt.
func (w *worker) delay(t *model.NotificationTarget) (delay time.Duration) {
	if !w.failingSince.IsZero() {
		pause := minRetryDelay
		if t.PendingTest == 0 {
			pause = min(max(pause, w.failedAt.Sub(w.failingSince)/4), maxRetryDelay)
		}
		delay = time.Until(w.failedAt.Add(pause))
	}
	if missing := 1 - w.limiterOf(t).Tokens(); w.isLimited(t) && missing > 0 {
		delay = max(delay, time.Duration(missing*float64(messageInterval))+time.Millisecond)
	}
	return delay
}

// isLimited reports whether the next attempt counts for the rate limit. Test messages always count. Webhooks don't count,
// because each event needs its own request. Retries don't count, so a failing target doesn't use up the limit of other
// targets.
func (w *worker) isLimited(t *model.NotificationTarget) bool {
	return t.PendingTest != 0 || t.Service != send.Webhook && w.failingSince.IsZero()
}

// deliver makes one attempt, and stores the result.
func (w *worker) deliver(ctx context.Context, view state.View, t *model.NotificationTarget) {
	message, record := nextMessage(view, t, !w.hasReportedDrops, time.Now())
	var err error
	if !record.IsDiscarded {
		err = w.send(ctx, t, message)
		if ctx.Err() != nil {
			return
		}
		w.countAttempt(t.Service, err)
	}

	if err != nil {
		record.Error = err.Error()
		w.noteFailure()
		if record.Error == t.LastError && record.Test == 0 {
			return // the state has this error already
		}
		w.Log.Warn("failed to deliver notification", "target", t.ID, "user", t.User, "service", t.Service, "error", err)
	}

	if _, proposeErr := w.cluster.Propose(ctx, record, state.Caller{Role: model.RoleSystem}); proposeErr != nil {
		w.noteFailure() // the message is sent again, but not at once
	} else if err == nil {
		w.failingSince = time.Time{}
		w.hasReportedDrops = record.Dropped > 0
	}
}

func (w *worker) noteFailure() {
	w.failedAt = time.Now()
	if w.failingSince.IsZero() {
		w.failingSince = w.failedAt
	}
}

func (w *worker) send(ctx context.Context, t *model.NotificationTarget, m send.Message) error {
	url, err := w.cluster.Open(t.URL)
	var signingSecret model.Secret
	if err == nil && t.SigningSecret != nil {
		signingSecret, err = w.cluster.Open(*t.SigningSecret)
	}
	if err != nil {
		return err
	}
	return w.Send(ctx, url, signingSecret, m)
}
