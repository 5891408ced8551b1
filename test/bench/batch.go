package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"berth/model"
	"berth/state"
)

var (
	waitingJobs = sized(100_000, 500)
	batchSlots  = workers * gpusEach
	fills       = sized(9, 1) // each with 8000 jobs
)

const mostLost = 1000

// measureBatch measures how fast the leader's loop places waiting jobs on a cluster of three
// voters and a thousand workers. The jobs wait for a concurrency limit, and each round raises
// the limit. Before the first round, measureBatch waits for the Raft snapshots that the
// submissions cause. The placements cause almost no snapshots, because one log entry has 512
// placements.
func (h *host) measureBatch(ctx context.Context) ([]result, error) {
	return h.withFleet(ctx, "batch", func(all voters, f *fleet) ([]result, error) {
		if err := allow(ctx, all, 1); err != nil {
			return nil, err
		}
		began := time.Now()
		if err := submitJobs(ctx, all.leader, waitingJobs); err != nil {
			return nil, err
		}
		submitted := time.Since(began)
		if err := snapshotsTaken(ctx, all); err != nil {
			return nil, err
		}
		var rates, worked []float64
		for range fills {
			rate, each, err := fill(ctx, all)
			if err != nil {
				return nil, err
			}
			rates, worked = append(rates, rate), append(worked, each)
			if err := errors.Join(allow(ctx, all, 1), f.end(ctx)); err != nil {
				return nil, err
			}
		}
		slices.Sort(rates)
		slices.Sort(worked)
		name := fmt.Sprintf("Job scheduling throughput (3 servers, %s workers, %s queued jobs)", count(workers), count(waitingJobs))
		return []result{
			newResult(name, rates[fills/2], "/s").beside(1e6 / measureReference()).ratioAtLeast(1),
			newResult("… throughput in the slowest round", rates[0], "/s"),
			newResult("… CPU time per job, summed over the 3 servers", worked[fills/2], "µs"),
			newResult("… job submission throughput (64 clients)", float64(waitingJobs)/submitted.Seconds(), "/s"),
		}, nil
	})
}

// snapshotsTaken waits until no server is about to write a snapshot. A server writes a snapshot
// after 4096 entries.
func snapshotsTaken(ctx context.Context, all voters) error {
	index := all.leader().View().Index()
	for _, s := range all {
		for s.Status().LastSnapshotIndex+4096 < index {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-time.After(100 * time.Millisecond):
			}
		}
	}
	return nil
}

// allow sets the maximum number of concurrent runs.
func allow(ctx context.Context, all voters, runs int) error {
	_, err := all.leader().Propose(ctx, &state.UpdateWorkspace{ID: "lab", Limits: model.LimitChanges{MaxConcurrentRuns: model.Some(int64(runs))}}, user(""))
	return err
}

// fill waits until every GPU has a job. fill returns the placed jobs per second and the
// processor time per job in µs.
func fill(ctx context.Context, all voters) (rate, each float64, err error) {
	began, worked := time.Now(), processorTime()
	if err := errors.Join(allow(ctx, all, waitingJobs), filled(ctx, all.leader())); err != nil {
		return 0, 0, err
	}
	slots := float64(batchSlots)
	return slots / time.Since(began).Seconds(), float64((processorTime() - worked).Microseconds()) / slots, nil
}

// processorTime returns the processor time that this process has used.
func processorTime() time.Duration {
	var u unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &u) // the call fails only for invalid arguments
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// submitJobs submits jobs with one GPU each. Under this load the leader may lose its
// leadership, which costs a few jobs.
func submitJobs(ctx context.Context, leader func() *server, count int) error {
	var lost atomic.Int32
	work, ctx := errgroup.WithContext(ctx)
	work.SetLimit(64)
	for n := range count {
		work.Go(func() error {
			cmd := newRun(fmt.Sprintf("job-%d", n), 1)
			cmd.ID, cmd.Run, cmd.Kind = "", "", model.KindJob
			_, err := leader().Propose(ctx, cmd, user(""))
			if err != nil && lost.Add(1) < mostLost {
				return nil
			}
			return err
		})
	}
	return work.Wait()
}

// filled waits until every GPU is allocated.
func filled(ctx context.Context, leader *server) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for {
		view := leader.View()
		placed := state.CountRuns(view, state.RunScope{Workspace: "lab"}, state.RunsActive).Runs
		if placed >= int64(batchSlots) {
			return nil
		}
		if err := view.Wait(ctx, state.TopicRuns); err != nil {
			return fmt.Errorf("only %d of %d GPUs were taken: %w", placed, batchSlots, err)
		}
	}
}
