package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/model"
)

// submitFlags are createFlags with the flags of job submit.
type submitFlags struct {
	createFlags
	retries     int
	members     int // size of a gang: jobs that start and end together
	hasLauncher bool
	array       arrayFlags
	again       bool
	wait        jobWaitFlags
	// askFirst asks the user for confirmation before files are uploaded and the job is created; nil: no confirmation.
	askFirst func(*model.CreateInstanceRequest) error
}

// jobWaitFlags are the flags of commands that wait for the end of a job.
type jobWaitFlags struct {
	enabled, logs bool
	timeout       time.Duration
	// skipsEarlierRuns leaves out the output of the runs before the latest run.
	skipsEarlierRuns bool
}

// defaultJobTemplate is the template of a job without --template.
const defaultJobTemplate = "job"

const jobSubmitHelp = `Creates a job from a template of kind job and queues it. The job starts when resources
are free and no limit prevents the start; until then, its status says what it waits
for.

The command after -- runs as with docker run: an image's entrypoint gets the command as
arguments, and --entrypoint replaces the entrypoint. A single argument with blanks is a
line for the shell. If the template has a variable "command", the variable contains the
command.

` + gangHelp + `

--after JOB lets the job wait until another job of the workspace has succeeded, with its
retries; JOB:any accepts any end. The cluster does the waiting, so your machine may be
off. If the other job fails, this job says that it can never start, and starts by itself
when the other job is started again and succeeds.

` + arrayHelp + `

--again runs a job again that has ended. The job keeps its command, its upload and the
files in its data directory. --retries and the flags of the command set change its settings. Of
an array, the failed and cancelled members run again.

--failover-after moves the job when its host is lost: the job starts again elsewhere, with
its upload but without the other files of its data directory, so keep checkpoints in a
share. This needs no --retries, and uses up none; --retries 0 forbids every restart. Gangs
have a failover time of 15 minutes; --failover-after 0 turns it off.

With --wait or --logs, the exit code is the job's. Without a job's exit code it is 5
if the job was denied, cancelled or never started, 6 if its node was lost or after
--timeout, and otherwise 1. -o json lets programs distinguish these from the job's own
exit codes.`

func jobSubmitCommand(a *cli.App) *cobra.Command {
	s := &submitFlags{}
	c := &cobra.Command{
		Use:     "submit [NAME] [-- COMMAND [ARGUMENT...]]",
		Aliases: []string{"create", "run"},
		Short:   "Submit a batch job",
		Long:    jobSubmitHelp,
		Example: `  berth job submit train --gpus 1 --wait -- python train.py --epochs 3
  berth job submit nightly -t job --var command='./eval.sh | tee $BERTH_RESULTS/out' --retries 3 --max-duration 2h
  berth job submit train --members 4 --gpus 8 --upload . --image pytorch/pytorch -- torchrun train.py
  berth job submit tune --members 4 --gpus 8 --launcher --upload . --image IMAGE -- deepspeed train.py
  berth job submit eval --after train --gpus 1 -- python eval.py
  berth job submit sweep --array 0-99%10 --gpus 1 --budget 50 -- python train.py --seed {index}
  berth job submit grid --sweep lr=0.1,0.01 --sweep bs=32,64 -- python train.py --lr {lr} --bs {bs}
  berth job submit train --again --memory 64GiB
  berth job submit -f train --image pytorch/pytorch -- nvidia-smi`,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if s.again {
				return submitAgain(a, c, cl, s, args)
			}
			return submitJob(a, c, cl, s, args)
		}),
	}
	c.Flags().BoolVar(&s.again, "again", false, "run the ended job NAME again, with its files and with the settings that other flags change")
	s.addJobFlags(c)
	return c
}

func (s *submitFlags) addJobFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&s.file, "file", "", "read the request from this file (-: standard input)")
	s.addSharedFlags(c)
	f.IntVar(&s.retries, "retries", 0, "maximum number of restarts after failures, in total (default: the template's)")
	f.IntVar(&s.members, "members", 0, "create a gang of this many jobs (2 to 64), NAME-0, NAME-1, …, which start together")
	f.BoolVar(&s.hasLauncher, "launcher", false, "with --members: run the command only in NAME-0, which reaches the other members by ssh")
	s.array.addFlags(c)
	s.wait.addFlags(c)
	f.BoolVarP(&s.wait.logs, "logs", "f", false, "wait, and show the job's output")
}

