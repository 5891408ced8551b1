// Package reports queues an agent's reports until the cluster acknowledges them.
package reports

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"berth/internal/retry"
	"berth/model"
)

// Queue sends reports in order, without losing any. It merges the reports that are waiting: lists of changes are
// concatenated, and for snapshots of the node's state, such as its devices and images, only the latest is kept. It's
// safe for concurrent use.
type Queue struct {
	wake chan struct{} // tells Run that a report was added

	mu           sync.Mutex
	waiting      model.Report  // all unsent reports, merged into one
	lastAdded    uint64        // sequence number of the latest report
	lastRecorded uint64        // the cluster has recorded all reports up to this number
	recorded     chan struct{} // closed when lastRecorded changes
}

// New returns an empty Queue.
func New() *Queue {
	return &Queue{wake: make(chan struct{}, 1), recorded: make(chan struct{})}
}

// Add queues a report.
func (q *Queue) Add(report model.Report) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = merge(q.waiting, report)
	q.lastAdded++
	retry.Notify(q.wake)
}

// Flush waits until the cluster has recorded all reports added so far.
func (q *Queue) Flush(ctx context.Context) error {
	q.mu.Lock()
	target := q.lastAdded
	for q.lastRecorded < target {
		recorded := q.recorded
		q.mu.Unlock()

		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-recorded:
		}
		q.mu.Lock()
	}
	q.mu.Unlock()
	return nil
}

// Run calls send with batches of reports until ctx is done. If send fails, the batch is retried immediately along with
// any newer reports, so send must do its own backoff. If the cluster rejects a batch as invalid (see IsRefusal), Run
// sends its parts separately instead, so that the valid ones still arrive.
func (q *Queue) Run(ctx context.Context, send func(context.Context, model.Report) error) {
	var refused refusals
	for ctx.Err() == nil {
		batch, last, ok := q.takeBatch()
		if !ok {
			select {
			case <-ctx.Done():
			case <-q.wake:
			}
			continue
		}

		err := sendBatch(ctx, batch, &refused, send)

		q.mu.Lock()
		if err != nil {
			q.waiting = merge(batch, q.waiting)
		} else {
			q.setRecorded(last)
		}
		q.mu.Unlock()
	}
}

// sendBatch makes one attempt to send a batch, and falls back to sending its parts if the cluster rejects it. refused
// keeps track of such rejections across calls. An error means that the whole batch must be sent again.
func sendBatch(
	ctx context.Context, batch model.Report, refused *refusals, send func(context.Context, model.Report) error,
) error {
	err := send(ctx, batch)
	switch {
	case err == nil:
		refused.note(&batch, false /* refused */)
	case IsRefusal(err):
		refused.note(&batch, true /* refused */)
		err = sendParts(ctx, replaceRefused(batch), refused, send)
	}
	if err != nil {
		return err
	}

	// The cluster marks a node as not ready when it rejects a report, so resend the node's readiness afterward.
	if ready := refused.takeReadiness(); ready != nil {
		return sendParts(ctx, []model.Report{{Ready: ready}}, refused, send)
	}
	return nil
}

// sendParts sends reports one at a time, retrying each until the cluster records or rejects it. A rejected report is
// replaced by simpler ones, or dropped (see replaceRefused). sendParts fails only if ctx is done.
func sendParts(
	ctx context.Context, parts []model.Report, refused *refusals, send func(context.Context, model.Report) error,
) error {
	for len(parts) > 0 {
		err := send(ctx, parts[0])
		switch {
		case err == nil:
			refused.note(&parts[0], false /* refused */)
			parts = parts[1:]
		case IsRefusal(err):
			refused.note(&parts[0], true /* refused */)
			parts = append(replaceRefused(parts[0]), parts[1:]...)
		case ctx.Err() != nil:
			return err
		}
	}
	return nil
}

// Reset drops all reports that haven't been sent yet.
func (q *Queue) Reset() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = model.Report{}
	q.setRecorded(q.lastAdded)
}

