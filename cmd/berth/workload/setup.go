package workload

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/local"
	"berth/internal/message"
	"berth/model"
	"berth/model/process"
)

// The setup of berth.yaml runs as a job without GPUs, whose files are then saved as an image of the user. The image has
// one name for each folder and base image, so a new setup replaces the last one only when it has succeeded.

// setup is the setup of berth.yaml on one base image.
type setup struct {
	job, image string // names
	// source is a checksum of all that the result depends on. It is saved with the image.
	source  string
	files   []string     // the files in source
	shared  requestFlags // the settings of the file outside of its tasks
	digest  string       // of the image with the name; empty: there is none
	isSaved bool         // that image has the present source
}

// setupJob returns a name such as train-setup-k3tq. Its end is a part of the folder's id: otherwise a cloned project could
// replace the image of a project that has more secrets.
func (n *createFlags) setupJob() string {
	name, suffix := n.folderName(), "-setup-"+n.file.folder.ID[:4]
	return model.Slugify(name[:min(len(name), model.MaxInstanceName-len(suffix))] + suffix)
}

// setupImage begins the name for the result of the setup on an image, such as train-setup-k3tq:pytorch-pytorch.
func (n *createFlags) setupImage(base string) string { return n.setupJob() + ":" + model.Slugify(base) }

// findSetup returns the setup on the image of a spec; nil: there is none, or the image is the result of a setup.
func (n *createFlags) findSetup(ctx context.Context, env local.Env, cl *client.Client, base *model.RunSpec) (*setup, error) {
	if !n.hasSetup() || strings.HasPrefix(base.Image, n.setupJob()+":") {
		return nil, nil
	}
	s := &setup{job: n.setupJob(), image: n.setupImage(base.Image)}
	if err := n.file.apply(&n.file.shared, &s.shared); err != nil {
		return nil, err
	}
	files, _, err := n.upload.selectFiles(env)
	if err != nil {
		return nil, err
	}
	defer files.Sources[0].Root.Close()
	script, checksum := n.file.setup.command[0], ""
	checksum, s.files = files.NamedFiles(script)
	// A package of Python can be installed as a link to its code, whose path differs between templates.
	if code := files.Sources[0]; code.Path != n.file.folder.Path || slices.ContainsFunc(s.files, describesPackage) {
		s.image += "-" + model.Slugify(path.Join(base.DataDir(), code.Name))
	}
	inputs := slices.Concat([]string{s.image, base.ImageDigest, script, checksum, fmt.Sprint(s.shared.request.Shares)}, s.shared.env.variables)
	s.source = fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q", inputs)))
	return s, s.findImage(ctx, cl)
}

func describesPackage(file string) bool {
	return path.Base(file) == "pyproject.toml" || path.Base(file) == "setup.py"
}

// findImage sets digest and isSaved.
func (s *setup) findImage(ctx context.Context, cl *client.Client) error {
	image, err := cl.Images.Get(ctx, s.image)
	if model.CodeOf(err) == model.CodeNotFound {
		return nil
	} else if err != nil {
		return err
	}
	s.digest, s.isSaved = image.Digest, image.Source == s.source
	return nil
}

// useSetup replaces the image of the request by the image of the setup, and runs the setup first if necessary. base is
// the planned spec of the request.
func (n *createFlags) useSetup(ctx context.Context, a *cli.App, cl *client.Client, base *model.RunSpec) error {
	s, err := n.findSetup(ctx, a.Env, cl, base)
	if s == nil || err != nil {
		return err
	}
	if !s.isSaved {
		// Another command may have saved the same setup meanwhile, and have deleted its job.
		if err := n.runSetup(ctx, a, cl, s, base); err != nil && (s.findImage(ctx, cl) != nil || !s.isSaved) {
			return err
		}
	}
	n.request.Image = s.image
	for name, value := range n.request.Template.Variables {
		if value == base.Image { // the variable for the image of the template
			delete(n.request.Template.Variables, name)
		}
	}
	return nil
}

// runSetup shows the output of the setup, and saves its image. The job of a failed setup stays, with its log.
func (n *createFlags) runSetup(ctx context.Context, a *cli.App, cl *client.Client, s *setup, base *model.RunSpec) error {
	a.PrintNote("Running the setup in %s with image %s", berthFileName, base.Image)
	a.PrintNote("It reruns when any of these change: %s", summarizeNames(append([]string{"the image", "the setup commands"}, s.files...)))
	job, err := n.startSetup(ctx, a, cl, s, base)
	if err != nil {
		return fmt.Errorf("start setup: %w", err)
	}
	if err := waitForJob(ctx, a.WithOutputAsNotes(), cl, job, jobWaitFlags{logs: true}); ctx.Err() != nil {
		return message.Errorf("interrupted before %s was created", n.request.Name).
			Advise("Setup continues in the background. Run the same command again to resume")
	} else if err != nil {
		return s.failure(n.request.Name, err)
	}
	if _, err := cl.SaveImage(ctx, job.ID, model.SaveImageRequest{Reference: s.image, Source: s.source}); err != nil {
		return fmt.Errorf("save setup image: %w", err)
	}
	a.PrintNote("Setup saved as image %s", s.image)
	_, err = cl.DeleteInstance(ctx, job.ID)
	return err
}

