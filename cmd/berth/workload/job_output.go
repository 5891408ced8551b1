package workload

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/retry"
	"berth/model"
)

// jobOutput streams a job's output while a command waits for the job. The command calls show whenever the job changes
// and finish once it has ended, and must always call close.
//
// Each start or retry of a job is an attempt. An attempt has one run, except in a gang (a multi-node job), where it has
// one run per rank and they're followed concurrently. In an array of tasks, each task has its own attempts.
type jobOutput struct {
	a   *cli.App
	cl  *client.Client
	job *model.Instance

	// firstAttempt is the number of the first attempt to show, and firstRange selects which of its lines to show. For
	// an array, any number above 0 means each task's latest attempt.
	firstAttempt int
	firstRange   client.LogOptions

	// async makes show follow runs in the background instead of waiting for their output to end. It's always set for a
	// gang or an array, because more of their runs may start in the meantime.
	async bool

	// attempt is the highest attempt that has been followed in the background, or 0 if there is none yet.
	attempt int

	// stopFollowing has an entry for every run that has been followed so far, keyed by run ID.
	stopFollowing map[string]context.CancelFunc
	followers     streamPool

	// draining is set while drain waits for the last output of runs that have ended.
	draining atomic.Bool

	// lines prefixes each line with its task or rank. It is nil if the job has only one container.
	lines *output.RankedLines

	// The remaining fields are used only for arrays.
	stopPolling   func()             // nil until startPolling is called
	changed       client.ListOptions // selects the runs that may have changed since the last poll
	firstAttempts map[int]int        // the first attempt to show for each task, keyed by task number
	noteBacklog   sync.Once          // for the note that there are more logs than can be followed at once
}

func newJobOutput(a *cli.App, cl *client.Client, job *model.Instance) *jobOutput {
	o := &jobOutput{a: a, cl: cl, job: job, async: job.HasParts(), stopFollowing: map[string]context.CancelFunc{}}
	if job.HasParts() {
		o.lines = newRankedLines(a, job)
	}
	return o
}

// hasOutput reports whether a job, or a rank of a gang, may be writing output.
func hasOutput(job *model.Instance) bool {
	if job.Status == model.StatusRunning {
		return true
	}
	// A service writes output long before it's ready.
	if job.Kind != model.KindJob && job.LatestRun != nil && job.LatestRun.Phase == model.PhaseStarting {
		return true
	}
	return slices.ContainsFunc(job.GangRanks, func(r model.RankSummary) bool { return r.Status != model.StatusPending })
}

// hasStarted reports whether a run's process has started. An exit code counts as proof, since the node may have
// reported nothing else. A run that is still starting counts too, because a service writes output long before it's
// ready.
func hasStarted(r *model.Run) bool {
	return !r.Times.Running.IsZero() || r.ExitCode != nil || r.Phase == model.PhaseStarting
}

// startedRuns returns a job's runs whose processes have started, sorted by task, attempt and rank.
func startedRuns(
	ctx context.Context, cl *client.Client, job *model.Instance, o client.ListOptions,
) ([]model.Run, error) {
	runs, err := cli.ListAll(ctx, cl.InstanceRuns(job.ID), o)
	runs = slices.DeleteFunc(runs, func(r model.Run) bool { return !hasStarted(&r) })
	slices.SortFunc(runs, func(x, y model.Run) int {
		return cmp.Or(taskNumber(&x)-taskNumber(&y), x.Attempt-y.Attempt, x.Rank-y.Rank)
	})
	return runs, err
}

// show writes the output of runs that haven't been shown yet. For an array, the first call starts a poller that keeps
// doing that, and later calls do nothing.
func (o *jobOutput) show(ctx context.Context) {
	if o.job.JobArray == nil {
		o.followNewRuns(ctx)
	} else if o.stopPolling == nil {
		o.startPolling(ctx)
	}
}