func (w *jobWaitFlags) addFlags(c *cobra.Command) {
	c.Flags().BoolVar(&w.enabled, "wait", false, "wait until the job has ended, and show the progress on standard error")
	c.Flags().DurationVar(&w.timeout, "timeout", 0, "how long to wait (0: without end)")
}

func submitJob(a *cli.App, c *cobra.Command, cl *client.Client, s *submitFlags, args []string) error {
	args, command := splitCommand(c, args)
	if err := s.checkCommandLine(a, c, args, command); err != nil {
		return err
	}
	if s.request.Template.Name == "" && s.below.Template.Name == "" && s.file == "" {
		s.request.Template.Name = defaultJobTemplate
	}
	if err := s.buildRequest(a, c, args); err != nil {
		return err
	}
	if err := cmp.Or(s.mergeRetries(c), s.mergeMembers(c), s.array.mergeInto(&s.request, s.wait.logs)); err != nil {
		return err
	}
	if err := s.variables.refuseSecrets(c.Context(), cl, s.request.Template.Name); err != nil {
		return err
	}
	t, err := cl.Templates.Get(c.Context(), s.request.Template.Name)
	if err != nil {
		return err
	}
	if t.Kind != model.KindJob && s.request.Kind != model.KindJob {
		return cli.Usagef("template %s is for interactive instances: use a template of kind job (see berth template ls), or berth instance create", t.Name)
	}
	if err := setCommand(c.Context(), cl, &s.request, command); err != nil {
		return err
	}
	if s.dryRun {
		return dryRunInstance(c.Context(), a, cl, &s.request)
	}
	if s.askFirst != nil {
		if err := s.askFirst(&s.request); err != nil {
			return err
		}
	}
	inst, err := s.uploadAndCreate(c.Context(), a, cl)
	if err != nil {
		return err
	}
	return s.followJob(c.Context(), a, cl, inst)
}

// followJob waits for a submitted job, or prints its status and its price.
func (s *submitFlags) followJob(ctx context.Context, a *cli.App, cl *client.Client, inst *model.Instance) error {
	inst, err := wholeJob(ctx, cl, inst)
	if err != nil {
		return err
	}
	if s.wait.enabled || s.wait.logs {
		if price := arrayPriceText(inst); price != "" {
			a.PrintNote("%s", price)
		}
		return waitForJob(ctx, a, cl, inst, s.wait)
	}
	if a.IsForPeople() && inst.JobArray == nil { // only a placed run has a price
		inst = awaitScheduler(ctx, cl, inst)
	}
	err = a.PrintResult(inst, inst.Name, "%s", stateText(inst))
	if price := cmp.Or(arrayPriceText(inst), priceText(inst.Price)); price != "" && a.IsForPeople() {
		a.PrintLine("  %s", price)
	}
	printQueueLines(ctx, a, cl, inst)
	printGangLines(a, inst)
	return err
}

// checkCommandLine refuses invalid arguments, and warns of #SBATCH lines.
func (s *submitFlags) checkCommandLine(a *cli.App, c *cobra.Command, args, command []string) error {
	if len(args) > 1 {
		return cli.Usagef("%s takes one NAME: put -- before the job's command", c.CommandPath())
	}
	if s.wait.logs && a.IsMachineReadable() {
		return cli.Usagef("--logs and -o %s can't be combined", a.Format)
	}
	noteSbatchLines(a, s.upload.dir, command)
	return refuseScriptAsName(args, command)
}

func (s *submitFlags) mergeMembers(c *cobra.Command) error {
	s.request.HasLauncher = s.request.HasLauncher || s.hasLauncher
	if !c.Flags().Changed("members") {
		if s.hasLauncher && s.request.Members == 0 {
			return cli.Usagef("--launcher needs --members N: only a gang has a launcher")
		}
		return nil
	}
	if s.members < model.MinGangSize || s.members > model.MaxGangSize {
		return cli.Usagef("--members %d is invalid: a gang has %d to %d members", s.members, model.MinGangSize, model.MaxGangSize)
	}
	s.request.Members = s.members
	return nil
}

func (s *submitFlags) mergeRetries(c *cobra.Command) error {
	switch {
	case !c.Flags().Changed("retries"):
	case s.retries < 0:
		return cli.Usagef("--retries %d is invalid: use 0 or more", s.retries)
	case s.retries == 0:
		s.request.RestartPolicy.Mode = model.RestartNever
	default:
		s.request.RestartPolicy = model.RestartRequest{Mode: model.RestartOnFailure, MaxRestarts: &s.retries}
	}
	return nil
}

