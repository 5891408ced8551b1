package agent

import (
	"context"
	"time"
)

// job is a long task, such as a pull, that runs in its own goroutine, so that the worker's loop can handle a stop
// meanwhile. (The type has nothing to do with model.KindJob.)
type job struct {
	slot     **job // the field of the worker that has the job until its end
	cancel   context.CancelFunc
	canceled bool           // by the loop
	finish   func(in input) // stores the result
}

// startJob stores a new job in slot and runs work in a goroutine. work returns the function with which the loop
// stores the result.
func (w *worker) startJob(ctx context.Context, slot **job, timeout time.Duration, work func(context.Context) (finish func(in input))) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	j := &job{slot: slot, cancel: cancel}
	*slot = j
	w.agent.group.Go(func() error {
		defer cancel()
		j.finish = work(ctx)
		w.doneJobs <- j // never blocks: the channel has capacity for prepareJob and probeJob
		return nil
	})
}

// finishJob frees the slot of a job that has ended, and stores the result if the run still needs it.
func (w *worker) finishJob(j *job) {
	*j.slot = nil
	if in := w.input(); !j.canceled && in.assignment != nil && !in.mustStop() {
		j.finish(in)
	}
}

// abort cancels a job; a nil job is allowed.
func (j *job) abort() {
	if j != nil {
		j.canceled = true
		j.cancel()
	}
}

// abortJobs cancels the jobs that the run doesn't need any more.
func (w *worker) abortJobs(in *input) {
	mustStop := in.assignment == nil || in.mustStop()
	if mustStop {
		w.prepareJob.abort()
	}
	if mustStop || in.container == nil || in.container.Pid == 0 {
		w.probeJob.abort()
	}
}