// startPolling looks for an array's new runs on a timer. Waiting for calls to show wouldn't work, because the array
// itself doesn't change when a task's process starts.
func (o *jobOutput) startPolling(ctx context.Context) {
	polling, cancel := context.WithCancel(ctx)
	var poller sync.WaitGroup
	o.stopPolling = func() {
		cancel()
		poller.Wait()
	}

	// The server reads all of the runs each time, so add a millisecond to the interval for each container.
	containers := o.job.JobArray.Counts.Total * max(1, o.job.Size)
	interval := min(time.Second+time.Duration(containers)*time.Millisecond, time.Minute)

	poller.Go(func() {
		for {
			o.followNewRuns(ctx)
			if !retry.Sleep(polling, interval, nil) {
				return
			}
		}
	})
}

// listRuns returns the runs that have started. For an array, it omits most of the runs that earlier calls returned.
func (o *jobOutput) listRuns(ctx context.Context) ([]model.Run, error) {
	if o.job.JobArray == nil {
		return startedRuns(ctx, o.cl, o.job, client.ListOptions{})
	}

	// Read the array's modify index before listing the runs, so that the next poll can't miss a change.
	array, err := o.cl.Instances.Get(ctx, o.job.ID)
	if err != nil {
		return nil, err
	}

	runs, err := startedRuns(ctx, o.cl, o.job, o.changed)
	if err != nil {
		return nil, err
	}

	// On the first poll, note each task's latest attempt, unless all attempts are to be shown.
	startsAtLatest := o.firstAttempt > 0
	if startsAtLatest && o.firstAttempts == nil {
		o.firstAttempts = latestAttempts(array, runs)
	}

	// Have the next poll list only the runs that change after this one.
	o.changed.After = strconv.FormatUint(array.ModifyIndex, 10)

	runningContainers := array.JobArray.Counts.Running * max(1, array.Size)
	if runningContainers > maxLogStreams {
		o.noteBacklog.Do(func() {
			o.a.PrintNote("%s: following %d logs at a time; the rest appear as tasks finish", array.Name, maxLogStreams)
		})
	}
	return runs, nil
}

// firstAttemptOf returns the first attempt to show for the job or array task that r belongs to.
func (o *jobOutput) firstAttemptOf(r *model.Run) int {
	if o.job.JobArray != nil {
		return o.firstAttempts[taskNumber(r)]
	}
	return o.firstAttempt
}

// followNewRuns follows each started run that isn't being followed yet, and stops following runs that were lost.
func (o *jobOutput) followNewRuns(ctx context.Context) {
	runs, err := o.listRuns(ctx)
	if err != nil {
		o.warn(ctx, "logs", err)
		return
	}

	for i := range runs {
		r := &runs[i]
		stop, followed := o.stopFollowing[r.ID]
		if followed && r.Phase == model.PhaseLost {
			stop() // the output of a lost node may never end, and would delay the next attempt
		} else if !followed && r.Attempt >= o.firstAttemptOf(r) {
			o.follow(ctx, r)
		}
	}
}

// follow streams the output of one run. Unless o.async is set, it blocks until the output ends.
func (o *jobOutput) follow(ctx context.Context, r *model.Run) {
	ctx, o.stopFollowing[r.ID] = context.WithCancel(ctx)

	options := client.LogOptions{Run: r.ID, Timestamps: o.firstRange.Timestamps}
	if r.Attempt == o.firstAttemptOf(r) {
		options.Tail = o.firstRange.Tail
		options.Since = o.firstRange.Since
	}

	if !o.async {
		o.warn(ctx, "logs", o.copyLogs(ctx, o.job.ID, options))
		return
	}

	o.announceAttempt(r)
	options.ShouldRetry = o.retryPolicy(ctx, r)

	if o.lines == nil { // a single container, whose lines need no prefix
		o.followers.add(func() { o.warn(ctx, "logs", o.copyLogs(ctx, r.Instance, options)) })
		return
	}

	options.Timestamps = true // a LineSplitter expects them
	o.followers.add(func() {
		part := partNumber(o.job, r)
		w := output.NewLineSplitter(part, o.lines.Print)
		err := o.cl.FollowLogs(ctx, r.Instance, options, w)
		if closeErr := w.Close(); closeErr != nil {
			err = closeErr
		}
		o.warn(ctx, "logs for "+o.lines.Noun+" "+part, err)
	})
}

