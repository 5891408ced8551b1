package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sync/errgroup"

	"berth/cluster"
	"berth/model"
	"berth/state"
)

const (
	baselineCommit = "001a950e"
	burstClients   = 8
)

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
	everyRun := func(*model.Run) bool { return true }
	current := func() float64 {
		took := timeOf(f.startBurst)
		expect("placed runs", f.endRuns(model.PhaseStopped, "stopped", everyRun), burstStarts)
		return float64(burstStarts) / took
	}

	rates := b.interleave(21, current, baseline)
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

// startBurst has several clients create single-GPU instances. Each waits for a placement before its next request.
func (f *fleet) startBurst() {
	requests := make(chan *state.CreateInstance, burstStarts)
	for range burstStarts {
		requests <- f.newInstance(1)
	}
	close(requests)

	leader := f.leader()
	clients, ctx := errgroup.WithContext(f.b.ctx)
	for range burstClients {
		clients.Go(func() error {
			for request := range requests {
				if err := startInstance(ctx, leader, request); err != nil {
					return err
				}
			}
			return nil
		})
	}
	check(clients.Wait())
}

// startInstance returns once the instance's run is assigned to a node.
func startInstance(ctx context.Context, leader *cluster.Cluster, request *state.CreateInstance) error {
	created, err := leader.Propose(ctx, request, admin)
	if err != nil {
		return err
	}

	for {
		view := leader.View()
		if view.Run(created.Run).Phase != model.PhasePending {
			return nil
		}
		if err := view.Wait(ctx, state.TopicRuns); err != nil {
			return err
		}
	}
}
