// Package leader implements the duties of the cluster's Raft leader. It fills in values such as IDs before commands
// enter the log, grants and expires leases, places pending runs on nodes, and proposes scheduled work such as
// deletions.
//
// A command is a change to the replicated state. A run is one execution of a notebook, job or service. Its lease is how
// long it may continue without contacting the cluster, and the cost of that time is reserved in the budgets.
package leader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sync/errgroup"

	"berth/internal/keyset"
	"berth/model"
	"berth/scheduler"
	"berth/state"
)

// Cluster is the replicated log and the state built from it.
type Cluster interface {
	View() state.View
	// Propose returns once the command has been applied. If the state rejects it, the error is a *model.Error.
	Propose(ctx context.Context, cmd state.Command, by state.Caller) (state.Result, error)
	// ProposeAsync returns once the command's position in the log is fixed. Call applied to wait until it has been
	// applied.
	ProposeAsync(ctx context.Context, cmd state.Command, by state.Caller) (applied func() error, err error)
}

// Config configures a Leader. All fields are required except Templates, Keys, Notify and OnPanic.
type Config struct {
	Log *slog.Logger
	// NewCluster is the first log entry of a new cluster. Any IDs left empty are generated.
	NewCluster state.InitCluster
	// Templates holds the built-in templates, one JSON file each.
	Templates fs.FS
	History   HistoryConfig
	Now       func() time.Time     // reads the wall clock
	Boottime  func() time.Duration // reads this server's CLOCK_BOOTTIME
	// Keys returns the cluster's keys. If it's nil, variables that were stored in plaintext stay that way.
	Keys func() keyset.Source
	// Notify delivers notifications until its context is done. If it's nil, none are delivered.
	Notify func(context.Context)
	// OnPanic is told about panics in the leader's loops, which call into the state and the scheduler.
	OnPanic state.PanicHandler
}

// Leader performs the leader's duties during each Raft term in which this server leads. A server keeps one Leader for
// its whole lifetime, so that it also records heartbeats that arrive between terms. All methods are safe for
// concurrent use.
type Leader struct {
	Config
	log, leaseLog *slog.Logger
	heartbeats    *heartbeatTable
	history       *history
	// planner is used by Prepare. It's separate from the scheduler's, so that commands don't wait for scheduling.
	planner *scheduler.Planner
}

// New returns a Leader that hasn't seen any heartbeats yet.
func New(c Config) *Leader {
	return &Leader{
		Config:     c,
		log:        c.Log.With("component", "leader"),
		leaseLog:   c.Log.With("component", "lease"),
		heartbeats: newHeartbeatTable(c.Boottime),
		planner:    scheduler.NewPlanner(),
		history: &history{
			HistoryConfig: c.History,
			changed:       make(chan HistoryConfig, 1),
			log:           c.Log.With("component", "history"),
		},
	}
}

// RecordHeartbeat stores a node's heartbeat. Run responds by renewing any of the node's leases that are due.
func (l *Leader) RecordHeartbeat(beat model.Heartbeat) { l.heartbeats.record(beat) }

// SetHistory replaces Config.History. Only one goroutine may call it.
func (l *Leader) SetHistory(c HistoryConfig) {
	// Discard any update that hasn't been picked up yet, so that the send can't block.
	select {
	case <-l.history.changed:
	default:
	}
	l.history.changed <- c
}

// HistoryError returns the error from the last history export in this term. It returns nil if the export succeeded or
// this server isn't the leader.
func (l *Leader) HistoryError() error {
	if err := l.history.exportErr.Load(); err != nil {
		return *err
	}
	return nil
}

// errRestart stops all the loops so that Run can restart them within the same term.
var errRestart = errors.New("state was restored or the cluster clock was set back")

