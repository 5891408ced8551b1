package workload

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/model"
)

// jobOutput shows the output of a job while a command waits for the job. Each start or retry of the job is an attempt. An
// attempt has one run, or in a gang one run for each member; these runs are followed at the same time. The command calls
// show after changes of the job, finish after its end, and always close.
type jobOutput struct {
	a   *cli.App
	cl  *client.Client
	job *model.Instance
	// firstAttempt is the number of the first attempt to show, and firstRange selects the lines of this attempt.
	firstAttempt int
	firstRange   client.LogOptions
	isAsync      bool // show doesn't wait for the runs that it follows

	attempt       int                           // the attempt whose output is being shown; 0: none yet
	stopFollowing map[string]context.CancelFunc // by id, for each run that is or was followed
	followers     sync.WaitGroup
	isDraining    atomic.Bool         // the followed runs have ended
	lines         *output.RankedLines // nil: the job is no gang
}

func newJobOutput(a *cli.App, cl *client.Client, job *model.Instance) *jobOutput {
	o := &jobOutput{a: a, cl: cl, job: job, isAsync: job.IsGang(), stopFollowing: map[string]context.CancelFunc{}}
	if job.IsGang() {
		o.lines = &output.RankedLines{W: a.Stdout, Size: job.Size}
	}
	return o
}

// hasOutput reports whether a job, or a rank of a gang, may be writing output.
func hasOutput(job *model.Instance) bool {
	return job.Status == model.StatusRunning || job.LatestRun != nil && job.LatestRun.Phase == model.PhaseStarting && job.Kind != model.KindJob ||
		slices.ContainsFunc(job.GangRanks, func(m model.RankSummary) bool { return m.Status != model.StatusPending })
}

// hasStarted reports whether the process of a run has started, even if the node has reported only its end. A service
// writes output long before it's ready.
func hasStarted(r *model.Run) bool {
	return !r.Times.Running.IsZero() || r.ExitCode != nil || r.Phase == model.PhaseStarting
}

// startedRuns returns the runs of a job or a gang whose processes have started, by attempt and rank.
func startedRuns(ctx context.Context, cl *client.Client, job *model.Instance) ([]model.Run, error) {
	runs, err := cli.ListAll(ctx, cl.InstanceRuns(job.ID), client.ListOptions{})
	runs = slices.DeleteFunc(runs, func(r model.Run) bool { return !hasStarted(&r) })
	slices.SortFunc(runs, func(x, y model.Run) int { return cmp.Or(x.Attempt-y.Attempt, x.Rank-y.Rank) })
	return runs, err
}

// show writes the output of runs that haven't been shown. The ranks of a gang are always followed in the
// background, because further ranks may start meanwhile.
func (o *jobOutput) show(ctx context.Context) {
	runs, err := startedRuns(ctx, o.cl, o.job)
	if err != nil {
		o.warn(ctx, "logs", err)
		return
	}
	for i := range runs {
		r := &runs[i]
		stop, isFollowed := o.stopFollowing[r.ID]
		if isFollowed && r.Phase == model.PhaseLost {
			stop() // the output of a lost node may never end, and would delay the next attempt
		} else if !isFollowed && r.Attempt >= o.firstAttempt {
			o.follow(ctx, r)
		}
	}
}

func (o *jobOutput) follow(ctx context.Context, r *model.Run) {
	ctx, o.stopFollowing[r.ID] = context.WithCancel(ctx)
	options := client.LogOptions{Run: r.ID, Timestamps: o.firstRange.Timestamps}
	if r.Attempt == o.firstAttempt {
		options.Tail, options.Since = o.firstRange.Tail, o.firstRange.Since
	}
	if !o.isAsync {
		o.warn(ctx, "logs", o.cl.FollowLogs(ctx, o.job.ID, options, o.a.Stdout))
		return
	}
	if o.attempt != 0 && o.attempt < r.Attempt {
		o.drain()
		o.a.PrintNote("%s: starting attempt %d", o.job.Name, r.Attempt)
	}
	o.attempt = max(o.attempt, r.Attempt)
	var warning sync.Once
	options.ShouldRetry = func(err error) bool { // the node may come back
		if o.isDraining.Load() {
			return false
		}
		warning.Do(func() { o.warn(ctx, "logs (retrying)", err) })
		return true
	}
	if o.lines == nil {
		o.followers.Go(func() { o.warn(ctx, "logs", o.cl.FollowLogs(ctx, r.Instance, options, o.a.Stdout)) })
		return
	}
	options.Timestamps = true // a LineSplitter expects them
	o.followers.Go(func() {
		w := output.NewLineSplitter(r.Rank, o.lines.Print)
		err := o.cl.FollowLogs(ctx, r.Instance, options, w)
		o.warn(ctx, fmt.Sprintf("logs for rank %d", r.Rank), cmp.Or(w.Close(), err))
	})
}

// finish shows the rest of the output of a job that has ended.
func (o *jobOutput) finish(ctx context.Context) {
	o.show(ctx)
	o.drain()
}

// drain waits for the remaining output of runs that have ended.
func (o *jobOutput) drain() {
	o.isDraining.Store(true)
	o.followers.Wait()
	o.isDraining.Store(false)
}

// close stops following.
func (o *jobOutput) close() {
	for _, stop := range o.stopFollowing {
		stop()
	}
	o.followers.Wait()
}

// warn reports an error that hides output. The wait for the job continues.
func (o *jobOutput) warn(ctx context.Context, what string, err error) {
	if err != nil && ctx.Err() == nil {
		o.a.PrintNote("warning: can't stream %s: %s", what, cli.ErrorText(err))
	}
}
