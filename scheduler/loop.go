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

// Loop places pending runs. It runs on the leader, in rounds: each round is one pass over the queue. A round begins
// when runs, instances, nodes, devices, volumes, limits or prices change, when a delayed restart is due, and when daily
// budgets are reset at midnight UTC.
type Loop struct {
	Cluster Cluster
	Planner *Planner
	Log     *slog.Logger
	Now     func() time.Time

	wholeAt time.Time // until then, rounds read only the front of the queue
}

// Cluster is the part of the cluster that the loop needs.
type Cluster interface {
	View() state.View
	// RenewLeases reserves money for the next period (lease) of each active run. It is called before a run with a budget
	// is placed, so that active runs get the budget first.
	RenewLeases(ctx context.Context) error
	// ProposePlacements proposes one log entry. It returns when the position of the entry in the log is fixed. The
	// returned function waits until the entry is applied.
	ProposePlacements(ctx context.Context, placements []state.Placement) (applied func() error, err error)
}

const (
	// maxEntryPlacements is the number of runs in one log entry. Only a gang may exceed it,
	// since all its ranks go into one entry.
	maxEntryPlacements = 512
	// maxRoundPlacements is the number of runs that one round places, in several entries.
	// Reading a long queue takes longer than writing an entry. The next round places the rest.
	maxRoundPlacements = 8192
	// maxRoundReasons limits how many waiting runs get an updated reason (why they wait) in one round.
	maxRoundReasons = 4096
	// wholeInterval is how often a round reads the whole of a long queue although nothing at its front has changed. Runs that
	// queue.Front takes for equal can differ, for example in their volumes.
	wholeInterval = time.Minute
)

// Run places runs until ctx ends. The end of ctx is no error.
func (l *Loop) Run(ctx context.Context) error {
	var last []state.Placement
	for repeats := 0; ; {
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
		case len(proposed) == 0: // without pauses, frequent changes and a long queue would keep one core busy
			retry.Sleep(ctx, min(time.Since(started), maxPause), nil)
		case slices.EqualFunc(proposed, last, isSamePlacement): // the state has refused these placements and may refuse them again
			retry.Sleep(ctx, min(time.Millisecond<<repeats, maxPause), nil)
			repeats = min(repeats+1, 10)
		default:
			repeats = 0
		}

		last = proposed
		if l.waitForChange(ctx, view, now) != nil {
			return nil
		}
	}
}

func isSamePlacement(a, b state.Placement) bool {
	return a.Run == b.Run && a.Suggestion.Node == b.Suggestion.Node && a.Suggestion.Reason == b.Suggestion.Reason
}

// maxPause limits the pause between two rounds, because the pause delays the start of new runs.
const maxPause = 100 * time.Millisecond

// RunOnce runs one round and returns its proposals. The first log entries are written while later runs are being
// placed. Updates of the reasons why runs wait come last. If any run was placed, RunOnce proposes only as many of these
// updates as fit into the last entry.
func (l *Loop) RunOnce(ctx context.Context, view state.View, now time.Time) (proposed []state.Placement, err error) {
	pending := l.readQueue(view, now)
	var reasons []state.Placement
	addReason := func(run *model.Run, s state.Suggestion) {
		if len(reasons) < maxRoundReasons && (!isKnownReason(run, &s) || state.HasDueNotices(view, run, now)) {
			reasons = append(reasons, state.Placement{Run: run.ID, Revision: run.Revision, Suggestion: s})
		}
	}

	waiting := queue.Sort(view, pending.Eligible(view, now, addReason))

	// large enough for all entries, so that Suggest never waits for the log
	entries := make(chan []state.Placement, (len(waiting)+maxRoundReasons)/maxEntryPlacements+1)
	var proposing errgroup.Group
	proposing.Go(func() error { return l.proposeEntries(ctx, view.Costs(now), entries) })
	defer func() { // also after a panic of the planner
		close(entries)
		err = proposing.Wait()
	}()

	builder := entryBuilder{entries: entries}
	hasPlaced := false
	for _, run := range pending.Overdue(view, now) {
		builder.add(state.Placement{
			Run:        run.ID,
			Revision:   run.Revision,
			Suggestion: state.Suggestion{Kind: state.SuggestOverdue},
		}, "")
	}

	for run, s := range l.Planner.Suggest(view, now, waiting) {
		switch {
		case s.Node != "":
			builder.add(state.Placement{Run: run.ID, Revision: run.Revision, Suggestion: s}, run.Group)
			hasPlaced = hasPlaced || s.Kind == state.SuggestPlace
		case hasPlaced && run.Reason == string(model.CodeConcurrency) && s.Reason == string(CodeWaitingForTurn):
			// The run keeps its old reason, the limit on concurrent runs, because the next round would set that reason
			// again. Changing it back and forth would add two events for each waiting run after each start.
		default:
			addReason(run, s)
		}

		if s.Node != "" && pending.StandsForUnread(run) {
			break // the unread runs may be next
		}
	}

	if len(builder.all) > 0 {
		reasons = reasons[:min(len(reasons), max(0, maxEntryPlacements-len(builder.entry)))]
	}

	for _, p := range reasons {
		builder.add(p, "")
	}

	if len(builder.entry) > 0 {
		entries <- builder.entry
	}

	l.noteProposals(view, pending, builder.all)
	return builder.all, nil
}

