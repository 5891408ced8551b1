package workload

import (
	"context"
	"path/filepath"
	"slices"
	"strings"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/words"
	"berth/model"
	"berth/model/process"
	"berth/model/setupcache"
)

// inherit provides defaults for a job that's submitted from inside an instance, called the parent. It copies the
// parent's settings into the request, except for those that the flags or berth.yaml have set. Outside of an instance,
// it does nothing.
func (r *runFlags) inherit(ctx context.Context, a *cli.App, cl *client.Client) error {
	if !cl.IsInside() {
		return nil
	}

	me, err := cl.Identity(ctx)
	if err != nil || me.Instance == nil {
		return err
	}

	parent := me.Instance
	request := &r.request

	// The parent can submit jobs because of "api: jobs", which may come from the same berth.yaml. That access is meant
	// for the parent, so this job only gets it if --api asks for it.
	if r.typed.API == "" && request.API == model.APIJobs {
		request.API = model.APIServices
		r.fromFile.request.API = model.APIServices
	}

	// Inherit the image, unless the parent's image was built by a setup (berth.yaml's install commands) and this job
	// would run the setup on top of it again.
	imageChosen := request.Image != "" || request.Template.Variables["image"] != "" || request.Template.Name != ""
	repeatsSetup := r.hasSetup() && setupcache.IsImage(parent.Image)
	if !imageChosen && !repeatsSetup {
		request.Image = parent.Image
		a.PrintNote("Using the image of %s, without packages you installed since. To include them, run `berth image save %s NAME` and add --image NAME",
			parent.Name, parent.Name)
	}

	// Inherit secrets and shares, except for secrets whose variable the job already sets. Also record them in r.typed,
	// as if they came from the command line, so that the user must approve any code that berth.yaml chooses to run with
	// them.
	if len(request.Secrets) == 0 {
		request.Secrets = slices.DeleteFunc(parent.Secrets, func(s model.SecretRef) bool {
			return slices.ContainsFunc(request.Env, func(v process.EnvVar) bool { return v.Name == s.EnvName() })
		})
		r.typed.Secrets = request.Secrets
	}
	if len(request.Shares) == 0 {
		request.Shares = parent.Shares
		r.typed.Shares = parent.Shares
	}

	// Upload the current directory by default, unless it's the root of the file system.
	dir, err := a.Env.Abs(".")
	if r.upload.dir == "" && err == nil && dir != filepath.Dir(dir) {
		r.upload.dir = "."
		r.upload.confinedTo = nil
	}
	return r.addRepository(a.Env)
}

// noteMissingFiles warns when a job that's started from inside an instance won't see the same files as the instance.
func (r *runFlags) noteMissingFiles(a *cli.App, cl *client.Client, command []string) {
	if !cl.IsInside() || r.upload.dir == "" {
		return
	}

	files, _, err := r.upload.selectFiles(a.Env)
	if err != nil {
		return // the upload will report it
	}
	source := files.Sources[0]
	defer source.Root.Close()

	if strings.Contains(shellLine(command), source.Path+"/") {
		a.PrintNote("warning: the job gets a copy of %s at a different path. Use relative paths in the command",
			source.Path)
	}
	if names := files.IgnoredNames(); len(names) > 0 {
		a.PrintNote("Skipping ignored files: %s. To include one, add !NAME to .berthignore", summarizeNames(names))
	}
}

// noteActiveJobs reminds the user that jobs started from a stopped or deleted instance keep running.
func noteActiveJobs(a *cli.App, inst *model.Instance) {
	jobs := inst.ActiveJobs
	if len(jobs) > 0 && inst.Desired != model.DesiredRunning {
		a.PrintNote("%s still has %s. To cancel: berth stop %s",
			inst.Name, words.Count(len(jobs), "active job"), strings.Join(jobs, " "))
	}
}

// apiText returns an instance's level of API access for berth get, or "" if its options aren't available.
func apiText(i *model.Instance) string {
	if i.ChangeableOptions == nil {
		return ""
	}
	return i.API
}
