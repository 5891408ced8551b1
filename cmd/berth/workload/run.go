package workload

import (
	"cmp"
	"context"
	"crypto/rand"
	"path"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/local"
	"berth/cmd/berth/output"
	"berth/model"
)

// runFlags holds the flags and working state of berth run, which starts a job.
//
// Cobra parses the flags into r.request. loadSettings saves a copy of them as r.typed, reads berth.yaml into r.file and
// r.fromFile, and replaces r.request with the two merged. From then on, r.request is the job that will be submitted.
// The other three are only consulted to find out where a setting came from.
//
// In this file, a task is a named command in berth.yaml.
type runFlags struct {
	createFlags
	like string // value of --like: the job to copy the settings from
}

// defaultJobTemplate is the template that a job uses if --template isn't given.
const defaultJobTemplate = "job"

const runHelp = `Run a command as a job as soon as GPUs are free. berth streams the logs and exits with the
job's exit code. With -d, or if you press Ctrl-C, the job continues in the background.
To cancel it instead, as in CI, pass --cancel-on-exit.
NAME is a task from berth.yaml or a name for the job.

Settings in berth.yaml apply to every job started from its directory, and flags override
them. Extra arguments after a task name, like -- --epochs 3, are appended to its command.
If you reuse a finished job's name, that job is renamed to NAME-v1 and keeps its results.

Inside an instance with --api jobs, the defaults are its image, secrets and shares, and
the files in the current directory.

A quoted command runs in a shell. As with docker run, the command is passed as arguments
to the image's entrypoint, if it has one.

` + arrayHelp + `

` + gangHelp + `

--after JOB waits for JOB to succeed. With JOB:any, it only has to finish. The results of
JOB appear in $BERTH_INPUTS/JOB.

If the job has no exit code, berth exits with 5 (rejected, canceled or never started),
6 (node lost or --timeout reached) or 1 (anything else).`

func runCommand(a *cli.App) *cobra.Command {
	r := &runFlags{}
	c := &cobra.Command{
		Use:   "run [NAME] [-- COMMAND [ARGUMENT...]]",
		Short: "Run a command or a berth.yaml task as a job",
		Long:  runHelp,
		Example: `  berth run --gpus 1 --image pytorch/pytorch:2.11.0-cuda12.8-cudnn9-runtime -- nvidia-smi
  berth run train
  berth run -d train --gpus 2 --upload . --image pytorch/pytorch:2.11.0-cuda12.8-cudnn9-runtime -- python train.py
  berth run -d grid --sweep lr=0.1,0.01 --sweep seed=1..3 -- python train.py --lr {lr} --seed {seed}
  berth run -d ddp --gang 2 --gpus 8 --restart on-failure:3 -- torchrun train.py
  berth run -d eval --after train --memory 32GiB -e SPLIT=test --secret HF_TOKEN -- python eval.py
  berth run -d --like grid --sweep lr=0.02,0.03`,
		ValidArgsFunction: r.completeTasks(a.Env),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			names, command := splitCommand(c, args)
			if err := checkJobName(a.Env, names, command); err != nil {
				return err
			}

			if r.detach && r.canceler.enabled {
				return cli.Usagef("can't combine --cancel-on-exit with --detach")
			}

			name := strings.Join(names, "") // checkJobName allows at most one

			// With --cancel-on-exit, the canceler cancels the job if berth exits before the job ends.
			return r.canceler.run(c.Context(), cl, r.timeout, func(ctx context.Context) error {
				if r.like != "" {
					return r.runLike(ctx, a, c, cl, name, command)
				}
				return r.run(ctx, a, cl, name, command)
			})
		}),
	}

	r.addFlags(a, c)
	r.addJobFlags(c)
	r.canceler.addFlag(c)
	c.Flags().StringVar(&r.like, "like", "", "reuse the image, uploaded code and settings of this job or array")
	return c
}

func (r *runFlags) completeTasks(env local.Env) cobra.CompletionFunc {
	return func(_ *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveDefault
		}
		file, _ := readBerthFile(env, r.typedFile) // an invalid file just has no tasks to complete
		return file.taskNames(), cobra.ShellCompDirectiveNoFileComp
	}
}

// checkJobName catches users who pass docker run or sbatch arguments where the job's name belongs.
func checkJobName(env local.Env, names, command []string) error {
	if err := refuseScriptAsName(env, names, command); err != nil {
		return err
	}
	if len(names) == 0 {
		return nil
	}

	for _, name := range names {
		if strings.HasPrefix(name, "afterok:") || strings.HasPrefix(name, "afterany:") {
			return cli.Usagef("-d means --detach, not --dependency").Advise("Hint: %s", cli.SlurmHint("--dependency"))
		}
	}

	if strings.ContainsAny(names[0], ":/") {
		quoted := output.Map(slices.Concat(names[1:], command), cli.LocalQuote)
		rest := cmp.Or(strings.Join(quoted, " "), "COMMAND")
		return cli.Usagef("expected a job name, but %s looks like an image", names[0]).
			Advise("To run an image: `berth run --image %s -- %s`", cli.LocalQuote(names[0]), rest)
	}
	if len(names) > 1 {
		return cli.Usagef("too many arguments: expected one NAME").
			Advise("Put -- before the command, and use --image for the image")
	}
	return nil
}

