package main

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"berth/model"
)

var manyStarts = sized(100, 3)

// measureManyStarts starts many containers at once, and measures when the median and the last of them run. If all
// containers were created together, the median would be as late as the last.
func (h *host) measureManyStarts(ctx context.Context) ([]result, error) {
	if err := h.stopDaemon(); err != nil {
		return nil, err
	}
	// Most cores and most memory of a node are kept for runs with GPUs, and these instances have none.
	h.variant.more = []string{"--node-cpu-milli", fmt.Sprint(manyStarts * 10_000), "--node-memory-mib", fmt.Sprint(32<<10 + manyStarts<<10)}
	if _, err := h.startDaemon(ctx); err != nil {
		return nil, err
	}
	if err := h.allowRuns(ctx, manyStarts); err != nil {
		return nil, err
	}
	runs, times := make([]string, manyStarts), make([]time.Duration, manyStarts)
	began := time.Now()
	var all errgroup.Group
	for i := range manyStarts {
		all.Go(func() error {
			request, none, memory := newInstance(fmt.Sprintf("many-%d", i), true), 0, int64(64)
			request.Resources.GPUCount, request.Resources.MemoryMiB = &none, &memory
			inst, err := h.client.Instances.Create(ctx, request)
			if err != nil {
				return err
			}
			if inst, err = h.client.Wait(ctx, inst.ID, "running", 4*waitTimeout, nil); err != nil {
				return err
			}
			process, err := h.processBegan(ctx, filepath.Join(h.data(), "logs", inst.Run+".log"))
			runs[i], times[i] = inst.Run, process.Sub(began)
			return err
		})
	}
	if err := all.Wait(); err != nil {
		return nil, err
	}
	for i, run := range runs {
		if _, err := h.client.DeleteInstance(ctx, fmt.Sprintf("many-%d", i)); err != nil {
			return nil, err
		}
		if err := h.runIsOver(ctx, run); err != nil {
			return nil, err
		}
	}
	if err := h.restartWith(ctx, ""); err != nil {
		return nil, err
	}
	last := slices.Max(times)
	return []result{newResult(fmt.Sprintf("Start %d containers at once: median startup time, vs. the slowest", manyStarts), median(times), "ms").
		beside(last.Seconds() * 1000).ratioAtMost(0.55)}, nil
}

// allowRuns sets how many runs may exist at once.
func (h *host) allowRuns(ctx context.Context, most int) error {
	_, err := h.client.Workspaces.Update(ctx, "default", model.UpdateWorkspaceRequest{
		WorkspaceLimitsChange: model.WorkspaceLimitsChange{LimitTable: model.LimitChanges{MaxConcurrentRuns: model.Some(int64(most))}}}, 0)
	return err
}
