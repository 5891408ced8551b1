package queue

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"berth/model"
	"berth/state"
)

// rule explains the scores to users.
var rule = fmt.Sprintf("The lowest score goes first. A score is recent GPU time (with a half-life of %.0f days), "+
	"plus %.0f hours for each GPU (or its equivalent in CPUs or memory) currently in use.",
	halfLife.Hours()/24, heldWeight.Hours())

// Report returns each user's score and next position in the queue, using the same computation as Sort. It only names
// users in workspaces for which includes returns true.
func Report(view state.View, now time.Time, includes func(workspace string) bool) *model.FairShare {
	f := newFairShare(view)
	f.read(now)

	waiting := map[*user]int{}
	for r := range view.PendingRuns() {
		waiting[f.userOf(r.Workspace, r.User)]++
	}

	// Build the rows first. Sorting hands out places in the queue (turns) one by one, and each raises the user's score.
	rows := map[*user]*model.FairShareUser{}
	for _, u := range f.users {
		rows[u] = f.newRow(u, waiting[u])
	}

	// Find each user's first run in the queue.
	var inTurn []*user // the users with a queued run, in the order of their first runs
	eligible := Whole(view).Eligible(view, now, nil)
	for i, r := range f.sort(eligible) {
		u := f.userOf(r.Workspace, r.User)
		row := rows[u]
		if row.Position != 0 {
			continue
		}

		inTurn = append(inTurn, u)
		row.Position = i + 1
		row.NextInstance = r.Instance
		row.NextName = view.Instance(r.Instance).Name
	}

	for i, u := range inTurn {
		rows[u].Why = f.explainTurn(inTurn, i)
	}

	report := &model.FairShare{At: now, Summary: "The queue is empty.", Rule: rule, Items: []model.FairShareUser{}}
	if len(inTurn) > 0 {
		report.Summary = "The next run is in another workspace."
		if next := rows[inTurn[0]]; includes(next.Workspace) {
			report.Summary = fmt.Sprintf("Next up: %s's %s (%s).", next.User, next.NextName, next.Why)
		}
	}

	for _, row := range slices.SortedFunc(maps.Values(rows), compareRows) {
		if includes(row.Workspace) && view.Workspace(row.Workspace).DeletedAt.IsZero() {
			report.Items = append(report.Items, *row)
		}
	}
	return report
}

// newRow returns a user's row as it looks if they have no run in the queue.
func (f *fairShare) newRow(u *user, waiting int) *model.FairShareUser {
	row := &model.FairShareUser{
		Workspace:    u.scope.Workspace,
		User:         u.scope.User,
		Waiting:      waiting,
		RecentGPUMS:  int64(u.use.recentGPUMS),
		HeldGPUMilli: u.use.held.GPUMilli,
		ScoreMS:      int64(u.use.score(&f.capacity)),
	}

	// A user who holds a larger share of the cluster's CPUs or memory than of its GPUs counts as holding more GPUs.
	if milli := int64(u.use.dominantMilli(&f.capacity)); milli > row.HeldGPUMilli {
		row.CountsAsMilli = milli
	}
	if score := int64(f.groupScore(u)); score != row.ScoreMS {
		row.GroupScoreMS = score
	}
	if waiting > 0 {
		row.Why = "pending runs aren't ready to be scheduled (see berth ps)"
	}
	return row
}

// compareRows puts users with a queued run first, by position, and then everyone else, by score.
func compareRows(a, b *model.FairShareUser) int {
	if (a.Position == 0) != (b.Position == 0) {
		return cmp.Compare(b.Position, a.Position) // reversed, so that position 0 (no queued run) comes last
	}
	return cmp.Or(
		cmp.Compare(a.Position, b.Position),
		cmp.Compare(a.ScoreMS, b.ScoreMS),
		cmp.Compare(a.User, b.User),
		cmp.Compare(a.Workspace, b.Workspace),
	)
}

// explainTurn says why inTurn[i] is behind the previous user or, if it's first, why it's ahead of the second. It never
// names the other user, who may be in another workspace.
func (f *fairShare) explainTurn(inTurn []*user, i int) string {
	switch {
	case len(inTurn) == 1:
		return "no one else is waiting"
	case i == 0:
		before, _ := f.explainOrder(inTurn[0], inTurn[1])
		return before
	}
	_, behind := f.explainOrder(inTurn[i-1], inTurn[i])
	return behind
}

// explainOrder says why a's first run is ahead of b's. before is the explanation for a, and behind is the one for b.
// It gives the first reason that applies, and falls back on the scores.
func (f *fairShare) explainOrder(a, b *user) (before, behind string) {
	first := a.first.run
	second := b.first.run
	samePriority := first.Priority == second.Priority
	switch {
	case first.IsPreempting() && !first.Guaranteed:
		return "preempting other runs", "behind a run that is preempting others"
	case first.Guaranteed || (samePriority && f.ranks[first] > f.ranks[second]): // f.ranks orders runs by guarantee
		return "within the workspace's GPU guarantee", "behind a run with guaranteed GPUs"
	case !samePriority:
		return "higher priority", "lower priority"
	case !first.OverdueSince.IsZero():
		return "overdue", "behind an overdue run"
	case claimOf(first) != claimOf(second):
		return "resources are reserved for it", "behind a run with reserved resources"
	}
	return explainOrderByScore(a, b)
}

// explainOrderByScore is explainOrder for two users whose runs are otherwise equal. It uses the scores that the users
// had at their first turns.
func explainOrderByScore(a, b *user) (before, behind string) {
	// Between groups, the account's score decides instead of the user's own. Several users can share an account, so
	// that nobody gets more turns by inventing users.
	scoreA, scoreB := a.first.score, b.first.score
	if a.group != b.group {
		scoreA, scoreB = a.first.accountScore, b.first.accountScore
	}

	switch {
	case scoreA == scoreB:
		return "same score, older run", "same score, newer run"
	case scoreA > scoreB: // a is ahead in spite of its score
		return "this group's turn", "behind a user in the same group"
	}

	// Say "group score" if the score that decided isn't the user's own.
	before = "lowest score"
	behind = "higher score"
	if scoreA != a.first.score {
		before = "lowest group score"
	}
	if scoreB != b.first.score {
		behind = "higher group score"
	}
	return before, behind
}
