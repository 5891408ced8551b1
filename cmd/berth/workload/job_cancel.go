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

// jobCanceler implements --cancel-on-exit. It wraps a whole command, so it covers every way of giving up early.
type jobCanceler struct {
	enabled bool

	// jobs are the jobs to cancel. They never include a setup job that another command started.
	jobs []*model.Instance
}

// cancelTimeout is how long to wait for the server at each step after an interrupt.
const cancelTimeout = 20 * time.Second

func (j *jobCanceler) addFlag(c *cobra.Command) {
	c.Flags().BoolVar(&j.enabled, "cancel-on-exit", false, "cancel the job if this command is interrupted or times out")
}

// create creates a job that will be canceled if the command fails.
func (j *jobCanceler) create(ctx context.Context, cl *client.Client, r *model.CreateInstanceRequest) (*model.Instance, error) {
	return j.track(ctx, func(ctx context.Context) (*model.Instance, error) { return cl.Instances.Create(ctx, r) })
}

// track calls create, and remembers the job it returns so that it can be canceled.
func (j *jobCanceler) track(ctx context.Context, create func(context.Context) (*model.Instance, error)) (*model.Instance, error) {
	if !j.enabled {
		return create(ctx)
	} else if ctx.Err() != nil {
		return nil, ctx.Err()
	}

	patient, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { retry.Sleep(patient, cancelTimeout, nil); cancel() })()

	job, err := create(patient)
	if err != nil && patient.Err() != nil {
		return nil, model.Errorf(model.CodeUnavailable, "the server didn't confirm the job, so it may still start").Advise("To check: `berth ps --mine`")
	} else if err == nil && job.Plan == nil {
		j.jobs = append(j.jobs, job)
	}
	return job, err
}

// run calls command, and cancels its unfinished jobs if it fails. The timeout covers the whole command, including any
// setup.
func (j *jobCanceler) run(ctx context.Context, cl *client.Client, timeout time.Duration, command func(context.Context) error) error {
	if !j.enabled {
		return command(ctx)
	}

	// In "berth run | tee", tee gets the interrupt too and exits first. Survive that, so we can still cancel the jobs.
	signal.Ignore(syscall.SIGPIPE)

	limited, cancel := cli.WithTimeout(ctx, timeout)
	defer cancel()

	err := command(limited)
	if err == nil {
		return nil
	}

	// Drop the error's own advice, which would say that the job keeps running.
	outcome := model.Errorf(model.CodeOf(err), "%s", message.Of(err).Brief())
	if errors.Is(limited.Err(), context.DeadlineExceeded) {
		outcome = model.Errorf(model.CodeUnavailable, "timed out after %s", words.Duration(timeout))
		err = outcome
	}

	cleanup, stop := context.WithTimeout(context.WithoutCancel(ctx), cancelTimeout)
	defer stop()

	for _, job := range j.jobs {
		if now, err := cl.Instances.Get(cleanup, job.ID); model.CodeOf(err) == model.CodeNotFound || err == nil && now.IsEndedJob() {
			continue
		}
		if _, err := cl.StopInstance(cleanup, job.ID); err != nil {
			outcome = outcome.Advise("Couldn't cancel job %s (%s). To try again: `berth stop %[1]s`", job.Name, cli.ErrorText(err))
		} else {
			outcome = outcome.Advise("Canceled job %s", job.Name)
		}
		err = outcome
	}
	return err
}
