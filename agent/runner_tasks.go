package agent

import (
	"context"
	"time"
)

// task is slow work, such as a pull, that runs in its own goroutine so that the runner stays free to handle a stop.
type task struct {
	slot     **task // the runner's field that points to this task until it finishes
	cancel   context.CancelFunc
	canceled bool           // set by abort
	finish   func(in input) // applies the result
}

// startTask runs work in a goroutine, and stores the new task in slot. To hand its result back, work returns a function
// that the runner calls on its own goroutine.
func (r *runner) startTask(
	ctx context.Context, slot **task, timeout time.Duration, work func(context.Context) (finish func(in input)),
) {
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

// finishTask clears a finished task's slot, and applies its result if the run still needs it.
func (r *runner) finishTask(t *task) {
	*t.slot = nil
	in := r.input()
	if !t.canceled && in.assignment != nil && !in.mustStop() {
		t.finish(in)
	}
}

// abort cancels the task. It does nothing if t is nil.
func (t *task) abort() {
	if t != nil {
		t.canceled = true
		t.cancel()
	}
}

// abortTasks cancels the tasks that the run no longer needs.
func (r *runner) abortTasks(in *input) {
	mustStop := in.assignment == nil || in.mustStop()
	if mustStop {
		r.prepareTask.abort()
	}
	if mustStop || in.container == nil || in.container.Pid == 0 {
		r.probeTask.abort()
	}
}
