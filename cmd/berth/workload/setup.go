package workload

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/folder"
	"berth/cmd/berth/local"
	"berth/internal/message"
	"berth/model"
	"berth/model/setupcache"
)

// The setup in berth.yaml installs a project's dependencies. It runs as a job, and the server saves the result as an
// image, which serves as a cache. A dry run of that job lists the images of earlier setups with the same settings, and
// this file picks one that was built from the same files. If there is none, setup_job.go starts the job.
//
// In this file, n.request is the request for the instance that needs the image. base is the spec that a dry run
// planned for that instance, so base.Image is the image that the setup starts from. See guest/setup/DESIGN.md.

// setup is a berth.yaml's setup, along with the state of the cache for the local files.
type setup struct {
	request *model.CreateInstanceRequest // the request for the setup's job, without a name or an upload
	planned *model.Instance              // the result of a dry run of request
	files   setupcache.Tree              // the local files that would be uploaded

	// hasDefaultStorage is set if berth.yaml leaves the setup's storage to berth.
	hasDefaultStorage bool

	// usable is the newest cached image that matches the files, or nil if there is none.
	usable *setupcache.CachedSetup
}

// findSetup plans the setup's job, and looks for a cached image that makes running it unnecessary.
func (n *createFlags) findSetup(
	ctx context.Context, env local.Env, cl *client.Client, base *model.RunSpec,
) (*setup, error) {
	upload, err := n.projectFiles(env)
	if err != nil {
		return nil, err
	}
	request, err := n.setupRequest(base, upload)
	if err != nil {
		return nil, err
	}
	hasDefaultStorage := request.Resources.StorageMiB == nil // planSetup fills it in
	planned, err := planSetup(ctx, cl, request, n.request.Resources.StorageMiB)
	if err != nil {
		return nil, n.setupError(err)
	}

	s := &setup{request: request, planned: planned, files: upload.Tree(), hasDefaultStorage: hasDefaultStorage}
	keepsVolume := model.KeepsVolume(n.request.Kind, n.request.Volume != "")
	for _, cached := range planned.Plan.CachedSetups {
		// Skip an image whose setup wrote to the directory where this instance mounts its volume. If that volume is
		// kept from one image to the next, it would hide those files.
		hiddenByVolume := keepsVolume && slices.Contains(cached.ChangedDirs, base.DataDir())
		if !hiddenByVolume && cached.Inputs.Digest(s.files) == cached.Digest {
			s.usable = &cached
			break
		}
	}
	return s, nil
}

// setupError adds the setup's place in berth.yaml to err.
func (n *createFlags) setupError(err error) error {
	return message.Errorf("%s: setup: %w", n.file.setup.place, err)
}

// projectFiles returns the files that an upload would contain now.
func (n *createFlags) projectFiles(env local.Env) (*folder.Selection, error) {
	files, _, err := n.upload.selectFiles(env)
	if err != nil {
		return nil, err
	}
	return files, files.Sources[0].Root.Close()
}

// uploadWithSetup uploads the files. If berth.yaml has a setup, it also makes n.request use the setup's image.
//
// If that image isn't cached, uploadWithSetup starts the setup's job with the same upload, and doesn't wait for it.
// The server holds the instance back until the image exists.
func (n *createFlags) uploadWithSetup(ctx context.Context, a *cli.App, cl *client.Client, base *model.RunSpec) error {
	if !n.hasSetup() {
		return n.upload.send(ctx, a, cl, &n.request)
	}

	s, err := n.findSetup(ctx, a.Env, cl, base)
	if err != nil {
		return err
	}
	n.noteIgnoredVariables(a, s.request)

	if s.usable != nil && !n.rebuild {
		n.useCachedSetup(base, s.usable)
		return n.upload.send(ctx, a, cl, &n.request)
	}

	n.build, err = n.startSetup(ctx, a, cl, s, &n.upload, &n.request)
	if err != nil {
		return err
	}
	n.replaceImage(base.Image, n.build.image)
	return nil
}

