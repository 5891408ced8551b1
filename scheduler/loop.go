package scheduler

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"berth/internal/retry"
	"berth/model"
	"berth/scheduler/queue"
	"berth/state"
)

// Loop places pending runs. It runs on the Raft leader and works in rounds. A round is one pass over the queue, and
// proposes its results as Raft log entries. Each result is a state.Placement, which either assigns a run to a node or
// gives a reason why the run waits.
//
// A round starts when runs, instances, nodes, devices, volumes, limits or prices change, when a delayed restart is due,
// and when daily budgets reset at midnight UTC.
type Loop struct {
	Cluster Cluster
	Planner *Planner
	Log     *slog.Logger
	Now     func() time.Time

	// nextFullRead is when a round next has to read the whole queue. Until then, rounds only read its front: the oldest
	// few runs of each group of identical ones. Such a run may "stand for" the unread runs behind it.
	nextFullRead time.Time
}

// Cluster is the part of the cluster that the loop needs.
type Cluster interface {
	View() state.View
	// RenewLeases sets aside the money that each active run will cost in its next period (its lease). The loop calls it
	// before placing a run that has a budget, so that active runs get first claim on the budget.
	RenewLeases(ctx context.Context) error
	// ProposePlacements proposes one log entry, and returns once the entry's position in the log is fixed. The returned
	// function waits until the entry has been applied.
	ProposePlacements(ctx context.Context, placements []state.Placement) (applied func() error, err error)
}

const (
	// maxEntryPlacements limits the number of runs in one log entry. Only a gang (a group of runs that start together)
	// may exceed the limit, since all of its runs go into the same entry.
	maxEntryPlacements = 512
	// maxRoundPlacements limits the number of runs that one round places, leaving the rest to the next. A round fills
	// several entries, because reading a long queue takes longer than writing an entry.
	maxRoundPlacements = 8192
	// maxRoundReasons limits how many runs get a new reason for waiting in one round.
	maxRoundReasons = 4096
	// fullReadInterval is how often a round reads all of a long queue even if nothing at its front has changed. That's
	// needed because runs that queue.Front treats as equal can still differ, for example in their volumes.
	fullReadInterval = time.Minute
)

// Run places runs until ctx is canceled, and then returns nil. It returns an error if a round fails.
func (l *Loop) Run(ctx context.Context) error {
	const maxRepeats = 10 // keeps the backoff's shift from overflowing

	var lastProposed []state.Placement
	repeats := 0
	for {
		view := l.Cluster.View()
		now := l.Now()
		started := time.Now()
		proposed, err := l.RunOnce(ctx, view, now)
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}

		switch {
		case len(proposed) == 0:
			// Without a pause, frequent changes and a long queue would keep one CPU busy.
			retry.Sleep(ctx, min(time.Since(started), maxPause), nil)
		case slices.EqualFunc(proposed, lastProposed, isSamePlacement):
			// The state has refused these placements and may do so again, so back off.
			retry.Sleep(ctx, min(time.Millisecond<<repeats, maxPause), nil)
			repeats = min(repeats+1, maxRepeats)
		default:
			repeats = 0
		}

		lastProposed = proposed
		if l.waitForChange(ctx, view, now) != nil {
			return nil // it only fails if ctx is canceled
		}
	}
}

func isSamePlacement(a, b state.Placement) bool {
	return a.Run == b.Run && a.Suggestion.Node == b.Suggestion.Node && a.Suggestion.Reason == b.Suggestion.Reason
}

// maxPause limits the pause between two rounds, because the pause delays the start of new runs.
const maxPause = 100 * time.Millisecond

