package main

import (
	"context"
	"time"
)

var slowRounds = sized(5, 1)

// measureSlowStarts measures the start of an instance that may use a hundredth of a core, beside the same
// instance with a whole core.
func (h *host) measureSlowStarts(ctx context.Context) ([]result, error) {
	times := map[string][]time.Duration{}
	names := map[string]int64{"hundredth": 10, "whole": 1000} // thousandths of a core
	for name, cpu := range names {
		request := newInstance(name, false)
		request.Resources.CPUMilli = &cpu
		if _, err := h.client.Instances.Create(ctx, request); err != nil {
			return nil, err
		}
	}
	for range slowRounds {
		for name := range names {
			took, err := h.startInstance(ctx, name)
			if err != nil {
				return nil, err
			}
			times[name] = append(times[name], took.running)
		}
	}
	for name := range names {
		if _, err := h.client.DeleteInstance(ctx, name); err != nil {
			return nil, err
		}
	}
	return []result{newResult("Container startup with 0.01 CPUs, vs. with 1 CPU",
		median(times["hundredth"]), "ms").beside(median(times["whole"])).ratioAtMost(1.2)}, nil
}
