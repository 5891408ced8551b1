// Package leader implements the duties of the cluster leader. It fills in values such as IDs before commands enter the
// log, grants and expires leases, places pending runs, and proposes scheduled work such as deletions. A lease is how
// long a run may continue, with its cost reserved in the budgets.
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

	"berth/model"
	"berth/scheduler"
	"berth/state"
)

// Cluster is the replicated log with the state that results from the log.
type Cluster interface {
	View() state.View
	// Propose returns once the command is applied. A refusal by the state is a *model.Error.
	Propose(ctx context.Context, cmd state.Command, by state.Caller) (state.Result, error)
	// ProposeAsync returns once the command has its place in the log. applied waits
	// until the state has the command's effects.
	ProposeAsync(ctx context.Context, cmd state.Command, by state.Caller) (applied func() error, err error)
}

// Config has the settings of a Leader. All fields except Templates, Notify and OnPanic are required.
type Config struct {
	Log        *slog.Logger
	NewCluster state.InitCluster // the first entry of a new cluster; empty ids are generated
	Templates  fs.FS             // built-in templates, one JSON file each; nil: none
	History    HistoryConfig
	Now        func() time.Time     // the wall clock
	Boottime   func() time.Duration // CLOCK_BOOTTIME of this server
	// Notify delivers notifications until its context ends; nil: none are delivered.
	Notify func(context.Context)
	// OnPanic gets the panics of the loops, which call rules of the state and of the scheduler.
	OnPanic state.PanicHandler
}

// Leader does the work of the cluster's leader, in each term in which this server is the
// leader. A server has one Leader for its whole life: it also records the heartbeats that
// arrive between its terms. All methods are safe for concurrent use.
type Leader struct {
	Config
	log, leaseLog *slog.Logger
	heartbeats    *heartbeatTable
	history       *history
	planner       *scheduler.Planner // for Prepare; separate from the scheduler's, so that commands don't wait for it
}

// New makes a Leader that has no heartbeats yet.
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

// RecordHeartbeat stores a node's heartbeat. Run later renews the due leases of the node's runs.
func (l *Leader) RecordHeartbeat(beat model.Heartbeat) { l.heartbeats.record(beat) }

// SetHistory replaces Config.History. Only one goroutine may call SetHistory.
func (l *Leader) SetHistory(c HistoryConfig) {
	select {
	case <-l.history.changed:
	default:
	}
	l.history.changed <- c
}

// HistoryError returns why the last export of history in this server's term failed;
// nil: the export worked, or this server doesn't lead.
func (l *Leader) HistoryError() error {
	if err := l.history.exportErr.Load(); err != nil {
		return *err
	}
	return nil
}

// errRestart ends all loops of a term, to start them again in the same term.
var errRestart = errors.New("state was restored or the cluster clock was set back")

// Run does the leader's work of one Raft term until ctx ends, which is no error. number is the
// number of the term. After a restore of the state, and after the state's clock was set back,
// all loops start again: their cached data is from the replaced state, or has times that are now in the future.
func (l *Leader) Run(ctx context.Context, cluster Cluster, number uint64) error {
	for {
		err := l.runLoops(ctx, cluster, number)
		if !errors.Is(err, errRestart) {
			return err
		}
		l.log.Warn("restarting leader loops", "reason", err)
	}
}

func (l *Leader) newTerm(cluster Cluster, number uint64) (*term, *scheduler.Loop) {
	t := &term{cluster: cluster, now: monotonicClock(l.Now), onPanic: l.OnPanic}
	t.leases = newLeaseManager(t, l.heartbeats, number, l.leaseLog)
	return t, &scheduler.Loop{Cluster: t, Planner: scheduler.NewPlanner(), Log: l.log, Now: t.now}
}

func (l *Leader) runLoops(ctx context.Context, cluster Cluster, number uint64) error {
	t, loop := l.newTerm(cluster, number)
	if err := l.prepareState(ctx, t); err != nil {
		return err
	}

	loops, ctx := errgroup.WithContext(ctx)
	start := func(name string, run func(context.Context) error) {
		loops.Go(func() error { return l.keepRunning(ctx, name, run) })
	}

	start("lease renewal", t.leases.Run)
	start("scheduling", loop.Run)
	start("timer processing", (&ticker{t}).Run)
	start("run eviction", (&evictor{t, loop.Planner.CanMove}).Run)
	start("history pruning", func(ctx context.Context) error { return l.history.Run(ctx, t) })
	if l.Notify != nil {
		loops.Go(func() error { l.Notify(ctx); return nil })
	}

	loops.Go(func() error { return waitForRestart(ctx, t.View) })
	return loops.Wait()
}

// prepareState creates the cluster if there is none, updates the built-in templates,
// and removes the uploaded snapshot parts of a restore that a change of leaders has interrupted.
func (l *Leader) prepareState(ctx context.Context, t *term) error {
	if t.View().Cluster() == nil {
		first := l.NewCluster
		first.ID = cmp.Or(first.ID, uuid.NewString())
		ensureID(&first.Workspace)
		first.Version = state.Version
		if err := t.Propose(ctx, &first); err != nil {
			return fmt.Errorf("create cluster: %w", err)
		}
	}

	// A panic in the state's code (hasRuleFailed) must not end the term: the next leader would have the same bug.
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

// waitForRestart returns errRestart once the loops have to start again, and nil when
// ctx ends.
func waitForRestart(ctx context.Context, view func() state.View) error {
	type era struct{ incarnation, clockResets uint64 }
	eraOf := func(v state.View) era { return era{v.Cluster().Incarnation, v.ClockResets()} }
	current := view()
	for first := eraOf(current); eraOf(current) == first; current = view() {
		if current.Wait(ctx, state.TopicCluster) != nil {
			return nil // ctx has ended
		}
	}
	return errRestart
}
