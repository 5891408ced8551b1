package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sync/errgroup"

	"berth/model"
	"berth/state"
)

const baselineCommit = "001a950e"

var burstStarts = sized(500, 50)

// measureThroughput alternates bursts of starts between this tree and baselineCommit. Each has one process with three
// servers and 1,000 simulated workers.
func measureThroughput(b *bench) {
	var baseline sampler
	if program := b.buildBaseline(); program != "" {
		timeBurst := b.remoteSampler(b.command(program, b.dir), strconv.Itoa(burstStarts))
		baseline = func() float64 { return float64(burstStarts) / timeBurst() }
	}
	f := b.startFleet(3, sized(1000, 10))
	rates := b.interleave(21, func() float64 {
		took := timeOf(f.startBurst)
		expect("placed runs", f.endRuns(model.PhaseStopped, "stopped", func(*model.Run) bool { return true }), burstStarts)
		return float64(burstStarts) / took
	}, baseline)
	b.record("throughput", rates[0], rates[1])
}

// buildBaseline returns the cached program, or "" if this clone doesn't have the commit.
func (b *bench) buildBaseline() string {
	program := must(filepath.Abs("build/bench-cache/baseline-" + baselineCommit))
	if _, err := os.Stat(program); err == nil {
		return program
	}
	if b.command("git", "cat-file", "-e", baselineCommit).Run() != nil {
		return ""
	}
	fmt.Fprintln(os.Stderr, "bench: building commit", baselineCommit)
	b.output(b.command("bash", "test/bench/testdata/baseline.sh", baselineCommit, program))
	return program
}

// startBurst has 8 clients create single-GPU instances. Each waits for a placement before its next request.
func (f *fleet) startBurst() {
	requests := make(chan *state.CreateInstance, burstStarts)
	for range burstStarts {
		requests <- f.newInstance(1)
	}
	close(requests)
	leader := f.leader()
	clients, ctx := errgroup.WithContext(f.b.ctx)
	for range 8 {
		clients.Go(func() error {
			for request := range requests {
				created, err := leader.Propose(ctx, request, admin)
				for view := leader.View(); err == nil && view.Run(created.Run).Phase == model.PhasePending; view = leader.View() {
					err = view.Wait(ctx, state.TopicRuns)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
	}
	check(clients.Wait())
}