func (s *setup) failure(instance string, cause error) error {
	if exit, ok := errors.AsType[*cli.ProcessExitError](cause); ok {
		cause = fmt.Errorf("exit code %d", exit.Code)
	}
	err := message.Errorf("can't create %s: setup failed (%s)", instance, cli.ErrorText(cause)).
		Advise("If it needs more resources, set %s under setup in %s", strings.Join(setupSettings, ", "), berthFileName)
	if s.digest != "" {
		err = err.Advise("To use the last successful setup, add --image %s", s.image)
	}
	return err.Advise("To see the logs: `berth logs %s`", s.job)
}

// setupDescription begins the description of the job of a setup. The source follows.
const setupDescription = berthFileName + " setup "

// startSetup returns the job of the setup. It continues with the job of an interrupted command, and deletes a job that
// has failed or is out of date.
func (n *createFlags) startSetup(ctx context.Context, a *cli.App, cl *client.Client, s *setup, base *model.RunSpec) (*model.Instance, error) {
	old, err := findOwn(ctx, cl, s.job)
	if err != nil {
		return nil, err
	}
	if old != nil && old.Description == setupDescription+s.source && (!old.IsEndedJob() || old.JobStatus() == model.JobSucceeded) {
		return old, nil
	}
	if old != nil && strings.HasPrefix(old.Description, setupDescription) {
		if _, err := cl.DeleteInstance(ctx, old.ID); err != nil {
			return nil, err
		}
	}
	r, err := n.setupRequest(s, base)
	if err != nil {
		return nil, err
	}
	if r.Resources.StorageMiB == nil {
		r.Resources.StorageMiB = setupStorage(ctx, cl, n.request.Resources.StorageMiB)
	}
	upload := n.upload // the record of the upload belongs to the instance
	if err := upload.send(ctx, a, cl, r); err != nil {
		return nil, err
	}
	return n.canceler.create(ctx, cl, r)
}

// setupStorage returns the instance's storage (nil: the default), or less if no node has that much for a run without GPUs.
func setupStorage(ctx context.Context, cl *client.Client, mib *int64) *int64 {
	if mib == nil {
		return nil
	}
	nodes, err := cl.Nodes.List(ctx, client.ListOptions{})
	if err != nil { // the server still checks the request
		return mib
	}
	most := int64(model.DefaultStorageMiB)
	for _, node := range nodes.Items {
		most = max(most, node.FreeWithoutGPUs.StorageMiB)
	}
	return new(min(*mib, most))
}

func (n *createFlags) setupRequest(s *setup, base *model.RunSpec) (*model.CreateInstanceRequest, error) {
	var own requestFlags
	if err := n.file.apply(n.file.setup, &own); err != nil {
		return nil, err
	}
	r, of := &own.request, &n.request
	r.Name, r.Description, r.Project, r.StoragePolicy = s.job, setupDescription+s.source, of.Project, "delete"
	r.Template, r.Kind, r.Image = of.Template, model.KindJob, base.Image // the template decides the data directory
	r.Entrypoint, r.Command = []string{""}, process.ShellCommand("-c", n.file.setup.command[0])
	r.Secrets, r.Shares, r.ResultsAccess, r.Env = s.shared.request.Secrets, s.shared.request.Shares, of.ResultsAccess, n.setupEnv(s)
	r.Resources.GPUCount, r.Resources.NodeSelector = new(0), of.Resources.NodeSelector
	return r, nil
}

// setupEnv returns the variables of the file outside of its tasks. So all tasks get the same result, whichever runs first.
func (n *createFlags) setupEnv(s *setup) []process.EnvVar {
	spec := model.Spec{Env: []process.EnvVar{noPipCache}}
	add := func(v process.EnvVar) { model.Overlay(&spec, &model.Spec{Env: []process.EnvVar{v}}) }
	for _, v := range n.request.Env { // these values come from this machine
		if slices.Contains(s.shared.env.variables, v.Name) || len(s.shared.env.files) > 0 && slices.Contains(n.fromFile.env.ofFiles, v.Name) {
			add(v)
		}
	}
	for _, text := range s.shared.env.variables {
		if name, value, hasValue := strings.Cut(text, "="); hasValue {
			add(process.EnvVar{Name: name, Value: value})
		}
	}
	return spec.Env
}

// noPipCache keeps a second copy of all packages out of the image.
var noPipCache = process.EnvVar{Name: "PIP_NO_CACHE_DIR", Value: "1"}
