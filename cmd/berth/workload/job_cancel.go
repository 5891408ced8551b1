package workload

import (
	"context"
	"errors"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/message"
	"berth/internal/retry"
	"berth/internal/words"
	"berth/model"
)

// jobCanceler implements --cancel-on-exit. A CLI command runs its body inside run, and creates jobs through create or
// track. If the body fails for any reason, such as an interrupt or a timeout, run cancels those jobs.
type jobCanceler struct {
	enabled bool

	// jobs are the jobs to cancel. They never include the job that runs berth.yaml's setup, because other jobs may be
	// waiting for its image. The server cancels the setup when the last job that waits for it is canceled.
	jobs []*model.Instance
}

// cancelTimeout is how long to wait for the server at each step after an interrupt.
const cancelTimeout = 20 * time.Second

func (j *jobCanceler) addFlag(c *cobra.Command) {
	c.Flags().BoolVar(&j.enabled, "cancel-on-exit", false, "cancel the job if this command is interrupted or times out")
}

// create creates a job that will be canceled if the command fails.
func (j *jobCanceler) create(ctx context.Context, cl *client.Client,
	r *model.CreateInstanceRequest) (*model.Instance, error) {
	return j.track(ctx, func(ctx context.Context) (*model.Instance, error) { return cl.Instances.Create(ctx, r) })
}

// track calls create, and remembers the job it returns so that it can be canceled.
func (j *jobCanceler) track(ctx context.Context,
	create func(context.Context) (*model.Instance, error)) (*model.Instance, error) {
	if !j.enabled {
		return create(ctx)
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}

	// The server may create the job even if we're interrupted, so give the request another cancelTimeout to finish.
	requestCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() {
		retry.Sleep(requestCtx, cancelTimeout, nil)
		cancel()
	})
	defer stop()

	job, err := create(requestCtx)
	if err != nil && requestCtx.Err() != nil {
		return nil, model.Errorf(model.CodeUnavailable, "the server didn't confirm the job, so it may still start").
			Advise("To check: `berth ps --mine`")
	}
	if err != nil {
		return job, err
	}

	if job.Plan == nil { // Plan is set only for a dry run, which creates nothing to cancel
		j.jobs = append(j.jobs, job)
	}
	return job, nil
}

// run calls command. If --cancel-on-exit is set, it limits the whole command, including any setup, to timeout, and
// cancels the unfinished tracked jobs if the command fails.
func (j *jobCanceler) run(ctx context.Context, cl *client.Client, timeout time.Duration,
	command func(context.Context) error) error {
	if !j.enabled {
		return command(ctx)
	}

	// In "berth run | tee", tee is interrupted too and exits first. Ignore the resulting SIGPIPE, so that we live long
	// enough to cancel the jobs.
	signal.Ignore(syscall.SIGPIPE)

	limited, cancel := cli.WithTimeout(ctx, timeout)
	defer cancel()

	err := command(limited)
	if err == nil {
		return nil
	}

	// outcome is the error to return if we time out or try to cancel a job. It leaves out err's advice, which would
	// wrongly say that the job keeps running.
	outcome := model.Errorf(model.CodeOf(err), "%s", message.Of(err).Brief())
	timedOut := errors.Is(limited.Err(), context.DeadlineExceeded)
	if timedOut {
		outcome = model.Errorf(model.CodeUnavailable, "timed out after %s", words.Duration(timeout))
	}

	cleanup, stop := context.WithTimeout(context.WithoutCancel(ctx), cancelTimeout)
	defer stop()

	triedToCancel := false
	for _, job := range j.jobs {
		current, getErr := cl.Instances.Get(cleanup, job.ID)
		deleted := model.CodeOf(getErr) == model.CodeNotFound
		finished := getErr == nil && current.IsEndedJob()
		if deleted || finished {
			continue
		}

		if _, stopErr := cl.StopInstance(cleanup, job.ID); stopErr != nil {
			outcome = outcome.Advise("Couldn't cancel job %s (%s). To try again: `berth stop %[1]s`",
				job.Name, cli.ErrorText(stopErr))
		} else {
			outcome = outcome.Advise("Canceled job %s", job.Name)
		}
		triedToCancel = true
	}

	if timedOut || triedToCancel {
		return outcome
	}
	return err
}
