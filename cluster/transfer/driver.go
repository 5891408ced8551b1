// Package transfer executes the volume moves and restores recorded in the state. It also writes, checks, deletes and
// reads backups of every kind. It runs on every server. See DESIGN.md.
package transfer

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"berth/backupstore"
	"berth/internal/retry"
	"berth/model"
	"berth/state"
)

// Cluster gives access to the replicated state, its encryption keys and the nodes' agents.
type Cluster interface {
	backupstore.Cluster
	View() state.View
	// Consistent returns a view that includes all committed entries. It fails if the leader can't be reached.
	Consistent(ctx context.Context) (state.View, error)
	Propose(ctx context.Context, cmd state.Command, by state.Caller) (state.Result, error)
}

// Driver runs one server's share of the transfers. It repeatedly derives a list of tasks (moves, restores and backup
// operations) from the state, starts the new ones and cancels those that are no longer listed.
//
// All fields except OnPanic are required.
type Driver struct {
	Cluster  Cluster
	NodeID   string
	IsLeader func() bool
	Now      func() time.Time
	Log      *slog.Logger
	OnPanic  state.PanicHandler
}

// Bounds on the time between two passes, each of which looks for tasks to start or cancel.
const (
	minPassPause = 200 * time.Millisecond
	maxPassPause = time.Minute
)

// execution is a task that this server has started.
type execution struct {
	task
	cancel context.CancelFunc
	// repeatAt is zero while the task is running. Afterward, it's the earliest time to run the task again, if the state
	// still requires it.
	repeatAt time.Time
}

func (e *execution) isRunning() bool { return e.repeatAt.IsZero() }

// dispatcher starts and cancels a Driver's tasks.
type dispatcher struct {
	*Driver
	work sync.WaitGroup

	mu      sync.Mutex
	started map[taskKey]*execution
	wake    context.CancelFunc // triggers the next pass
}

// Run drives transfers until ctx is done, and then returns nil.
func (d *Driver) Run(ctx context.Context) error {
	p := &dispatcher{Driver: d, started: map[taskKey]*execution{}}
	defer p.work.Wait()

	p.work.Go(func() { d.proposeDueMoves(ctx) })
	p.work.Go(func() { d.proposeDueBackups(ctx) })

	for ctx.Err() == nil {
		view := d.Cluster.View()
		waitCtx, wake := context.WithTimeout(ctx, maxPassPause)
		tasks := findTasks(view, d.NodeID, d.Now())
		p.dispatch(ctx, tasks, wake)

		// Wait for a change in the state, a finished task or maxPassPause. All three just mean that it's time for
		// another pass, so the error doesn't matter.
		retry.Sleep(ctx, minPassPause, nil)
		_ = view.Wait(waitCtx, state.TopicVolumes, state.TopicBackups, state.TopicNodes)
		wake()
	}
	return nil
}

// dispatch starts as many of the given tasks as the limits allow, and cancels any running task that isn't among them.
// wake is called when a task finishes.
func (p *dispatcher) dispatch(ctx context.Context, tasks []task, wake context.CancelFunc) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.wake = wake

	required := map[taskKey]bool{}
	for _, t := range tasks {
		required[t.taskKey] = true
	}

	used := usage{}
	for key, e := range p.started {
		obsolete := !required[key]
		if obsolete {
			e.cancel()
		}

		// A running task counts against the concurrency limits until it returns, even if it's canceled.
		if e.isRunning() {
			used.add(e.task)
			continue
		}

		// A finished task that's still required stays in p.started until repeatAt, so that it isn't restarted sooner.
		if obsolete || time.Now().After(e.repeatAt) {
			delete(p.started, key)
		}
	}

	for _, t := range tasks {
		if p.started[t.taskKey] == nil && used.hasSlotFor(t) {
			used.add(t)
			p.start(ctx, t)
		}
	}
}

// start runs a task in a new goroutine. The caller must hold p.mu.
func (p *dispatcher) start(ctx context.Context, t task) {
	ctx, cancel := context.WithCancel(ctx)
	e := &execution{task: t, cancel: cancel}
	p.started[t.taskKey] = e

	p.work.Go(func() {
		defer cancel()

		// If the task panics, OnPanic reports it and the default pause applies.
		pause := repeatPause
		_ = p.OnPanic.Guard("volume transfer", func() error {
			pause = p.runTask(ctx, t)
			return nil
		})

		p.mu.Lock()
		defer p.mu.Unlock()
		e.repeatAt = time.Now().Add(pause)
		p.wake()
	})
}

func (d *Driver) propose(ctx context.Context, cmd state.Command) error {
	_, err := d.Cluster.Propose(ctx, cmd, state.Caller{Role: model.RoleSystem})
	return err
}
