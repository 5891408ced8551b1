package workload

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"
	"strings"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/local"
	"berth/internal/message"
	"berth/model"
	"berth/model/setupcache"
)

// The setup in berth.yaml runs as a job, whose result is saved as an image. The server finds the images of setups with the
// same settings, and this file picks the one with the same files. See guest/setup/DESIGN.md.

// setup is the state of the cache for the local files.
type setup struct {
	request *model.CreateInstanceRequest // for its job, without a name or an upload
	refusal error                        // why no node could run that job
	files   setupcache.Tree
	cached  []setupcache.CachedSetup // newest first
	usable  []string                 // the images in cached that match the files
}

// maxSetupRounds limits how often a command waits for a setup that turns out to be for other files.
const maxSetupRounds = 8

// findSetup looks up the setup for the planned spec of the request.
func (n *createFlags) findSetup(ctx context.Context, env local.Env, cl *client.Client, base *model.RunSpec) (*setup, error) {
	request, err := n.setupRequest(base)
	if err != nil {
		return nil, err
	}
	if request.Resources.StorageMiB == nil {
		request.Resources.StorageMiB = setupStorage(ctx, cl, n.request.Resources.StorageMiB)
	}
	probe := *request
	probe.Name = model.Slugify("setup-" + rand.Text())
	planned, err := planInstance(ctx, cl, probe, true /* findsImage */)
	if err != nil {
		return nil, message.Errorf("%s: setup: %w", n.file.setup.place, err)
	}
	files, _, err := n.upload.selectFiles(env)
	if err != nil {
		return nil, err
	}
	s := &setup{request: request, files: files.Tree(), cached: planned.Plan.CachedSetups, refusal: refuseImpossible(planned)}
	for _, c := range s.cached {
		hidden := n.keepsVolume() && slices.Contains(c.ChangedDirs, base.DataDir())
		if !hidden && c.Inputs.Digest(s.files) == c.Digest {
			s.usable = append(s.usable, c.Image)
		}
	}
	return s, files.Sources[0].Root.Close()
}

// keepsVolume reports whether the request's volume can outlive its image.
func (n *createFlags) keepsVolume() bool {
	return n.request.Kind != model.KindJob || n.request.Volume != ""
}

// useSetup gives the request the image of the setup, which it runs first if necessary. base is the request's planned spec.
func (n *createFlags) useSetup(ctx context.Context, a *cli.App, cl *client.Client, base *model.RunSpec) error {
	if !n.hasSetup() {
		return nil
	}
	var rejected []string
	for round := range maxSetupRounds {
		s, err := n.findSetup(ctx, a.Env, cl, base)
		if err != nil {
			return err
		}
		if n.rebuild && round == 0 {
			rejected = s.usable
		}
		if usable := without(s.usable, rejected); len(usable) > 0 {
			found := s.cached[slices.IndexFunc(s.cached, func(c setupcache.CachedSetup) bool { return c.Image == usable[0] })]
			if n.upload.setup = &found.Observation; round > 0 {
				noteInputs(a, found.Image, found.Inputs)
			}
			n.noteIgnoredVariables(a, s.request)
			n.replaceImage(base.Image, found.Image)
			return nil
		}
		if err := n.runSetup(ctx, a, cl, s, base); err != nil {
			return err
		}
	}
	return message.Errorf("can't create %s: the files that the setup uses keep changing", n.request.Name).
		Advise("Add logs and other generated files to .berthignore")
}

func (n *createFlags) replaceImage(base, image string) {
	n.request.Image = image
	for name, value := range n.request.Template.Variables {
		if value == base { // the template's variable for its image
			delete(n.request.Template.Variables, name)
		}
	}
}

func noteInputs(a *cli.App, image string, in setupcache.Inputs) {
	a.PrintNote("Setup saved as image %s", image)
	if slices.Contains(in.Read, ".") {
		in.Read = []string{"any file"}
	}
	a.PrintNote("It reruns when any of these change: %s", summarizeNames(slices.Concat([]string{"its settings"}, in.Patterns, in.Read)))
	if len(in.Listed) > 0 {
		a.PrintNote("It also reruns when you add a directory or a new kind of file in: %s", summarizeNames(in.Listed))
	}
}

// setupRequest uses only the file's top-level settings, so that all tasks get the same image, whichever runs first.
func (n *createFlags) setupRequest(base *model.RunSpec) (*model.CreateInstanceRequest, error) {
	var own, shared requestFlags
	if err := n.file.apply(n.file.setup, &own); err != nil {
		return nil, err
	}
	if err := n.file.apply(&n.file.shared, &shared); err != nil {
		return nil, err
	}
	r, of := &own.request, &n.request
	r.Description, r.Project, r.StoragePolicy = setupDescription, of.Project, "delete"
	r.Template, r.Kind, r.Image = of.Template, model.KindJob, base.Image // the template decides the data directory
	r.Command = setupcache.Command(strictScript(own.setup.rootScript()), strictScript(strings.Join(n.file.setup.command, "")), own.setup.inputs)
	r.Entrypoint, r.Init = []string{""}, new(false)
	r.Secrets, r.Shares, r.ResultsAccess, r.Env = shared.request.Secrets, shared.request.Shares, of.ResultsAccess, n.setupEnv(&shared)
	r.Resources.GPUCount, r.Resources.NodeSelector = cmp.Or(r.Resources.GPUCount, new(0)), of.Resources.NodeSelector
	if *r.Resources.GPUCount > 0 {
		r.Resources.GPUType = cmp.Or(r.Resources.GPUType, of.Resources.GPUType)
	}
	return r, nil
}

// isSetupOf reports whether an image is the result of a setup on base.
func isSetupOf(image, base string) bool {
	return strings.HasPrefix(image, setupcache.ImageName(model.Slugify(base), ""))
}
