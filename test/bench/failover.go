package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"berth/cluster"
	"berth/cluster/trust"
	"berth/gpu"
	"berth/internal/message"
	"berth/model"
	"berth/state"
)

var (
	failovers   = sized(20, 1)
	assignments = sized(200, 5)
)

const loaders = 8 // clients that write while the leader stops

// measureFailover stops the leader under load without a leadership transfer, and measures the
// time until the next acknowledged write. The connections of the leader close at once, as after
// the kill of a process.
func (h *host) measureFailover(ctx context.Context) (results []result, err error) {
	all, err := h.openVoters(ctx, "failover")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, all.close()) }()
	var times []time.Duration
	for range failovers {
		took, err := all.failOver(ctx)
		if err != nil {
			return nil, err
		}
		times = append(times, took)
	}
	return []result{
		newResult("Time until writes resume after the leader fails (median of 20 failovers)", median(times)/1000, "s").atMost(0.6),
		newResult("… slowest of the 20 failovers", slices.Max(times).Seconds(), "s").atMost(1),
	}, nil
}

func (v voters) failOver(ctx context.Context) (time.Duration, error) {
	loading, stop := context.WithCancel(ctx)
	defer stop()
	var load sync.WaitGroup
	old := v.leader()
	rest := slices.DeleteFunc(slices.Clone(v), func(s *server) bool { return s == old })
	for i := range loaders {
		load.Go(func() {
			for loading.Err() == nil {
				if v[i%len(v)].write(loading) != nil {
					time.Sleep(10 * time.Millisecond) // this client still writes to the stopped leader
				}
			}
		})
	}
	time.Sleep(100 * time.Millisecond)
	done := make(chan error, len(rest))
	began := time.Now()
	closed := make(chan error, 1)
	go func() { closed <- old.Close() }()
	for _, s := range rest {
		go func() { done <- s.write(ctx) }()
	}
	err := <-done
	took := time.Since(began)
	stop()
	load.Wait()
	err = errors.Join(err, <-done)
	old.stop()
	if err := errors.Join(err, <-closed); err != nil {
		return 0, err
	}
	again, err := openServer(old.dir, old.name, old.listen)
	if err != nil {
		return 0, err
	}
	v[slices.Index(v, old)] = again
	return took, v.whole(ctx)
}

// measureAssignments measures the time from the placement of a run until a worker learns of the run. The worker asks the leader, and later a follower.
func (h *host) measureAssignments(ctx context.Context) (results []result, err error) {
	bare, err := h.measureBareWrites(ctx, 3, 1)
	if err != nil {
		return nil, err
	}
	all, err := h.openVoters(ctx, "assignments")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, all.close()) }()
	for _, server := range []string{"leader", "follower"} {
		if server == "follower" { // workers first ask the server with the lowest id, which leads until here
			if _, err := all.failOver(ctx); err != nil {
				return nil, err
			}
		}
		times, err := h.assign(ctx, all, "worker-of-"+server)
		if err != nil {
			return nil, err
		}
		results = append(results,
			newResult("Time to notify a worker of a new run when it's connected to a Raft "+server+" (median)", median(times), "ms"),
			newResult("… 99th percentile, vs. one write with the Raft library alone", quantile(times, 0.99), "ms").beside(1000/bare).ratioAtMost(4))
	}
	return results, nil
}

// assign starts runs on a new worker with a real session, one after the other.
func (h *host) assign(ctx context.Context, all voters, name string) (times []time.Duration, err error) {
	w, node, err := h.openWorker(ctx, all[0], name)
	if err != nil {
		return nil, err
	}
	running, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() { ended <- w.Run(running) }()
	defer func() { stop(); err = errors.Join(err, <-ended) }()
	report := model.Report{Node: node, Stamp: stampNow(), Ready: &model.Readiness{Ready: true},
		Facts: &model.NodeFacts{Name: name, BootID: "boot", CPUMilli: 1 << 30, MemoryMiB: 1 << 30, StorageMiB: 1 << 40, GPUSource: "none"}}
	for w.Report(ctx, report) != nil && ctx.Err() == nil {
		time.Sleep(10 * time.Millisecond) // the worker has no session yet
	}
	learnt := make(chan string, assignments)
	go follow(running, w, learnt)
	for n := range assignments {
		leader := all.leader()
		cmd := newRun(fmt.Sprintf("%s-%d", name, n), 0)
		cmd.ID, cmd.Run = "", ""
		res, err := leader.Propose(ctx, cmd, user(""))
		if err != nil {
			return nil, err
		}
		if err := placed(ctx, leader, res.Run); err != nil {
			return nil, err
		}
		began := time.Now()
		for id := ""; id != res.Run; {
			select {
			case id = <-learnt:
			case <-time.After(waitTimeout):
				return nil, fmt.Errorf("run %s isn't assigned within %s: %+v", res.Run, waitTimeout, leader.View().Run(res.Run))
			}
		}
		times = append(times, time.Since(began))
	}
	report.Ready = &model.Readiness{Reason: "done", Text: message.New("done")} // later runs go to the next worker
	return times, w.Report(ctx, report)
}

// placed waits until a run has its place.
func placed(ctx context.Context, s *server, run string) error {
	for view := s.View(); view.Run(run).Phase == model.PhasePending; view = s.View() {
		if err := view.Wait(ctx, state.TopicRuns); err != nil {
			return fmt.Errorf("run %s has no place: %w", run, err)
		}
	}
	return nil
}

// follow sends the ID of each run that a worker learns of to a channel.
func follow(ctx context.Context, w *cluster.Worker, learnt chan<- string) {
	var at gpu.Epoch
	for ctx.Err() == nil {
		view, err := w.Assignments(ctx, at)
		if err != nil {
			continue
		}
		at = view.At
		for i := range view.Upsert {
			learnt <- view.Upsert[i].Run
		}
	}
}

func (h *host) openWorker(ctx context.Context, s *server, name string) (*cluster.Worker, string, error) {
	dir := filepath.Join(h.dir, name)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, "", err
	}
	token, err := inviteAs(ctx, s.Cluster, user(""), model.CreateJoinTokenRequest{Role: trust.Worker, Uses: 1, TTLSeconds: 3600})
	if err != nil {
		return nil, "", err
	}
	if _, err := cluster.Join(ctx, cluster.JoinConfig{Dir: dir, Server: token.Address, Token: token.Token, Name: name}); err != nil {
		return nil, "", err
	}
	node, err := cluster.LoadNodeID(dir)
	if err != nil {
		return nil, "", err
	}
	w, err := cluster.OpenWorker(dir, slog.New(slog.DiscardHandler))
	if err == nil {
		w.SetAgent(nil)
	}
	return w, node, err
}
