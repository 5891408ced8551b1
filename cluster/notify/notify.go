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

// Cluster gives access to the replicated state, and decrypts the secrets stored in it.
type Cluster interface {
	View() state.View
	Propose(ctx context.Context, cmd state.Command, by state.Caller) (state.Result, error)
	Open(model.SealedSecret) (model.Secret, error)
}

// Notifier delivers notifications. All methods are safe for concurrent use.
type Notifier struct {
	// Send makes one attempt to deliver a message. Outside tests, it's send.Sender.Send.
	Send func(ctx context.Context, url, signingSecret model.Secret, m send.Message) error
	Log  *slog.Logger

	mu       sync.Mutex
	counts   map[string]Count // keyed by service
	limiters map[limiterKey]*rate.Limiter
}

// Count tallies delivery attempts by outcome.
type Count struct{ Delivered, Failed uint64 }

// Counts returns the delivery attempts for each service since the daemon started. It includes services with no
// attempts, so that their metrics start at 0.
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

// Each user may send a burst of messageBurst messages per service, and then one every messageInterval. Notifications
// that arrive in the meantime are combined into one message. A message is counted before its first attempt, because
// even a failed or interrupted attempt can reach the server and some of the recipients.
const (
	messageBurst    = 10
	messageInterval = 30 * time.Second
)

// limiterKey identifies a rate limiter. It deliberately leaves out the target, so that adding a new target doesn't
// reset the limit.
type limiterKey struct{ user, workspace, service string }

// limiterOf returns the rate limiter that applies to a target, creating it if necessary.
func (n *Notifier) limiterOf(t *model.NotificationTarget) *rate.Limiter {
	n.mu.Lock()
	defer n.mu.Unlock()

	key := limiterKey{t.User, t.Workspace, t.Service}
	if n.limiters == nil {
		n.limiters = map[limiterKey]*rate.Limiter{}
	}
	if n.limiters[key] == nil {
		// A limiter that has refilled is no different from a new one, so forget those to keep the map small.
		maps.DeleteFunc(n.limiters, func(_ limiterKey, l *rate.Limiter) bool { return l.Tokens() >= messageBurst })
		n.limiters[key] = rate.NewLimiter(rate.Every(messageInterval), messageBurst)
	}
	return n.limiters[key]
}

// Run delivers notifications until ctx is done. Each target has its own goroutine, so a slow one can't delay others.
func (n *Notifier) Run(ctx context.Context, cluster Cluster) {
	var couriers sync.WaitGroup
	defer couriers.Wait()

	stops := map[string]context.CancelFunc{} // keyed by target ID
	for {
		view := cluster.View()
		// Stop the couriers of removed targets.
		for id, stop := range stops {
			if view.Target(id) == nil {
				stop()
				delete(stops, id)
			}
		}

		// Start a courier for each new target.
		for t := range view.Targets() {
			if stops[t.ID] != nil {
				continue
			}
			courierCtx, stop := context.WithCancel(ctx) // #nosec G118 -- called above, or ctx ends
			stops[t.ID] = stop
			c := &courier{Notifier: n, cluster: cluster, target: t.ID}
			couriers.Go(func() { c.run(courierCtx) })
		}

		if err := view.Wait(ctx, state.TopicTargets); err != nil {
			return
		}
	}
}

// After a failed attempt, the next one waits for a quarter of the time that the target has been failing, within these
// limits.
const (
	minRetryDelay = time.Second
	maxRetryDelay = 15 * time.Minute
)

// courier delivers one target's notifications in order.
type courier struct {
	*Notifier
	cluster Cluster
	target  string // the target's ID

	failingSince time.Time // zero if the last attempt succeeded
	failedAt     time.Time // when the most recent failure happened

	// reportedDrops is set if the last message delivered only reported how many notifications were dropped. The next
	// one must then come from the queue, so that a queue that keeps overflowing still makes progress.
	reportedDrops bool
}

