package workload

import (
	"context"
	"path/filepath"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
)

// This file holds the checks that berth run makes before it submits a job. None of them changes the request. A task is
// a named command in berth.yaml, and the blame methods add the responsible line of that file to an error.
//
// r.request is the complete request. It combines r.typed, which has the flags from the command line, with r.fromFile,
// which has the settings that apply from r.file, the parsed berth.yaml.

// checkJob returns an error if the job can't work, and warns about likely mistakes. t is nil if the job isn't a task.
func (r *runFlags) checkJob(ctx context.Context, a *cli.App, cl *client.Client, t *task, command []string) error {
	if r.request.HasLauncher && r.request.Ranks == 0 {
		return r.blame(cli.Usagef("--launcher requires --gang"), "launcher")
	}
	if err := checkArray(r.request.JobArray); err != nil {
		return r.blameArray(err)
	}

	r.noteLikelyMistakes(a, cl, t, command)

	if err := r.checkTemplate(ctx, cl, command); err != nil {
		return r.blameTemplate(err)
	}
	if err := r.checkAwaitedTasks(ctx, cl); err != nil {
		return err
	}
	if r.upload.isFromFile() {
		if _, err := r.upload.nameOnDisk(a.Env); err != nil {
			return r.blameUpload(err)
		}
	}
	return nil
}

// blameArray points an error at the array settings in berth.yaml, if they are invalid even without the flags.
func (r *runFlags) blameArray(err error) error {
	var fileOnly model.CreateInstanceRequest
	r.fromFile.array.mergeInto(&fileOnly)
	if checkArray(fileOnly.JobArray) == nil {
		return err
	}
	return r.blame(err, "array", "sweep")
}

// noteLikelyMistakes warns about commands that are valid, but probably won't do what the user expects.
func (r *runFlags) noteLikelyMistakes(a *cli.App, cl *client.Client, t *task, command []string) {
	// A task starts at the root of the upload, and any other command in the uploaded copy of the current directory.
	// startDir is the local counterpart of that directory.
	startDir := r.upload.dir
	if t == nil {
		startDir = filepath.Join(r.upload.dir, r.upload.subdirectory(a.Env))
	}

	noteSlurmScripts(a, startDir, command, r.request.JobArray != nil)
	noteForeignVariables(a, shellLine(command), r.request.Env)
	noteUnusedValues(a, &r.request, command)
	r.noteMissingFiles(a, cl, command)
}

// checkTemplate refuses to run an interactive template's program, such as a notebook, as a job.
func (r *runFlags) checkTemplate(ctx context.Context, cl *client.Client, command []string) error {
	if len(command) > 0 {
		return nil
	}

	template, err := cl.Templates.Get(ctx, r.request.Template.Name)
	if err != nil {
		return err
	}
	if template.Kind != model.KindJob {
		return cli.Usagef("template %s is for instances, not jobs", template.Name).
			Advise("Add a command after --, or use `berth up`")
	}
	return nil
}

// checkAwaitedTasks fails if the job depends on a task that hasn't been run from this repository's berth.yaml.
func (r *runFlags) checkAwaitedTasks(ctx context.Context, cl *client.Client) error {
	ctx = client.WithScope(ctx, r.request.LocalFolder.Scope)
	for _, d := range r.request.After {
		if r.file.findTask(d.Job) == nil {
			continue
		}

		job, err := findOwn(ctx, cl, model.Slugify(d.Job))
		if err != nil {
			return err
		}

		// A dependency from berth.yaml must be a job from the same file. One from --after can be any job with the name.
		declaredInFile := r.typed.After == nil
		if job == nil || (declaredInFile && !r.isFromSameFile(job)) {
			return model.Errorf(model.CodeConflict, "%s depends on task %s, which hasn't been run from this directory",
				r.request.Name, d.Job).
				Advise("Start it first: `berth run -d %s`", d.Job)
		}
	}
	return nil
}
