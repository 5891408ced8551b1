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

// Commands such as get, start and ps tell the user when a waiting run will start, and what would help. The server
// computes this as a model.QueueEntry. The position 0 means that something else, such as a limit, keeps the run out of the
// queue.

// queueSections describe the wait of a run for berth get. e may be nil.
func queueSections(n *cli.NameResolver, e *model.QueueEntry) []output.Section {
	if e == nil || e.Position == 0 {
		return nil
	}
	return []output.Section{
		{Label: "Queue position", Text: positionText(e)},
		{Label: "Expected start", Text: expectedStartText(e)},
		{Label: "Blocked by", Rows: output.Map(e.InTheWay, blockerCells)},
		{Label: "Suggestions", Rows: output.Map(adviceLines(n, e), func(line string) []string { return []string{line} })},
	}
}

// blockerCells describes a run that must end before the waiting run can start.
func blockerCells(b model.Blocker) []string {
	who := "a run in another workspace"
	end := "no end time"
	if b.Name != "" {
		who = b.Name + " (" + b.Owner + ")"
	}
	if !b.EndsBy.IsZero() {
		end = "ends " + output.Remaining(b.EndsBy) + " at the latest"
	}
	if b.Idle != "" {
		end += "; " + b.Idle
	}
	return []string{who, b.Holds + " on " + b.Node, end}
}

// adviceLines say what would make a run start sooner, each with a command.
func adviceLines(n *cli.NameResolver, e *model.QueueEntry) (lines []string) {
	name := cmp.Or(e.Array, e.Name)
	for _, advice := range e.Advice {
		when := "now"
		if !advice.StartsAt.IsZero() {
			when = output.Remaining(advice.StartsAt)
		}
		text := fmt.Sprintf("To start %s: berth set %s %s", when, name, advice.Flags)
		lines = append(lines, n.InWorkspace(e.Workspace, n.WithOwner(e.User, name, n.WithID(e.Instance, text))))
	}
	return lines
}

// printQueueLines prints the queueLines of an instance below its status.
func printQueueLines(ctx context.Context, a *cli.App, cl *client.Client, i *model.Instance) {
	if a.IsForPeople() {
		for _, line := range append(queueLines(ctx, cl, i), termLines(i)...) {
			a.PrintLine("  %s", line)
		}
	}
}

// queueLines say when a waiting instance is expected to start, and what would help. There are no lines for other instances.
func queueLines(ctx context.Context, cl *client.Client, i *model.Instance) []string {
	if !isQueued(i) {
		return nil
	}

	why, err := cl.ExplainInstance(ctx, i.ID)
	if err != nil || why.Queue == nil || why.Queue.Position == 0 {
		return nil // error ignored: the lines are only an addition
	}

	e := why.Queue
	when := expectedStartText(e)
	if e.UnknownBecause != "" && e.UnknownBecause == i.Message { // the status above these lines already says why
		when = startCell(e)
	}

	start := fmt.Sprintf("queue position %d, expected start %s", e.Position, when)
	if e.MaxRate > 0 && e.Array == "" { // an array has its own line with the price
		start += ", up to " + words.Money(e.MaxRate) + "/h"
	}
	return append([]string{start}, adviceLines(cli.NewNameResolver(ctx, cl), e)...)
}

// maxWaitNotes is the number of waiting instances whose expected start a list of instances shows. A list shows only
// a few notes, and the warnings of other instances need room.
const maxWaitNotes = 2

// waitNotes makes the notes about waiting instances below one list.
type waitNotes struct {
	resolver *cli.NameResolver
	count    int  // notes until now
	isOff    bool // the list lacks the head of the queue, so a forecast would be in vain
}

// next returns the note for the next instance of the list. The first maxWaitNotes waiting instances get their position
// and expected start, one more gets a hint at berth queue, and all others get no note.
func (w *waitNotes) next(i *model.Instance) []string {
	isLiveArray := i.JobArray != nil && i.IsCurrent() // its members may wait
	mayWait := isQueued(i) || isLiveArray
	if w.isOff || !mayWait || w.count > maxWaitNotes {
		return nil
	}

	e := w.resolver.QueueEntry(i.ID)
	if e == nil {
		return nil
	}

	w.count++
	if w.count > maxWaitNotes {
		return []string{"To see all expected start times: berth queue"}
	}
	return []string{fmt.Sprintf("%s: queue position %d, expected start %s", e.Name, e.Position, startCell(e))}
}

// isQueued reports whether the scheduler has tried to place the run of an instance, and the run still waits. A run has
// ReasonWaitingForPlacement only before the first try.
func isQueued(i *model.Instance) bool {
	return i.LatestRun != nil && i.LatestRun.Phase == model.PhasePending && i.Reason != model.ReasonWaitingForPlacement
}
