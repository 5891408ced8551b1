package workload

import (
	"cmp"
	"context"
	"fmt"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

// Commands such as get, start and ps tell the user when a queued run will start, and how to start it sooner. The server
// reports this as a model.QueueEntry. Position 0 means that something else, such as a limit, is keeping the run out of
// the queue.

// queueSections describes a run's place in the queue for berth get. e, which is i's entry, may be nil.
func queueSections(n *cli.NameResolver, i *model.Instance, e *model.QueueEntry) []output.Section {
	if e == nil || e.Position == 0 {
		return nil
	}

	suggestions := output.Map(adviceLines(n, e), func(line string) []string { return []string{line} })
	return []output.Section{
		{Label: "Queue position", Text: positionText(e)},
		{Label: "Expected start", Text: startBesideStatus(i, e)},
		{Label: "Blocked by", Rows: output.Map(e.InTheWay, blockerCells)},
		{Label: "Suggestions", Rows: suggestions},
	}
}

// startBesideStatus says when a run is expected to start, for output that also shows the instance's status message. If
// the time is unknown, it gives the reason, unless that would just repeat the status message.
func startBesideStatus(i *model.Instance, e *model.QueueEntry) string {
	if e.UnknownBecause != "" && e.UnknownBecause == i.Message {
		return startCell(e)
	}
	return expectedStartText(e)
}

// blockerCells describes a run that must end before the waiting run can start.
func blockerCells(b model.Blocker) []string {
	who := "a run in another workspace"
	if b.Name != "" { // runs in other workspaces are anonymous
		who = b.Name + " (" + b.Owner + ")"
	}

	end := "no end time"
	if !b.EndsBy.IsZero() {
		end = "ends " + output.Remaining(b.EndsBy) + " at the latest"
	}
	if b.Idle != "" {
		end += "; " + b.Idle
	}

	return []string{who, b.Holds + " on " + b.Node, end}
}

// adviceLines returns commands that would make a run start sooner, one per line.
func adviceLines(n *cli.NameResolver, e *model.QueueEntry) (lines []string) {
	name := cmp.Or(e.Array, e.Name)
	for _, advice := range e.Advice {
		when := "now"
		if !advice.StartsAt.IsZero() {
			when = output.Remaining(advice.StartsAt)
		}

		text := fmt.Sprintf("To start %s: berth set %s %s", when, name, advice.Flags)

		// Make the suggested command refer to this run even if its name is ambiguous, or if it belongs to another user
		// or workspace.
		text = n.WithID(e.Instance, text)
		text = n.WithOwner(e.User, name, text)
		lines = append(lines, n.InWorkspace(e.Workspace, text))
	}
	return lines
}

// printQueueLines prints an instance's queueLines and preemptionLines, indented under its status.
func printQueueLines(ctx context.Context, a *cli.App, cl *client.Client, i *model.Instance) {
	if !a.IsForPeople() {
		return
	}

	lines := append(queueLines(ctx, cl, i), preemptionLines(i)...)
	for _, line := range lines {
		a.PrintLine("  %s", line)
	}
}

// queueLines describes when an instance is expected to start, and how to start it sooner. It returns nil if the
// instance isn't queued.
func queueLines(ctx context.Context, cl *client.Client, i *model.Instance) []string {
	if !isQueued(i) {
		return nil
	}

	why, err := cl.ExplainInstance(ctx, i.ID)
	if err != nil || why.Queue == nil || why.Queue.Position == 0 {
		return nil // these lines are optional, so an error isn't worth reporting
	}

	e := why.Queue
	start := fmt.Sprintf("queue position %d, expected start %s", e.Position, startBesideStatus(i, e))
	if e.MaxRate > 0 && e.Array == "" { // an array's price is printed on its own line
		start += ", up to " + words.Money(e.MaxRate) + "/h"
	}
	return append([]string{start}, adviceLines(cli.NewNameResolver(ctx, cl), e)...)
}

// maxWaitNotes is how many queued instances get a note with their expected start below a list. It's low because a list
// shows only a few notes in total, and warnings about other instances need space too.
const maxWaitNotes = 2

// waitNotes generates the notes about queued instances that appear below a list.
type waitNotes struct {
	resolver *cli.NameResolver
	count    int // number of notes so far

	// disabled suppresses the notes. It's set when the list omits the front of the queue, so estimates wouldn't help.
	disabled bool
}

// next returns the note, if any, for i. Call it for each instance in the list, in order. For the first maxWaitNotes
// queued instances, the note has the position and expected start. One more note then suggests running berth queue.
func (w *waitNotes) next(i *model.Instance) []string {
	activeArray := i.JobArray != nil && i.IsCurrent() // its tasks may be queued
	mayWait := isQueued(i) || activeArray
	isFinished := w.count > maxWaitNotes // the note that suggests berth queue is the last one
	if w.disabled || !mayWait || isFinished {
		return nil
	}

	e := w.resolver.QueueEntry(i.ID)
	if e == nil {
		return nil
	}

	w.count++
	if w.count <= maxWaitNotes {
		return []string{fmt.Sprintf("%s: queue position %d, expected start %s", e.Name, e.Position, startCell(e))}
	}
	return []string{"To see all expected start times: berth queue"}
}

// isQueued reports whether an instance's run is still pending after the scheduler has tried to place it. A run has
// ReasonWaitingForPlacement only before the first try.
func isQueued(i *model.Instance) bool {
	return i.LatestRun != nil && i.LatestRun.Phase == model.PhasePending && i.Reason != model.ReasonWaitingForPlacement
}