// Run performs the leader's duties for one Raft term, until ctx is done. Cancellation isn't an error.
//
// It restarts all loops after the state is restored or its clock is set back, because their cached data then comes
// from the old state or has timestamps in the future.
func (l *Leader) Run(ctx context.Context, cluster Cluster, termNumber uint64) error {
	for {
		err := l.runLoops(ctx, cluster, termNumber)
		if !errors.Is(err, errRestart) {
			return err
		}
		l.log.Warn("restarting leader loops", "reason", err)
	}
}

// newTerm creates the term that the leader's loops share, and the scheduler's loop.
func (l *Leader) newTerm(cluster Cluster, termNumber uint64) (*term, *scheduler.Loop) {
	t := &term{cluster: cluster, now: monotonicClock(l.Now), onPanic: l.OnPanic}
	t.leases = newLeaseManager(t, l.heartbeats, termNumber, l.leaseLog)
	return t, &scheduler.Loop{Cluster: t, Planner: scheduler.NewPlanner(), Log: l.log, Now: t.now}
}

// runLoops runs all of the leader's loops until ctx is done, one of them fails, or they need a restart (errRestart).
func (l *Leader) runLoops(ctx context.Context, cluster Cluster, termNumber uint64) error {
	t, scheduling := l.newTerm(cluster, termNumber)
	if err := l.prepareState(ctx, t); err != nil {
		return err
	}

	loops, ctx := errgroup.WithContext(ctx)
	start := func(name string, run func(context.Context) error) {
		loops.Go(func() error { return l.keepRunning(ctx, name, run) })
	}

	ticks := &ticker{t}
	evictions := &evictor{t, scheduling.Planner.CanMove}
	start("lease renewal", t.leases.Run)
	start("scheduling", scheduling.Run)
	start("timer processing", ticks.Run)
	start("run eviction", evictions.Run)
	start("history pruning", func(ctx context.Context) error { return l.history.Run(ctx, t) })
	if l.Keys != nil {
		start("variable sealing", func(ctx context.Context) error { return sealOldVariables(ctx, t, l.Keys()) })
	}
	if l.Notify != nil {
		loops.Go(func() error {
			l.Notify(ctx)
			return nil
		})
	}

	loops.Go(func() error { return waitForRestart(ctx, t.View) })
	return loops.Wait()
}

// prepareState creates the cluster if it doesn't exist, updates the built-in templates, and discards the snapshot
// parts left over from a restore that was interrupted by a leader change.
func (l *Leader) prepareState(ctx context.Context, t *term) error {
	if t.View().Cluster() == nil {
		initCluster := l.NewCluster
		initCluster.ID = cmp.Or(initCluster.ID, uuid.NewString())
		ensureID(&initCluster.Workspace)
		initCluster.Version = state.Version
		if err := t.Propose(ctx, &initCluster); err != nil {
			return fmt.Errorf("create cluster: %w", err)
		}
	}

	// hasRuleFailed means that applying the command panicked. That must not end the term, because the next leader would
	// hit the same bug.
	if err := installTemplates(ctx, t, l.Templates); err != nil && !hasRuleFailed(err) {
		return err
	}

	if !t.View().HasSnapshotParts() {
		return nil
	}
	// An empty LoadSnapshot deletes the uploaded parts.
	if err := t.Propose(ctx, &state.LoadSnapshot{}); err != nil && !hasRuleFailed(err) {
		return fmt.Errorf("clean up interrupted restore: %w", err)
	}
	return nil
}

// waitForRestart returns errRestart once the state is restored or its clock is reset, or nil when ctx is done.
func waitForRestart(ctx context.Context, view func() state.View) error {
	current := view()
	incarnation := current.Cluster().Incarnation // each restore increments this
	clockResets := current.ClockResets()

	for {
		if err := current.Wait(ctx, state.TopicCluster); err != nil {
			return nil // ctx is done
		}

		current = view()
		if current.Cluster().Incarnation != incarnation || current.ClockResets() != clockResets {
			return errRestart
		}
	}
}
