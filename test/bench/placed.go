package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	gpusim "berth/gpu/simulated"
	"berth/internal/heap"
	"berth/model"
	"berth/state/memdb"
)

var (
	workers     = sized(1000, 10)
	burst       = sized(1000, 50) // number of starts
	burstRounds = sized(5, 1)
	placements  = sized(18_000, 150)
)

const gpusEach = 8

// fleet simulates workers without hosts: their registration and their heartbeats.
type fleet struct {
	leader func() *server
	nodes  []string
	number int // number of the next start
}

func workerID(n int) string { return fmt.Sprintf("01980000-0000-7000-8000-%012d", n) }

func stampNow() model.BootTimestamp {
	return model.BootTimestamp{BootID: "boot", BoottimeMS: boottime().Milliseconds()}
}

// registerWorkers registers a number of workers with the leader.
func registerWorkers(ctx context.Context, leader func() *server, workers int) (*fleet, error) {
	f := &fleet{leader: leader}
	sim, err := gpusim.Parse(fmt.Sprintf("A100-SXM4-80GB:%d", gpusEach))
	if err != nil {
		return nil, err
	}
	work, ctx := errgroup.WithContext(ctx)
	work.SetLimit(64)
	for n := range workers {
		id := workerID(n)
		f.nodes = append(f.nodes, id)
		work.Go(func() error {
			inventory, err := gpusim.New(id, sim).Inventory(ctx)
			if err != nil {
				return err
			}
			return leader().AgentServer(id).Report(ctx, model.Report{
				Node: id, Stamp: stampNow(), Devices: &inventory, Ready: &model.Readiness{Ready: true},
				Images: &[]model.NodeImage{{Reference: imageName, Digest: "sha256:" + strings.Repeat("1", 64)}},
				Facts: &model.NodeFacts{Name: fmt.Sprintf("worker-%d", n), BootID: "boot", GPUSource: "simulated",
					CPUMilli: 256_000, MemoryMiB: 1 << 20, StorageMiB: 1 << 24},
			})
		})
	}
	return f, work.Wait()
}

// beat sends the heartbeats of all workers, evenly spread, until ctx ends.
func (f *fleet) beat(ctx context.Context) {
	tick := time.NewTicker(model.HeartbeatInterval / time.Duration(len(f.nodes)))
	defer tick.Stop()
	for n := 0; ; n++ {
		node := f.nodes[n%len(f.nodes)]
		_ = f.leader().AgentServer(node).Heartbeat(ctx, model.Heartbeat{Node: node, Stamp: stampNow()}) // the next heartbeat replaces a lost heartbeat
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// burstTimes has the measured times of a burst of starts.
type burstTimes struct {
	placed []time.Duration // time from the beginning of the burst to each placement, sorted
	took   []time.Duration // duration of each request
}

// start creates instances with one GPU each. Parallel clients send one request after the other.
func (f *fleet) start(ctx context.Context, clients, count int) (burstTimes, error) {
	var times burstTimes
	var mu sync.Mutex
	work, ctx := errgroup.WithContext(ctx)
	next := make(chan int, count)
	for range count {
		next <- f.number
		f.number++
	}
	close(next)
	leader, began := f.leader(), time.Now()
	for range clients {
		work.Go(func() error {
			for n := range next {
				sent := time.Now()
				cmd := newRun(fmt.Sprintf("bench-%d", n), 1)
				cmd.ID, cmd.Run = "", ""
				res, err := leader.Propose(ctx, cmd, user(""))
				if err != nil {
					return err
				}
				took := time.Since(sent)
				if err := placed(ctx, leader, res.Run); err != nil {
					return err
				}
				mu.Lock()
				times.placed, times.took = append(times.placed, time.Since(began)), append(times.took, took)
				mu.Unlock()
			}
			return nil
		})
	}
	err := work.Wait()
	return times, err
}

// end reports for each worker that its runs have ended and its GPUs are free.
func (f *fleet) end(ctx context.Context) error {
	return f.endRuns(ctx, model.PhaseStopped, "stopped", func(*model.Run) bool { return true })
}

func (f *fleet) endRuns(ctx context.Context, phase model.Phase, reason string, isSelected func(*model.Run) bool) error {
	leader := f.leader()
	work, ctx := errgroup.WithContext(ctx)
	work.SetLimit(64)
	view := leader.View()
	for _, node := range f.nodes {
		for runs := range slices.Chunk(slices.Collect(memdb.Filter(view.NodeRuns(node), isSelected)), model.MaxReportChanges) {
			report := model.Report{Node: node, Stamp: stampNow()}
			for _, run := range runs {
				report.Runs = append(report.Runs, model.RunReport{Run: run.ID, Epoch: run.Epoch, Phase: phase, Reason: reason})
				if run.Volume != "" {
					report.Volumes = append(report.Volumes, model.VolumeReport{ID: view.Volume(run.Volume).FileID(), OnDisk: true, IdleMiB: 1})
				}
				for _, d := range run.Devices {
					report.Released = append(report.Released, model.DeviceRelease{Device: d.UUID, Run: run.ID, Epoch: run.Epoch})
				}
			}
			work.Go(func() error { return leader.AgentServer(node).Report(ctx, report) })
		}
	}
	return work.Wait()
}

// measurePlaced measures starts with one GPU on a cluster of three voters and a thousand
// workers.
func (h *host) measurePlaced(ctx context.Context) ([]result, error) {
	return h.withFleet(ctx, "placed", func(_ voters, f *fleet) (results []result, err error) {
		for _, clients := range []int{8, 256} {
			bare, err := h.measureBareWrites(ctx, 3, clients)
			if err != nil {
				return nil, err
			}
			more, err := f.measure(ctx, clients, bare)
			if err != nil {
				return nil, err
			}
			results = append(results, more...)
		}
		return results, nil
	})
}

// withFleet calls measure with three voters whose workers are registered and send heartbeats.
func (h *host) withFleet(ctx context.Context, name string, measure func(voters, *fleet) ([]result, error)) (results []result, err error) {
	all, err := h.openVoters(ctx, name)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, all.close()) }()
	f, err := registerWorkers(ctx, all.leader, workers)
	if err != nil {
		return nil, err
	}
	beating, stop := context.WithCancel(ctx)
	defer stop()
	go f.beat(beating)
	return measure(all, f)
}