// run sends the target's messages as they come due, until ctx is done.
func (c *courier) run(ctx context.Context) {
	for ctx.Err() == nil {
		view := c.cluster.View()
		t := view.Target(c.target)
		if t == nil || (t.Queued == 0 && t.PendingTest == 0) {
			_ = view.Wait(ctx, state.TopicTargets) // the loop condition checks ctx
			continue
		}

		if delay := c.delay(t); delay > 0 {
			// Wake up early if a target changes, because a test message shortens the delay.
			waitCtx, cancel := context.WithTimeout(ctx, delay)
			_ = view.Wait(waitCtx, state.TopicTargets) // timing out is expected
			cancel()
			continue
		}

		if c.isLimited(t) {
			allowed := c.limiterOf(t).Allow()
			if !allowed {
				continue // another of the user's targets took the token first
			}
		}
		c.deliver(ctx, view, t)
	}
}

// delay returns the time until the next attempt, taking into account both the retry backoff and the rate limit.
func (c *courier) delay(t *model.NotificationTarget) (delay time.Duration) {
	if !c.failingSince.IsZero() {
		pause := minRetryDelay
		if t.PendingTest == 0 {
			failingFor := c.failedAt.Sub(c.failingSince)
			pause = min(max(failingFor/4, minRetryDelay), maxRetryDelay)
		}
		delay = time.Until(c.failedAt.Add(pause))
	}

	// Also wait until the rate limiter has a whole token.
	missingTokens := 1 - c.limiterOf(t).Tokens()
	if c.isLimited(t) && missingTokens > 0 {
		refill := time.Duration(missingTokens * float64(messageInterval))
		delay = max(delay, refill+time.Millisecond)
	}
	return delay
}

// isLimited reports whether the next attempt counts against the rate limit. Test messages always count. Otherwise,
// webhooks are exempt, because each event needs its own request. So are retries, so that a failing target can't use up
// the limit that it shares with other targets.
func (c *courier) isLimited(t *model.NotificationTarget) bool {
	if t.PendingTest != 0 {
		return true
	}
	return t.Service != send.Webhook && c.failingSince.IsZero()
}

// deliver makes one attempt to send the next message, and records the outcome in the state.
func (c *courier) deliver(ctx context.Context, view state.View, t *model.NotificationTarget) {
	canReportDrops := !c.reportedDrops
	message, record := nextMessage(view, t, canReportDrops, time.Now())

	// IsDiscarded means that there's nothing to send, because the user is no longer allowed to read the queued
	// notifications. The record then only removes them from the queue.
	if !record.IsDiscarded {
		err := c.send(ctx, t, message)
		if ctx.Err() != nil {
			return
		}
		c.countAttempt(t.Service, err)
		if err != nil {
			c.recordFailure(ctx, t, record, err)
			return
		}
	}

	if _, err := c.cluster.Propose(ctx, record, state.Caller{Role: model.RoleSystem}); err != nil {
		c.noteFailure() // the message is still queued, so back off before sending it again
		return
	}
	c.failingSince = time.Time{}
	c.reportedDrops = record.Dropped > 0
}

// recordFailure backs off after a failed attempt to send, and stores the error in the state.
func (c *courier) recordFailure(
	ctx context.Context, t *model.NotificationTarget, record *state.RecordDelivery, sendErr error,
) {
	record.Error = sendErr.Error()
	c.noteFailure()

	isTest := record.Test != 0
	if record.Error == t.LastError && !isTest {
		return // this error is already recorded
	}

	c.Log.Warn("failed to deliver notification",
		"target", t.ID, "user", t.User, "service", t.Service, "error", sendErr)
	if _, err := c.cluster.Propose(ctx, record, state.Caller{Role: model.RoleSystem}); err != nil {
		c.noteFailure()
	}
}

// noteFailure makes the delay before the next attempt count from now.
func (c *courier) noteFailure() {
	c.failedAt = time.Now()
	if c.failingSince.IsZero() {
		c.failingSince = c.failedAt
	}
}

// send decrypts the target's URL and signing secret, and makes one attempt to send m.
func (c *courier) send(ctx context.Context, t *model.NotificationTarget, m send.Message) error {
	url, err := c.cluster.Open(t.URL)
	if err != nil {
		return err
	}

	var signingSecret model.Secret
	if t.SigningSecret != nil {
		signingSecret, err = c.cluster.Open(*t.SigningSecret)
		if err != nil {
			return err
		}
	}
	return c.Send(ctx, url, signingSecret, m)
}