// readQueue returns the runs for a round.
func (l *Loop) readQueue(view state.View, now time.Time) queue.Pending {
	if now.Before(l.wholeAt) && l.wholeAt.Sub(now) <= wholeInterval {
		return queue.Front(view)
	}
	l.wholeAt = now.Add(wholeInterval)
	return queue.Whole(view)
}

// noteProposals makes the next round read the whole queue, if the runs behind its front may change too.
func (l *Loop) noteProposals(view state.View, read queue.Pending, proposed []state.Placement) {
	if len(proposed) >= maxEntryPlacements || slices.ContainsFunc(proposed, func(p state.Placement) bool { return read.StandsForUnread(view.Run(p.Run)) }) {
		l.wholeAt = time.Time{}
	}
}

// entryBuilder divides the proposals of a round into entries.
type entryBuilder struct {
	entries chan<- []state.Placement
	entry   []state.Placement // not complete yet
	gang    string            // of the last run in entry; empty: none
	all     []state.Placement
}

func (b *entryBuilder) add(p state.Placement, gang string) {
	if len(b.entry) >= maxEntryPlacements && (gang == "" || gang != b.gang) {
		b.entries <- b.entry
		b.entry = nil
	}
	b.entry = append(b.entry, p)
	b.all = append(b.all, p)
	b.gang = gang
}

// proposeEntries proposes all entries in their order, and waits until they are applied. The
// order matters where a limit leaves room for some of the runs only.
func (l *Loop) proposeEntries(ctx context.Context, costs state.Costs, entries <-chan []state.Placement) (err error) {
	var pending []func() error
	hasRenewed := false
	hasBudget := func(p state.Placement) bool {
		run := costs.Run(p.Run)
		return p.Suggestion.Node != "" && (run.HasBudget || costs.HasBudget(run.Workspace, run.User))
	}

	for entry := range entries {
		l.Log.Debug("placing", "runs", len(entry))
		if !hasRenewed && slices.ContainsFunc(entry, hasBudget) { // a renewal reads all nodes and their runs
			hasRenewed = true
			if err := l.Cluster.RenewLeases(ctx); err != nil {
				return fmt.Errorf("renew leases: %w", err)
			}
		}

		var applied func() error
		if applied, err = l.Cluster.ProposePlacements(ctx, entry); err != nil {
			break
		}
		pending = append(pending, applied)
	}

	for _, applied := range pending {
		if applyErr := applied(); err == nil {
			err = applyErr
		}
	}

	if err != nil {
		return fmt.Errorf("place pending runs: %w", err)
	}
	return nil
}

// isKnownReason reports whether a suggestion would change nothing for a waiting run.
func isKnownReason(run *model.Run, s *state.Suggestion) bool {
	return !s.FailsRun(run) && run.Reason == s.Reason && run.Message == s.Message &&
		run.PlaceReserved == s.PlaceReserved && slices.Equal(run.Blockers, s.Blockers)
}