// measure measures starts beside the writes per second of bare Raft. A start needs two writes, one after the other.
func (f *fleet) measure(ctx context.Context, clients int, bare float64) ([]result, error) {
	var rates, spread []float64
	var took []time.Duration
	for round := range 1 + burstRounds {
		times, err := f.start(ctx, clients, burst)
		if err == nil {
			err = f.end(ctx)
		}
		if err != nil {
			return nil, err
		}
		if round == 0 {
			continue // the first round is a warm-up
		}
		last := slices.Max(times.placed)
		rates = append(rates, float64(burst)/last.Seconds())
		spread = append(spread, last.Seconds()*1000/median(times.placed))
		took = append(took, times.took...)
	}
	slices.Sort(rates)
	slices.Sort(spread)
	name := fmt.Sprintf("Throughput of single-GPU starts (3 servers, %s workers, %s)", count(workers), clientCount(clients))
	rate := newResult(name, rates[burstRounds/2], "/s").beside(bare)
	if clients == 8 {
		rate = rate.ratioAtLeast(0.7)
	}
	return []result{
		rate,
		newResult("… longest wait for a node in a burst of 1,000 starts, relative to the median wait", spread[burstRounds/2], "×").atMost(3),
		newResult("… API response time (median)", median(took), "ms"),
	}, nil
}

// withOneServer calls measure with a single server whose workers are registered and send heartbeats.
func (h *host) withOneServer(ctx context.Context, workers int, measure func(*fleet) ([]result, error)) (results []result, err error) {
	heap.LimitGarbage() // as in berthd
	alone, err := openServer(filepath.Join(h.dir, "alone"), "alone", "")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, alone.close()) }()
	if err := alone.waitForCluster(ctx); err != nil {
		return nil, err
	}
	if err := allow(ctx, voters{alone}, 1_000_000); err != nil {
		return nil, err
	}
	f, err := registerWorkers(ctx, func() *server { return alone }, workers)
	if err != nil {
		return nil, err
	}
	beating, stop := context.WithCancel(ctx)
	defer stop()
	go f.beat(beating)
	return measure(f)
}

// measurePlacements measures the memory of this process after many starts on a single server, in three bursts. The runs
// of the last burst stay active.
func (h *host) measurePlacements(ctx context.Context) ([]result, error) {
	return h.withOneServer(ctx, workers, func(f *fleet) ([]result, error) {
		for range 3 {
			if err := f.end(ctx); err != nil {
				return nil, err
			}
			if _, err := f.start(ctx, 8, placements/3); err != nil {
				return nil, err
			}
		}
		now, peak, err := residentMiB()
		return []result{
			newResult("Server memory after scheduling 18,000 runs", now, "MiB").atMost(250),
			newResult("… peak during the test", peak, "MiB"),
		}, err
	})
}

// residentMiB returns the current and the highest resident memory of this process.
func residentMiB() (now, peak float64, err error) {
	text, err := os.ReadFile("/proc/self/status")
	if err = errors.Join(err, writeHeapProfile()); err != nil {
		return 0, 0, err
	}
	for line := range strings.Lines(string(text)) {
		var kib float64
		if n, _ := fmt.Sscanf(line, "VmRSS: %f kB", &kib); n == 1 {
			now = kib / 1024
		}
		if n, _ := fmt.Sscanf(line, "VmHWM: %f kB", &kib); n == 1 {
			peak = kib / 1024
		}
	}
	return now, peak, nil
}
