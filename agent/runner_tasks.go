package agent

import (
	"context"
	"time"
)

// task is long work, such as a pull, that runs in its own goroutine, so that the runner can handle a stop meanwhile. In
// this package, a runner is the loop that manages one run.
type task struct {
	slot     **task // the field of the runner that has the task until its end
	cancel   context.CancelFunc
	canceled bool           // by the loop
	finish   func(in input) // stores the result
}

// startTask stores a new task in slot and runs work in a goroutine. work returns the function with which the loop
// stores the result.
func (r *runner) startTask(ctx context.Context, slot **task, timeout time.Duration, work func(context.Context) (finish func(in input))) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	t := &task{slot: slot, cancel: cancel}
	*slot = t
	r.agent.group.Go(func() error {
		defer cancel()
		t.finish = work(ctx)
		r.doneTasks <- t // never blocks: the channel has capacity for prepareTask and probeTask
		return nil
	})
}

// finishTask frees the slot of a task that has ended, and stores the result if the run still needs it.
func (r *runner) finishTask(t *task) {
	*t.slot = nil
	if in := r.input(); !t.canceled && in.assignment != nil && !in.mustStop() {
		t.finish(in)
	}
}

// abort cancels a task; a nil task is allowed.
func (t *task) abort() {
	if t != nil {
		t.canceled = true
		t.cancel()
	}
}

// abortTasks cancels the tasks that the run doesn't need any more.
func (r *runner) abortTasks(in *input) {
	mustStop := in.assignment == nil || in.mustStop()
	if mustStop {
		r.prepareTask.abort()
	}
	if mustStop || in.container == nil || in.container.Pid == 0 {
		r.probeTask.abort()
	}
}