// RunOnce runs one round and returns what it proposed, which is, in this order:
//  1. the runs that have waited so long that they become overdue, and move to the front of the queue;
//  2. the planner's suggestions that name a node;
//  3. updated reasons for the runs that keep waiting.
//
// It writes the first log entries while it's still placing later runs.
func (l *Loop) RunOnce(ctx context.Context, view state.View, now time.Time) (proposed []state.Placement, err error) {
	// Reasons are collected along the way, and proposed last. An unchanged reason is only worth proposing if the runs
	// that block this one are due a notice about it.
	var reasons []state.Placement
	addReason := func(run *model.Run, s state.Suggestion) {
		if len(reasons) >= maxRoundReasons {
			return
		}
		if !isKnownReason(run, &s) || state.HasDueNotices(view, run, now) {
			reasons = append(reasons, state.Placement{Run: run.ID, Revision: run.Revision, Suggestion: s})
		}
	}

	pending := l.readQueue(view, now)
	eligible := pending.Eligible(view, now, addReason) // calls addReason for runs that it leaves out
	waiting := queue.Sort(view, eligible)

	// Propose entries in the background. The channel can hold all of them, so that Suggest never waits for the log.
	entries := make(chan []state.Placement, (len(waiting)+maxRoundReasons)/maxEntryPlacements+1)
	var proposing errgroup.Group
	proposing.Go(func() error { return l.proposeEntries(ctx, view.Costs(now), entries) })
	defer func() { // sets the returned error; deferred so that it also runs if the planner panics
		close(entries)
		err = proposing.Wait()
	}()

	builder := entryBuilder{entries: entries}
	for _, run := range pending.Overdue(view, now) {
		builder.add(state.Placement{
			Run:        run.ID,
			Revision:   run.Revision,
			Suggestion: state.Suggestion{Kind: state.SuggestOverdue},
		}, "")
	}

	placedAny := false
	for run, s := range l.Planner.Suggest(view, now, waiting) {
		if s.Node == "" {
			// After a start, don't replace "concurrency limit" with "waiting for its turn", because the next round
			// would only change it back. That would add two events for every waiting run after every start.
			wouldFlipBack := placedAny &&
				run.Reason == string(model.CodeConcurrency) && s.Reason == string(CodeWaitingForTurn)
			if !wouldFlipBack {
				addReason(run, s)
			}
			continue
		}

		builder.add(state.Placement{Run: run.ID, Revision: run.Revision, Suggestion: s}, run.Group)
		placedAny = placedAny || s.Kind == state.SuggestPlace
		if pending.StandsForUnread(run) {
			break // the unread runs behind this one may be next in line
		}
	}

	// A round that proposes anything else only includes as many reasons as fit in its last entry.
	if len(builder.all) > 0 {
		spaceInEntry := max(0, maxEntryPlacements-len(builder.entry))
		reasons = reasons[:min(len(reasons), spaceInEntry)]
	}
	for _, p := range reasons {
		builder.add(p, "")
	}
	if len(builder.entry) > 0 {
		entries <- builder.entry
	}

	l.scheduleFullRead(view, pending, builder.all)
	return builder.all, nil
}

// readQueue returns the pending runs for a round: usually the front of the queue, and now and then all of it.
func (l *Loop) readQueue(view state.View, now time.Time) queue.Pending {
	clockWentBack := l.nextFullRead.Sub(now) > fullReadInterval
	if now.Before(l.nextFullRead) && !clockWentBack {
		return queue.Front(view)
	}
	l.nextFullRead = now.Add(fullReadInterval)
	return queue.Whole(view)
}

// scheduleFullRead makes the next round read the whole queue if the proposals may also affect runs behind its front.
func (l *Loop) scheduleFullRead(view state.View, read queue.Pending, proposed []state.Placement) {
	standsForUnread := func(p state.Placement) bool { return read.StandsForUnread(view.Run(p.Run)) }
	if len(proposed) >= maxEntryPlacements || slices.ContainsFunc(proposed, standsForUnread) {
		l.nextFullRead = time.Time{}
	}
}

// entryBuilder splits a round's proposals into log entries.
type entryBuilder struct {
	entries chan<- []state.Placement
	entry   []state.Placement // the entry being filled
	gang    string            // the gang of the last run in entry, if any
	all     []state.Placement // everything added so far
}

// add adds p to the current entry. If the entry is full, add sends it off first, unless that would split a gang. gang
// is the ID of p's gang, or empty if p isn't in one.
func (b *entryBuilder) add(p state.Placement, gang string) {
	sameGang := gang != "" && gang == b.gang
	if len(b.entry) >= maxEntryPlacements && !sameGang {
		b.entries <- b.entry
		b.entry = nil
	}

	b.entry = append(b.entry, p)
	b.all = append(b.all, p)
	b.gang = gang
}

// proposeEntries proposes the entries in order, and waits until they've been applied. The order matters when a limit
// only allows some of the runs.
func (l *Loop) proposeEntries(ctx context.Context, costs state.Costs, entries <-chan []state.Placement) (err error) {
	var pending []func() error
	renewed := false
	hasBudget := func(p state.Placement) bool {
		run := costs.Run(p.Run)
		return p.Suggestion.Node != "" && (run.HasBudget || costs.HasBudget(run.Workspace, run.User))
	}

	for entry := range entries {
		l.Log.Debug("placing", "runs", len(entry))

		// Renew at most once, and only if needed, because a renewal reads every node and its runs.
		if !renewed && slices.ContainsFunc(entry, hasBudget) {
			renewed = true
			if err := l.Cluster.RenewLeases(ctx); err != nil {
				return fmt.Errorf("renew leases: %w", err)
			}
		}

		var applied func() error
		applied, err = l.Cluster.ProposePlacements(ctx, entry)
		if err != nil {
			break
		}
		pending = append(pending, applied)
	}

	// Wait for everything that was proposed, even after a failure. The first error wins.
	for _, applied := range pending {
		applyErr := applied()
		if err == nil {
			err = applyErr
		}
	}

	if err != nil {
		return fmt.Errorf("place pending runs: %w", err)
	}
	return nil
}

// isKnownReason reports whether a waiting run already has the reason in s, so that proposing s would change nothing.
func isKnownReason(run *model.Run, s *state.Suggestion) bool {
	return !s.FailsRun(run) &&
		run.Reason == s.Reason &&
		run.Message == s.Message &&
		run.PlaceReserved == s.PlaceReserved &&
		slices.Equal(run.Blockers, s.Blockers)
}