func jobWaitCommand(a *cli.App) *cobra.Command {
	var w jobWaitFlags
	c := &cobra.Command{
		Use:   "wait NAME",
		Short: "Wait until a job has ended, and exit with its exit code",
		Long: `Waits until a job has ended, including its retries, and shows the progress on standard
error. The exit code is the same as that of berth job submit --wait. A gang has ended when
all members have, and its exit code is that of the member that has ended the gang.`,
		Example: `  berth job wait train
  berth job wait train --logs --timeout 1h`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			j, err := findJob(c.Context(), cl, args[0])
			if err != nil {
				return err
			}
			return waitForJob(c.Context(), a, cl, j, w)
		}),
	}
	c.Flags().DurationVar(&w.timeout, "timeout", 0, "how long to wait (0: without end)")
	c.Flags().BoolVarP(&w.logs, "logs", "f", false, "show the job's output")
	return c
}

// maxJobWait stands for no timeout: only the context ends the wait.
const maxJobWait = 10 * 365 * 24 * time.Hour

// waitForJob waits for the end of a job, prints the result and returns the job's exit code as an
// error.
func waitForJob(ctx context.Context, a *cli.App, cl *client.Client, job *model.Instance, w jobWaitFlags) error {
	if w.logs && job.JobArray != nil {
		return cli.Usagef("--logs can't show all members of an array: name one member (berth job ls --array %s shows the members)", job.Name)
	}
	id, again := job.ID, "berth job wait "+job.Name
	waiting, cancel := cli.WithTimeout(ctx, w.timeout)
	defer cancel()
	out := newJobOutput(a, cl, job, w.skipsEarlierRuns)
	defer out.close()
	p := output.NewProgress(a.Stderr)
	hasNotedEnd, show := false, followProgress(waiting, a, cl, p)
	_, err := cl.Wait(waiting, id, "stopped", maxJobWait, func(i *model.Instance) {
		if !hasNotedEnd && hasBudgetEnd(i) {
			p.Clear()
			noteBudgetEnd(a, i)
			hasNotedEnd = true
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
		return fmt.Errorf("interrupted: the job continues in the background (%s)", again)
	case waiting.Err() != nil:
		return model.Errorf(model.CodeUnavailable, "the job hasn't ended after %s: it continues in the background (%s)", w.timeout, again)
	case model.CodeOf(err) == model.CodeUnavailable:
		return fmt.Errorf("%w. The job continues in the background (%s)", err, again)
	case err != nil && model.CodeOf(err) != model.CodeConflict:
		return err
	}
	j, err := cl.Instances.Get(ctx, id)
	if err != nil {
		return err
	}
	if w.logs {
		out.finish(ctx)
	}
	return printJobEnd(ctx, a, cl, j, w.logs)
}

// printJobEnd prints how a job ended. If the job's output was shown, the sentence goes to standard error.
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
	return cmp.Or(a.PrintResult(j, j.Name, "%s", stateText(j)), end)
}

// jobExitError returns nil for a successful job. Otherwise the error has the job's exit code, or
// says why there is no exit code.
func jobExitError(j *model.Instance) error {
	r := j.LatestRun
	switch {
	case j.Reason == model.ReasonDependencyFailed:
		return model.Errorf(model.CodeConflict, "job %s: %s", j.Name, j.Message)
	case j.JobArray != nil:
		return arrayExitError(j)
	case j.Array != "" && j.JobStatus() == model.JobSucceeded:
		return nil
	case j.Array != "" && (r == nil || j.Desired == model.DesiredStopped && r.Phase != model.PhaseStopped):
		return model.Errorf(model.CodeConflict, "%s", stateText(j))
	case r == nil:
		return model.Errorf(model.CodeConflict, "job %s was never started: start it with berth instance start %s", j.Name, j.Name)
	}
	text := "job " + stateText(j)
	switch {
	case r.Phase == model.PhaseSucceeded:
		return nil
	case r.ExitCode != nil && *r.ExitCode != 0:
		return &cli.ProcessExitError{Code: *r.ExitCode}
	case r.Phase == model.PhaseLost:
		return &model.Error{Code: model.CodeUnavailable, Message: text}
	case r.Phase == model.PhaseFailed && !r.StartedAt.IsZero():
		return errors.New(text)
	}
	return &model.Error{Code: model.CodeConflict, Message: text}
}