// completeSetup makes n.request use the setup's image, if berth.yaml has a setup. Unlike uploadWithSetup, it waits
// until the image exists, and leaves the instance's upload to the caller. Use it to replace an instance, because the
// old instance must not be deleted if the setup fails.
func (n *createFlags) completeSetup(ctx context.Context, a *cli.App, cl *client.Client, base *model.RunSpec) error {
	if !n.hasSetup() {
		return nil
	}

	s, err := n.findSetup(ctx, a.Env, cl, base)
	if err != nil {
		return err
	}
	n.noteIgnoredVariables(a, s.request)

	if s.usable != nil && !n.rebuild {
		n.useCachedSetup(base, s.usable)
		return nil
	}

	// Upload through a copy of n.upload, whose own state must only describe the instance's upload.
	upload := n.upload
	build, err := n.startSetup(ctx, a, cl, s, &upload, s.request)
	if err != nil {
		return err
	}

	err = build.follow(ctx, a, cl, "can't recreate "+n.request.Name)
	if ctx.Err() != nil {
		return message.Errorf("interrupted before %s was recreated", n.request.Name).
			Advise("The setup continues in the background. Run the same command again to resume")
	}
	if err != nil {
		return err
	}

	// Look the image up again, because the user may have edited the files in the meantime. After --rebuild, only the
	// image that was just built will do.
	s, err = n.findSetup(ctx, a.Env, cl, base)
	if err != nil {
		return err
	}
	missing := s.usable == nil || (n.rebuild && s.usable.Image != build.image)
	if missing {
		return message.Errorf("can't recreate %s: the setup was deleted, or its files have changed", n.request.Name).
			Advise("Run the same command again. Add logs and other generated files to .berthignore")
	}
	n.useCachedSetup(base, s.usable)
	return nil
}

// useCachedSetup gives the request a cached image, and makes the upload check that the files still match it.
func (n *createFlags) useCachedSetup(base *model.RunSpec, cached *setupcache.CachedSetup) {
	n.upload.setup = &cached.Observation
	n.replaceImage(base.Image, cached.Image)
}

// replaceImage changes the request's image from base to image.
func (n *createFlags) replaceImage(base, image string) {
	n.request.Image = image
	for name, value := range n.request.Template.Variables {
		if value == base { // this variable chose the base image
			delete(n.request.Template.Variables, name)
		}
	}
}

// setupRequest returns the request for the setup's job. It uses only the file's top-level settings, so that all tasks
// get the same image, whichever runs first.
func (n *createFlags) setupRequest(
	base *model.RunSpec, upload *folder.Selection,
) (*model.CreateInstanceRequest, error) {
	var own, topLevel requestFlags
	if err := n.file.apply(n.file.setup, &own); err != nil {
		return nil, err
	}
	if err := n.file.apply(&n.file.shared, &topLevel); err != nil {
		return nil, err
	}

	r := &own.request
	r.Kind = model.KindJob
	r.Description = setupDescription
	r.StoragePolicy = "delete"
	r.Image = base.Image

	// There are two scripts: one that runs first, as root, and one that runs as the image's user.
	rootScript := strictScript(own.setup.rootScript())
	commands := strings.Join(n.file.setup.command, "")
	script := strictScript(commands)

	// An incremental setup can start from the image of an earlier setup whose steps (commands) begin the same way.
	// Steps are compared by their checksums.
	if own.setup.incremental {
		r.Incremental = &model.IncrementalSetup{Rebuild: n.rebuild}
		script, r.Incremental.Steps = splitIntoSteps(rootScript, commands)

		// The same command has a different effect once pip's or uv's settings change, so add those to each checksum.
		installer := installerChecksum(upload.Readers(), rootScript+"\n"+commands)
		for i := range r.Incremental.Steps {
			r.Incremental.Steps[i] += installer
		}

		// A setup only starts from the images of jobs that would share its cache.
		r.Cache = n.request.Cache
		r.LocalFolder.Repository = n.request.LocalFolder.Repository
	}

	// berth-helper runs the scripts. It must be PID 1 to observe them, so turn off the entrypoint and init.
	r.Command = setupcache.Command(rootScript, script, own.setup.inputs)
	r.Entrypoint = []string{""}
	r.Init = new(false)

	r.Env = n.setupEnv(&topLevel)
	r.Secrets = topLevel.request.Secrets
	r.Shares = topLevel.request.Shares

	// A setup is a job of its own, and would stay shared after the job that needs it was made private.
	r.ResultsAccess = cli.WhoOwner

	// The rest follows the instance that needs the image.
	r.Template = n.request.Template // decides the data directory
	r.Template.Variables = maps.Clone(r.Template.Variables)
	r.Project = n.request.Project
	r.Resources.NodeSelector = n.request.Resources.NodeSelector
	r.Resources.GPUCount = cmp.Or(r.Resources.GPUCount, new(0))
	if *r.Resources.GPUCount > 0 {
		r.Resources.GPUType = cmp.Or(r.Resources.GPUType, n.request.Resources.GPUType)
	}
	return r, nil
}

// isSetupOf reports whether image is the result of running a setup on the image base.
func isSetupOf(image, base string) bool {
	return strings.HasPrefix(image, setupcache.ImageName(model.Slugify(base), ""))
}