// run builds a job from the flags and berth.yaml, and submits it. name is a task in berth.yaml, a name for the job, or
// empty. args is what follows "--" on the command line.
func (r *runFlags) run(ctx context.Context, a *cli.App, cl *client.Client, name string, args []string) error {
	task, err := r.loadSettings(ctx, a, cl, name)
	if err != nil {
		return err
	}

	command, err := r.jobCommand(a.Env, task, args)
	if err != nil {
		return err
	}
	if task != nil {
		name = model.Slugify(task.name)
	}
	if !r.hasSomethingToRun(command) {
		return r.missingCommandError(name)
	}

	// Fill in the settings that only jobs have, and the defaults.
	r.fromFile.array.mergeInto(&r.request)
	r.array.mergeInto(&r.request)
	r.request.Name = cmp.Or(r.typed.Name, name, r.randomName())
	r.request.Template.Name = cmp.Or(r.request.Template.Name, defaultJobTemplate)

	if err := r.checkJob(ctx, a, cl, task, command); err != nil {
		return err
	}

	// The server knows nothing about tasks, so refer to them by the names of their jobs.
	for i, dependency := range r.request.After {
		if r.file.findTask(dependency.Job) != nil {
			r.request.After[i].Job = model.Slugify(dependency.Job)
		}
	}

	if err := r.completeRequest(ctx, a, cl, command); err != nil {
		return err
	}
	return r.submit(ctx, a, cl)
}

// loadSettings reads berth.yaml, and merges its settings with the flags into r.request. It returns the task that is
// called name, or nil if there is none.
func (r *runFlags) loadSettings(ctx context.Context, a *cli.App, cl *client.Client, name string) (*task, error) {
	if err := r.readFile(a.Env); err != nil {
		return nil, err
	}

	task := r.file.findTask(name)
	namesJob := name != "" && task == nil
	if namesJob && r.typed.Name != "" {
		return nil, nameTwiceError(name, r.typed.Name)
	}

	if err := r.buildRequest(a, model.KindJob, task); err != nil {
		return nil, err
	}
	if err := r.inherit(ctx, a, cl); err != nil { // does nothing unless berth is running inside an instance
		return nil, err
	}

	if r.file != nil {
		r.request.LocalFolder.ID = r.file.folder.ID
		r.request.LocalFolder.Path = r.file.folder.Name
		if task == nil {
			a.PrintNote("Using settings from %s (pass -f %s to ignore them)", r.file.path, noFile)
		}
	}
	return task, nil
}

// jobCommand returns the task's command with args added, or just args if t is nil.
func (r *runFlags) jobCommand(env local.Env, t *task, args []string) ([]string, error) {
	if t == nil {
		return args, nil
	}
	if err := r.upload.checkArguments(env, args); err != nil {
		return nil, err
	}
	return appendArguments(t, args)
}

// randomName returns a new name for a job, such as python-k3tq for the image python:3.14.
func (r *runFlags) randomName() string {
	// Use the name of berth.yaml's directory, or else the image's name without its digest and tag.
	image := cmp.Or(r.request.Image, "job")
	base, _, _ := strings.Cut(path.Base(image), "@")
	base, _, _ = strings.Cut(base, ":")
	if r.file != nil {
		base = r.folderName()
	}

	const maxBase = model.MaxInstanceName - 10 // leaves space for suffixes
	base = model.Slugify(base)
	base = base[:min(len(base), maxBase)]
	return model.Slugify(base + "-" + rand.Text()[:4])
}

// hasSomethingToRun reports whether the job has a command, or the user has typed a flag that can supply one.
func (r *runFlags) hasSomethingToRun(command []string) bool {
	if len(command) > 0 || len(r.request.Entrypoint) > 0 {
		return true
	}

	// An image or a template can have a command of its own, and --var can set a template's image or command.
	choseImage := r.typed.Image != ""
	choseTemplate := r.typed.Template.Name != "" && r.typed.Template.Name != defaultJobTemplate
	setVariables := len(r.variables) > 0
	return choseImage || choseTemplate || setVariables
}

// missingCommandError returns the error for a job that has nothing to run. name may be empty.
func (r *runFlags) missingCommandError(name string) error {
	if tasks := r.file.taskNames(); len(tasks) > 0 {
		return cli.Usagef("missing task name or command after --").
			Advise("Tasks in %s: %s", r.file.path, strings.Join(tasks, ", "))
	}
	return cli.Usagef("missing command").
		Advise("Add one after --, or define a task in %s. To rerun a finished job: `berth start %s`",
			berthFileName, cmp.Or(name, "NAME"))
}
