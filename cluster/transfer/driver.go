// Package transfer executes the volume moves and restores recorded in the state. It also writes, checks, deletes and
// reads backups of every kind. It runs on every server. See DESIGN.md.
package transfer

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"

	"berth/backupstore"
	"berth/internal/retry"
	"berth/model"
	"berth/state"
)

// Cluster is the replicated state, with its keys and the agents of its nodes.
type Cluster interface {
	backupstore.Cluster
	View() state.View
	// Consistent returns a view with all committed entries. It fails without contact to a leader.
	Consistent(ctx context.Context) (state.View, error)
	Propose(ctx context.Context, cmd state.Command, by state.Caller) (state.Result, error)
}

// Driver does the part of one server. All fields except OnPanic are required.
type Driver struct {
	Cluster  Cluster
	NodeID   string
	IsLeader func() bool
	Now      func() time.Time
	Log      *slog.Logger
	OnPanic  state.PanicHandler
}

const (
	minPassPause = 200 * time.Millisecond // between two searches for tasks
	maxPassPause = time.Minute
)

// execution is a task that this server has begun.
type execution struct {
	task
	cancel   context.CancelFunc
	repeatAt time.Time // if the state still has the task then; zero: the task is running
}

// dispatcher starts and cancels the tasks of a Driver.
type dispatcher struct {
	*Driver
	work sync.WaitGroup

	mu    sync.Mutex
	begun map[taskKey]*execution
	wake  context.CancelFunc // begins the next pass
}

// Run works until ctx ends, which is no error.
func (d *Driver) Run(ctx context.Context) error {
	p := &dispatcher{Driver: d, begun: map[taskKey]*execution{}}
	defer p.work.Wait()

	p.work.Go(func() { d.proposeDueMoves(ctx) })
	p.work.Go(func() { d.proposeDueBackups(ctx) })
	for ctx.Err() == nil {
		view := d.Cluster.View()
		waiting, wake := context.WithTimeout(ctx, maxPassPause)
		p.dispatch(ctx, findTasks(view, d.NodeID, d.Now()), wake)
		retry.Sleep(ctx, minPassPause, nil)
		_ = view.Wait(waiting, state.TopicVolumes, state.TopicBackups, state.TopicNodes) // the next pass finds the change
		wake()
	}
	return nil
}

// dispatch cancels all other tasks, and starts the tasks for which there is room. The end of a task calls wake.
func (p *dispatcher) dispatch(ctx context.Context, tasks []task, wake context.CancelFunc) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.wake = wake
	obsolete := maps.Clone(p.begun)
	used := usage{}
	for _, t := range tasks {
		delete(obsolete, t.taskKey)
	}

	for key, e := range p.begun {
		if obsolete[key] != nil {
			e.cancel()
		}
		if e.repeatAt.IsZero() {
			used.add(e.task)
		} else if obsolete[key] != nil || time.Now().After(e.repeatAt) {
			delete(p.begun, key)
		}
	}

	for _, t := range tasks {
		if p.begun[t.taskKey] == nil && used.hasRoomFor(t) {
			used.add(t)
			p.start(ctx, t)
		}
	}
}

func (p *dispatcher) start(ctx context.Context, t task) {
	ctx, cancel := context.WithCancel(ctx)
	e := &execution{task: t, cancel: cancel}
	p.begun[t.taskKey] = e
	p.work.Go(func() {
		defer cancel()
		pause := repeatPause
		_ = p.OnPanic.Guard("volume transfer", func() error { pause = p.runTask(ctx, t); return nil }) // OnPanic reports the error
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
