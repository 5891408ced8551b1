package workload

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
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
				return rerunJob(a, c, cl, s, args)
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

func submitJob(a *cli.App, c *cobra.Command, cl *client.Client, s *submitFlags, args []string) error {
	args, command := splitCommand(c, args)
	if err := s.checkCommandLine(a, c, args, command); err != nil {
		return err
	}
	if s.request.Template.Name == "" && s.base.Template.Name == "" && s.file == "" {
		s.request.Template.Name = defaultJobTemplate
	}
	if err := s.buildRequest(a, c, args); err != nil {
		return err
	}
	if err := cmp.Or(s.mergeRetries(c), s.mergeMembers(c), s.array.mergeInto(&s.request, s.wait.logs)); err != nil {
		return err
	}
	if err := s.resolveCopy(c.Context(), a, cl); err != nil {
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