// takeBatch removes and returns as many waiting changes as fit in one report. last is what lastRecorded should be set
// to once the cluster has recorded the batch. ok is false if the queue is empty.
func (q *Queue) takeBatch() (batch model.Report, last uint64, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.lastRecorded == q.lastAdded {
		return model.Report{}, 0, false
	}

	var complete bool
	batch, q.waiting, complete = model.SplitReport(q.waiting)
	if !complete {
		// The merged reports can't be told apart, so none counts as recorded until the rest has been sent.
		return batch, q.lastRecorded, true
	}
	return batch, q.lastAdded, true
}

// setRecorded updates lastRecorded and wakes the callers of Flush. The caller must hold q.mu.
func (q *Queue) setRecorded(last uint64) {
	q.lastRecorded = last
	close(q.recorded)
	q.recorded = make(chan struct{})
}

// merge combines two reports into one that has the same effect as sending them in order.
func merge(earlier, later model.Report) model.Report {
	// A newer snapshot replaces an older one.
	if later.Facts != nil {
		earlier.Facts = later.Facts
		earlier.RDMAWorkspaces = later.RDMAWorkspaces
	}
	if later.Lifetimes != nil {
		earlier.Lifetimes = later.Lifetimes
	}
	earlier.Devices = cmp.Or(later.Devices, earlier.Devices)
	earlier.Images = cmp.Or(later.Images, earlier.Images)
	earlier.Ready = cmp.Or(later.Ready, earlier.Ready)
	earlier.Orphans = cmp.Or(later.Orphans, earlier.Orphans)
	earlier.Shares = cmp.Or(later.Shares, earlier.Shares)
	earlier.BasicFacts = cmp.Or(later.BasicFacts, earlier.BasicFacts)
	earlier.GPUMemory = cmp.Or(later.GPUMemory, earlier.GPUMemory)

	// Changes accumulate.
	for _, run := range later.Runs {
		earlier.Runs = appendRun(earlier.Runs, run)
	}
	earlier.Idle = mergeIdle(earlier.Idle, later.Idle)
	earlier.Released = append(earlier.Released, later.Released...)
	earlier.Health = append(earlier.Health, later.Health...)
	earlier.Volumes = append(earlier.Volumes, later.Volumes...)
	earlier.Expired = append(earlier.Expired, later.Expired...)
	earlier.ProgramErrors = append(earlier.ProgramErrors, later.ProgramErrors...)
	earlier.StartOvers = append(earlier.StartOvers, later.StartOvers...)
	earlier.Models = append(earlier.Models, later.Models...)
	return earlier
}

// mergeIdle combines two lists of runs that have become idle or active. Either can be nil.
//
// A run that became active stays listed, because a late report could let the cluster stop it. A run that became idle
// doesn't have to: if it still is, the agent's next check reports it again.
func mergeIdle(earlier, later *[]model.RunIdle) *[]model.RunIdle {
	if earlier == nil || later == nil {
		return cmp.Or(later, earlier)
	}

	merged := slices.Clone(*later)
	for _, change := range *earlier {
		replaced := slices.ContainsFunc(*later, func(newer model.RunIdle) bool { return newer.Run == change.Run })
		if !change.IsIdle && !replaced && len(merged) < model.MaxReportChanges {
			merged = append(merged, change)
		}
	}
	return &merged
}

// appendRun adds next to runs. If that run's most recent report is for the same phase, next replaces it instead.
func appendRun(runs []model.RunReport, next model.RunReport) []model.RunReport {
	for i := len(runs) - 1; i >= 0; i-- {
		if runs[i].Run != next.Run {
			continue
		}
		if runs[i].Phase == next.Phase {
			// Keep the earlier restart count if next doesn't have one.
			next.LocalRestarts = cmp.Or(next.LocalRestarts, runs[i].LocalRestarts)
			runs[i] = next
			return runs
		}
		break
	}
	return append(runs, next)
}