// announceAttempt prints a note if r begins a new attempt, other than the first one shown. It also updates o.attempt.
func (o *jobOutput) announceAttempt(r *model.Run) {
	if o.job.JobArray != nil {
		// Each task has its own attempts. Only rank 0 announces them, so that a gang gets one note.
		firstShown := max(1, o.firstAttemptOf(r))
		if r.Rank == 0 && r.Attempt > firstShown {
			o.a.PrintNote("%s: starting attempt %d", model.TaskRef(o.job.Name, taskNumber(r)), r.Attempt)
		}
	} else if o.attempt != 0 && r.Attempt > o.attempt {
		o.drain() // let the previous attempt's output finish first
		o.a.PrintNote("%s: starting attempt %d", o.job.Name, r.Attempt)
	}
	o.attempt = max(o.attempt, r.Attempt)
}

// retryPolicy returns the function that decides whether to reconnect to r's output after an error. It normally says
// yes, because the run's node may come back, and warns the user the first time.
func (o *jobOutput) retryPolicy(ctx context.Context, r *model.Run) func(error) bool {
	var warning sync.Once
	return func(err error) bool {
		if o.draining.Load() {
			return false // the run has ended, and drain is waiting for this stream
		}
		if o.job.JobArray != nil && r.Phase.IsTerminal() {
			return false // free this stream's slot in o.followers for other tasks
		}
		warning.Do(func() { o.warn(ctx, "logs (retrying)", err) })
		return true
	}
}

// copyLogs streams a run's output to stdout. If the output doesn't end with a newline, it prints one, so that berth's
// next message starts on its own line. That newline goes to stderr, to keep stdout exactly what the job wrote.
func (o *jobOutput) copyLogs(ctx context.Context, instance string, options client.LogOptions) error {
	out := &lineTracker{w: o.a.Stdout}
	err := o.cl.FollowLogs(ctx, instance, options, out)
	if out.midLine {
		o.a.PrintNote("")
	}
	return err
}

// lineTracker records whether the output so far ends in an unfinished line.
type lineTracker struct {
	w       io.Writer
	midLine bool
}

func (t *lineTracker) Write(p []byte) (int, error) {
	n, err := t.w.Write(p)
	if n > 0 {
		t.midLine = p[n-1] != '\n'
	}
	return n, err
}

// finish shows the rest of the output of a job that has ended.
func (o *jobOutput) finish(ctx context.Context) {
	if o.stopPolling != nil {
		o.stopPolling()
	}
	o.followNewRuns(ctx)
	o.drain()
}

// drain waits for the remaining output of runs that have ended.
func (o *jobOutput) drain() {
	o.draining.Store(true)
	o.followers.wait()
	o.draining.Store(false)
}

// close stops polling and streaming, and waits for the background goroutines to exit.
func (o *jobOutput) close() {
	if o.stopPolling != nil {
		o.stopPolling()
	}
	for _, stop := range o.stopFollowing {
		stop()
	}
	o.followers.wait()
}

// warn prints a warning if err kept output from being shown. It doesn't interrupt the wait for the job.
func (o *jobOutput) warn(ctx context.Context, what string, err error) {
	// The server deletes the job that runs berth.yaml's setup once it succeeds, so a quick one may already be gone.
	finishedSetup := o.job.Description == setupDescription && model.CodeOf(err) == model.CodeNotFound
	if err != nil && ctx.Err() == nil && !finishedSetup {
		o.a.PrintNote("warning: can't stream %s: %s", what, cli.ErrorText(err))
	}
}
