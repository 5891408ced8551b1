package workload

import (
	"cmp"
	"context"
	"errors"
	"time"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// jobWaitFlags are the flags of commands that wait for a job to finish.
type jobWaitFlags struct {
	logs    bool
	timeout time.Duration
}

// maxJobWait is effectively no timeout, so that only the context limits the wait.
const maxJobWait = 10 * 365 * 24 * time.Hour

// waitForJob waits for a job to finish and prints the result. It returns a nonzero exit code as an error.
func waitForJob(ctx context.Context, a *cli.App, cl *client.Client, job *model.Instance, w jobWaitFlags) error {
	const advice = "The job continues in the background. To keep waiting: `berth wait %s`"
	waiting, cancel := cli.WithTimeout(ctx, w.timeout)
	defer cancel()

	out := newJobOutput(a, cl, job)
	defer out.close()

	p := a.NewProgress()
	hasNotedPrice, hasNotedEnd := false, false // the price, and the time at which a budget ends the job, are printed once
	show := followProgress(waiting, a, cl, p)
	_, err := cl.Wait(waiting, job.ID, "stopped", maxJobWait, func(i *model.Instance) {
		if !hasNotedPrice && i.Price != nil || !hasNotedEnd && hasBudgetEnd(i) {
			p.Clear()
			notePrice(a, i)
			hasNotedPrice, hasNotedEnd = true, hasBudgetEnd(i)
		}

		show(i)
		if w.logs && hasOutput(i) {
			p.Clear()
			out.show(waiting)
		}
	})

	p.Clear()
	switch {
	case ctx.Err() != nil:
		return message.Errorf("interrupted").Advise(advice, job.Name)
	case waiting.Err() != nil:
		return model.Errorf(model.CodeUnavailable, "timed out after %s", words.Duration(w.timeout)).Advise(advice, job.Name)
	case model.CodeOf(err) == model.CodeUnavailable:
		return message.Errorf("%w", err).Advise(advice, job.Name)
	case err != nil && model.CodeOf(err) != model.CodeConflict: // a conflict means that the job has failed, which printJobEnd reports
		return err
	}

	j, err := cl.Instances.Get(ctx, job.ID)
	if err != nil {
		return err
	}

	if w.logs {
		out.finish(ctx)
	}
	return printJobEnd(ctx, a, cl, j, w.logs)
}

// printJobEnd prints how a job ended, and returns its jobExitError. If the job's output was shown, the message goes to
// stderr.
func printJobEnd(ctx context.Context, a *cli.App, cl *client.Client, j *model.Instance, outputShown bool) error {
	end := jobExitError(j)
	if _, hasExitCode := errors.AsType[*cli.ProcessExitError](end); end != nil && !hasExitCode {
		if a.IsMachineReadable() {
			return errors.Join(end, a.WriteDocument(j))
		}
		return end
	}

	if outputShown {
		a.PrintNote("%s", stateText(j))
		return end
	}

	if end != nil && !a.IsMachineReadable() {
		printLastOutput(ctx, a, cl, j.ID)
	}
	return cmp.Or(a.PrintResult(j, j.Ref(), "%s", stateText(j)), end)
}

// jobExitError returns nil for a successful job. Otherwise the error carries the job's exit code, or explains why there
// isn't one.
func jobExitError(j *model.Instance) error {
	r := j.LatestRun
	isArrayTask := j.Array != ""
	switch {
	case j.Reason == model.ReasonDependencyFailed:
		return model.Errorf(model.CodeConflict, "job %s: %s", j.Name, j.Message)
	case j.JobArray != nil:
		return arrayExitError(j)
	case isArrayTask && j.JobStatus() == model.JobSucceeded:
		return nil
	case isArrayTask && (r == nil || j.Desired == model.DesiredStopped && r.Phase != model.PhaseStopped):
		return model.Errorf(model.CodeConflict, "%s", stateText(j))
	case r == nil:
		return model.Errorf(model.CodeConflict, "job %s was never started", j.Name).Advise("To start it: `berth start %s`", j.Name)
	}

	text := "job " + stateText(j)
	switch {
	case r.Phase == model.PhaseSucceeded:
		return nil
	case r.ExitCode != nil && *r.ExitCode != 0 && r.Phase != model.PhaseStopped: // after a stop, the code only reflects the signal
		return &cli.ProcessExitError{Code: *r.ExitCode}
	case r.Phase == model.PhaseLost:
		return &model.Error{Code: model.CodeUnavailable, Text: message.Plain(text)}
	case r.Phase == model.PhaseFailed && !r.StartedAt.IsZero():
		return errors.New(text)
	}
	return &model.Error{Code: model.CodeConflict, Text: message.Plain(text)}
}
