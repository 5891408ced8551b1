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

// The setup in berth.yaml runs as a job, whose result the server saves as an image. The server finds the images of
// setups with the same settings, and this file picks the one with the same files. If there is none, setup_job.go starts
// the job. See guest/setup/DESIGN.md.

// setup is a berth.yaml's setup, along with the state of the cache for the local files.
type setup struct {
	request *model.CreateInstanceRequest // for its job, without a name or an upload
	planned *model.Instance              // the result of a dry run of request
	files   setupcache.Tree

	// usable is the newest cached image that matches the files, or nil if there is none.
	usable *setupcache.CachedSetup
}

// findSetup looks up the setup in the cache. base is the planned spec of the request.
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
	planned, err := planSetup(ctx, cl, request, n.request.Resources.StorageMiB)
	if err != nil {
		return nil, n.setupError(err)
	}

	s := &setup{request: request, planned: planned, files: upload.Tree()}
	keepsVolume := model.KeepsVolume(n.request.Kind, n.request.Volume != "")
	for _, cached := range planned.Plan.CachedSetups {
		// A volume that outlives the image would hide what later setups write to its directory.
		hidden := keepsVolume && slices.Contains(cached.ChangedDirs, base.DataDir())
		if !hidden && cached.Inputs.Digest(s.files) == cached.Digest {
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

// uploadWithSetup uploads the files and gives the request the image of berth.yaml's setup, if it has one. base is the
// request's planned spec.
//
// If the image isn't cached, uploadWithSetup starts its job with the same upload, and doesn't wait for it. The server
// holds the instance back until the image exists.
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

// completeSetup gives the request the image of berth.yaml's setup, if it has one. Unlike uploadWithSetup, it waits
// until the image exists, and leaves the upload to the caller. It's for replacing an instance, which a failed setup
// must leave untouched.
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

	upload := n.upload // a copy, because the record of the upload belongs to the instance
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

	// The user may have edited the files in the meantime.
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
		if value == base { // the template's variable for its image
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

	// berth-helper runs the scripts, and must be PID 1 to observe them.
	rootScript := strictScript(own.setup.rootScript())
	commands := strings.Join(n.file.setup.command, "")
	script := strictScript(commands)
	if own.setup.incremental {
		r.Incremental = &model.IncrementalSetup{Rebuild: n.rebuild}
		script, r.Incremental.Steps = splitIntoSteps(rootScript, commands)

		// A step does something else once the installer's settings have changed.
		installer := installerChecksum(upload.Readers(), rootScript+"\n"+commands)
		for i := range r.Incremental.Steps {
			r.Incremental.Steps[i] += installer
		}

		// Starting images are shared among the same jobs as caches are.
		r.Cache = n.request.Cache
		r.LocalFolder.Repository = n.request.LocalFolder.Repository
	}
	r.Command = setupcache.Command(rootScript, script, own.setup.inputs)
	r.Entrypoint = []string{""}
	r.Init = new(false)

	r.Env = n.setupEnv(&topLevel)
	r.Secrets = topLevel.request.Secrets
	r.Shares = topLevel.request.Shares

	// The rest follows the instance that needs the image.
	r.Template = n.request.Template // decides the data directory
	r.Template.Variables = maps.Clone(r.Template.Variables)
	r.Project = n.request.Project
	r.ResultsAccess = n.request.ResultsAccess
	r.Resources.NodeSelector = n.request.Resources.NodeSelector
	r.Resources.GPUCount = cmp.Or(r.Resources.GPUCount, new(0))
	if *r.Resources.GPUCount > 0 {
		r.Resources.GPUType = cmp.Or(r.Resources.GPUType, n.request.Resources.GPUType)
	}
	return r, nil
}

// isSetupOf reports whether an image is the result of a setup on base.
func isSetupOf(image, base string) bool {
	return strings.HasPrefix(image, setupcache.ImageName(model.Slugify(base), ""))
}
