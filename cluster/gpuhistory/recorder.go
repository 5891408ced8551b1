package gpuhistory

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"berth/internal/retry"
	"berth/model"
	"berth/state"
)

const (
	observePause  = time.Second // minimum time between reads of a state that keeps changing
	pruneInterval = 10 * time.Minute
	copyInterval  = 15 * time.Minute // how often to copy history from each other server
	copyTimeout   = 5 * time.Minute
)

// Cluster is the part of a server that a Recorder needs.
type Cluster interface {
	View() state.View
	// Node returns a client for the agent on a node.
	Node(id string) (model.NodeService, error)
	// GPUHistoryOf returns the result of Store.Export on another server.
	GPUHistoryOf(ctx context.Context, server string, day model.Day) (json.RawMessage, error)
}

// Recorder keeps a server's Store up to date. It follows the replicated state for runs and outages, polls the nodes
// for GPU samples, copies missed history from the other servers, and saves the result to disk.
//
// All fields are required, and the Store must come from Open.
type Recorder struct {
	Store   *Store
	Cluster Cluster
	NodeID  string // this server's node ID
	Now     func() time.Time
	Log     *slog.Logger
}

// Run records until ctx is done, and then saves the history. It always returns nil, because a problem with the
// history is never a reason to stop the daemon.
func (r *Recorder) Run(ctx context.Context) error {
	var loops sync.WaitGroup
	loops.Go(func() { r.observeState(ctx) })
	loops.Go(func() { r.measureNodes(ctx) })
	loops.Go(func() { r.copyFromServers(ctx) })
	loops.Go(func() { r.saveRegularly(ctx) })
	loops.Wait()

	// Include the last, incomplete minute in the final save.
	r.Store.mu.Lock()
	for node, last := range r.Store.samples {
		r.Store.closeMinute(node, last)
	}
	r.Store.mu.Unlock()

	if err := r.Store.Save(); err != nil {
		r.Log.Warn("failed to save GPU history on shutdown; recent samples were lost", "error", err)
	}
	return nil
}

// repeat calls step immediately and then after every pause, until ctx is done.
func repeat(ctx context.Context, pause time.Duration, step func()) {
	for ctx.Err() == nil {
		step()
		retry.Sleep(ctx, pause, nil)
	}
}

// observeState records runs and outages whenever the state changes, until ctx is done.
func (r *Recorder) observeState(ctx context.Context) {
	repeat(ctx, observePause, func() {
		view := r.Cluster.View()
		r.Store.Observe(view, r.Now())

		// Wait fails only when ctx is done, which also stops repeat.
		_ = view.Wait(ctx, state.TopicRuns, state.TopicInstances, state.TopicNodes, state.TopicDevices)
		r.Store.Observe(r.Cluster.View(), r.Now())
	})
}

// measureNodes polls the nodes with GPUs for samples. It polls concurrently, so a hung node doesn't delay the others.
func (r *Recorder) measureNodes(ctx context.Context) {
	var requests sync.WaitGroup
	defer requests.Wait()

	repeat(ctx, sampleInterval, func() {
		view := r.Cluster.View()
		for n := range view.Nodes() {
			if hasGPUs(view, n.ID) {
				requests.Go(func() { r.measure(ctx, n.ID) })
			}
		}
	})
}

func hasGPUs(view state.View, node string) bool {
	for range view.NodeDevices(node) {
		return true
	}
	return false
}

// measure records a node's samples. If the node doesn't answer, its load simply stays unknown.
func (r *Recorder) measure(ctx context.Context, node string) {
	ctx, cancel := context.WithTimeout(ctx, sampleInterval)
	defer cancel()

	agent, err := r.Cluster.Node(node)
	if err != nil {
		return
	}
	samples, err := agent.Samples(ctx)
	if err != nil {
		return
	}
	r.Store.AddSamples(r.Cluster.View(), node, samples, r.Now())
}

// saveRegularly saves changes and prunes old history. After a failed save, it waits until the next pruning to try
// again, because each retry rewrites the whole file. The news that GPUs were unused also waits until then, so that an
// idle cluster doesn't write to the disk every minute.
func (r *Recorder) saveRegularly(ctx context.Context) {
	var prunedAt time.Time
	saveFailed := false
	repeat(ctx, sampleInterval, func() {
		now := r.Now()
		pruneDue := now.Sub(prunedAt).Abs() >= pruneInterval
		if pruneDue {
			r.Store.Observe(r.Cluster.View(), now)
			r.Store.prune(now)
			prunedAt = now
			saveFailed = false
		}

		if saveFailed {
			return
		}
		if !pruneDue && !r.Store.hasUnsavedActivity() {
			return
		}
		if err := r.Store.Save(); err != nil {
			r.Log.Warn("failed to save GPU history; keeping it in memory", "error", err)
			saveFailed = true
		}
	})
}

// copyFromServers fills the gaps left while this server was down, partitioned, or not yet a member. At startup it
// copies every day from each other server, and after that only the days since the previous copy.
func (r *Recorder) copyFromServers(ctx context.Context) {
	copied := map[string]time.Time{} // time of the last copy, keyed by node ID
	repeat(ctx, sampleInterval, func() {
		for n := range r.Cluster.View().Nodes() {
			now := r.Now()
			isPeer := n.Role == model.NodeServer && n.ID != r.NodeID
			due := now.Sub(copied[n.ID]).Abs() >= copyInterval
			if !isPeer || !n.Reachable || !due {
				continue
			}

			// Overlap the previous copy by a minute, but don't go back further than Retention.
			from := later(copied[n.ID].Add(-time.Minute), now.Add(-Retention))
			if err := r.copyDays(ctx, n.ID, from, now); err != nil {
				r.Log.Debug("failed to fetch GPU history from peer", "server", n.Name, "error", err)
				continue
			}
			copied[n.ID] = now
		}
	})
}

// copyDays copies a server's history for the days between from and until, newest first.
func (r *Recorder) copyDays(ctx context.Context, server string, from, until time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()

	for day := model.DayOf(until); day >= model.DayOf(from); day-- {
		text, err := r.Cluster.GPUHistoryOf(ctx, server, day)
		if err != nil {
			return err
		}

		var records []record
		if err := json.Unmarshal(text, &records); err != nil {
			return fmt.Errorf("read history for %s: %w", day, err)
		}
		r.Store.addAll(records...)
	}
	return nil
}

// Export returns a day's history for another server to copy: its load, and everything that ended on that day.
func (s *Store) Export(day model.Day) (json.RawMessage, error) {
	s.mu.RLock()
	records := s.records(func(d model.Day) bool { return d == day })
	s.mu.RUnlock()
	return json.Marshal(records)
}
