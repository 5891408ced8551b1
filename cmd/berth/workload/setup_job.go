package workload

import (
	"context"
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/message"
	"berth/model"
	"berth/model/setupcache"
)

// A setup job runs the install commands in berth.yaml, and the server saves its result as an image. Several berth
// commands may need the same image at once. The first one starts the job, and the others join it, which means that
// they wait for that job instead of starting their own. They find it by its name (see jobName).

// setupDescription is the description of every setup job. It tells them from users' jobs that have the same name.
const setupDescription = berthFileName + " setup"

// setupBuild is a setup job that this command has started or joined. The server finishes it without the client's help.
type setupBuild struct {
	job     *model.Instance
	image   string                      // the name that the job's image will have
	request model.CreateInstanceRequest // the job's request; a dry run of it lists the cached images

	// rerun is set if the setup has run before with the same settings, and runs again because files have changed.
	rerun bool
}

// jobName returns the name of the job that runs the setup on the files with the given checksum. Jobs with the same
// name have the same settings and files, so it's always valid to join one.
func (s *setup) jobName(filesChecksum string) string {
	job := s.planned
	parts := []string{
		job.Plan.SetupKey, // a checksum of the setup's settings
		job.Plan.Spec.DataDir(),
		filesChecksum,
		job.Plan.Spec.Image,        // SetupKey only has the base image's digest, but the new image gets its name
		job.Parent,                 // only the same submitter can wait for a setup
		job.Project,                // pays for the job
		job.Resources.NodeSelector, // a job that's queued for a full node must not hold up other nodes
	}
	text := fmt.Appendf(nil, "%q", parts)
	return fmt.Sprintf("setup-%.8x", sha256.Sum256(text))
}

// checksumOf returns a checksum of all files. Unlike an upload's ID, it's the same for every checkout.
func checksumOf(files setupcache.Tree) string { return setupcache.Everything().Digest(files) }

// startSetup uploads the files, and starts or joins the setup job for them. It records the upload in receiver, which
// is the request for either the instance or the setup's job.
func (n *createFlags) startSetup(
	ctx context.Context, a *cli.App, cl *client.Client,
	s *setup, upload *uploadFlags, receiver *model.CreateInstanceRequest,
) (*setupBuild, error) {
	if err := refuseImpossible(s.planned); err != nil {
		return nil, n.setupError(err)
	}

	checksum := checksumOf(s.files)
	if err := upload.send(ctx, a, cl, receiver); err != nil {
		return nil, err
	}

	// If a file changed during the upload, the checksum may not describe what was sent. Use the upload's ID instead.
	filesNow, err := n.projectFiles(a.Env)
	if err != nil {
		return nil, err
	}
	if checksumOf(filesNow.Tree()) != checksum {
		checksum = receiver.Upload.ID
	}

	r := *s.request
	r.Name = s.jobName(checksum)
	if r.Incremental != nil && r.Incremental.Rebuild {
		r.Name += "-clean" // --rebuild must not join a job that only updates an earlier image
	}
	r.Upload = receiver.Upload
	r.WorkDir = receiver.WorkDir
	r.Provenance = nil // hide the Git commit from the setup, because other commits will reuse its image

	job, err := n.createOrJoinSetup(ctx, a, cl, &r, s)
	if err != nil {
		return nil, fmt.Errorf("start setup: %w", err)
	}

	image := setupcache.ImageName(model.Slugify(s.planned.Plan.Spec.Image), job.ID)
	rerun := len(s.planned.Plan.CachedSetups) > 0 && !n.rebuild
	return &setupBuild{job: job, image: image, request: r, rerun: rerun}, nil
}

// createOrJoinSetup returns the setup job with r's name, which it creates unless one is in progress.
func (n *createFlags) createOrJoinSetup(
	ctx context.Context, a *cli.App, cl *client.Client, r *model.CreateInstanceRequest, s *setup,
) (*model.Instance, error) {
	job, err := n.joinSetup(ctx, a, cl, r.Name)
	if job != nil || err != nil {
		return job, err
	}

	// Check the disk space only for a new job. If one is in progress, it may be using the space that seems to be
	// missing.
	if err := checkSetupSpace(a, s.planned.Plan); err != nil {
		return nil, err
	}

	job, createErr := cl.Instances.Create(ctx, r)
	if createErr == nil {
		startsFrom := "with image " + r.Image
		if job.Setup.IsUpdate() {
			startsFrom = "to update your last environment"
		}
		a.PrintNote("Running the setup in %s %s, as job %s", berthFileName, startsFrom, job.Name)
		s.noteStorage(a)
		return job, nil
	}
	if model.CodeOf(createErr) != model.CodeExists {
		return nil, createErr
	}

	// Another command has just created it.
	job, err = n.joinSetup(ctx, a, cl, r.Name)
	if job != nil || err != nil {
		return job, err
	}
	return nil, createErr
}

// joinSetup returns the setup job with the given name if it can still produce an image, or else nil. A failed job stays
// for the sake of its logs, and is renamed when a new one takes its name.
func (n *createFlags) joinSetup(
	ctx context.Context, a *cli.App, cl *client.Client, name string,
) (*model.Instance, error) {
	job, err := findOwn(ctx, cl, name)
	if job == nil || err != nil {
		return nil, err
	}

	switch {
	case job.Description != setupDescription:
		return nil, model.Errorf(model.CodeExists, "the name %s is taken", name).
			Advise("To free it: `berth set %s --name NAME`", name)
	case !canJoinSetup(job, n.rebuild):
		return nil, nil
	}

	a.PrintNote("Using the setup that's already in progress. To cancel it: berth stop %s", name)
	return job, nil
}

// canJoinSetup reports whether a setup job will produce the image that the command asks for. If not, the server lets
// a new job take its name.
func canJoinSetup(job *model.Instance, rebuild bool) bool {
	if job.IsEndedJob() || job.Desired != model.DesiredRunning {
		return false
	}

	// --rebuild doesn't join a job that's only saving its image, so that users can get past a save that's stuck.
	commandsHaveRun := job.Reason == model.ReasonSavingImage
	return !rebuild || !commandsHaveRun
}

// awaitSetup follows the setup that a new instance is waiting for, if this command started or joined one.
func (n *createFlags) awaitSetup(ctx context.Context, a *cli.App, cl *client.Client, inst *model.Instance) error {
	if n.build == nil {
		return nil
	}

	err := n.build.follow(ctx, a, cl, "can't start "+inst.Name)
	if ctx.Err() != nil {
		return message.Errorf("interrupted").
			Advise("The setup continues in the background, and then %s starts", inst.Name).
			Advise("To check on it: `berth get %s`", inst.Name)
	}
	return err
}

// follow shows the job's logs and the progress of the save, until the image exists or the setup has failed. whatFailed
// begins the error message for a failed setup, as in "can't start nb".
func (b *setupBuild) follow(ctx context.Context, a *cli.App, cl *client.Client, whatFailed string) error {
	started := time.Now()

	// The server deletes the job when it succeeds, so even then the wait ends with an error.
	waitErr := waitForJob(ctx, a.WithOutputAsNotes(), cl, b.job, jobWaitFlags{logs: true})
	if ctx.Err() != nil || model.CodeOf(waitErr) == model.CodeUnavailable {
		return waitErr
	}

	ended, err := cl.Instances.Get(ctx, b.job.ID)
	if err != nil && model.CodeOf(err) != model.CodeNotFound {
		return err
	}
	jobRemains := err == nil && ended.Desired != model.DesiredDeleted
	if jobRemains {
		return explainSetupFailure(ctx, cl, ended, whatFailed, waitErr)
	}

	// The job is gone, which normally means that it succeeded. Find its image in the cache, to tell the user about it.
	// If someone deleted the job instead, there's no image, and the waiting instance's status explains why.
	r := b.request
	r.Upload = nil // the server may have deleted it along with the job
	planned, err := planUnnamed(ctx, cl, r)
	if err != nil {
		return err
	}
	for _, cached := range planned.Plan.CachedSetups {
		if cached.Image == b.image {
			noteSavedSetup(a, cached)
		}
	}
	if b.shouldBeIncremental(time.Since(started)) {
		a.PrintNote(`If the commands are safe to rerun on their own result, add "incremental: true" to the setup in %s `+
			"to make reruns faster", berthFileName)
	}
	return nil
}

// slowRerun is how long a rerun must take for berth to suggest an incremental setup.
const slowRerun = time.Minute

// unsafeToRerun matches the commands for which `berth init` leaves out incremental on purpose.
var unsafeToRerun = regexp.MustCompile(`\benv create\b|\bpoetry install\b`)

// shouldBeIncremental reports whether a setup that took this long would gain from being incremental.
func (b *setupBuild) shouldBeIncremental(took time.Duration) bool {
	unsafe := unsafeToRerun.MatchString(strings.Join(b.request.Command, "\n"))
	return b.rerun && b.request.Incremental == nil && !unsafe && took > slowRerun
}

// noteSavedSetup tells the user about a new setup image, and what will make the setup run again.
func noteSavedSetup(a *cli.App, saved setupcache.CachedSetup) {
	a.PrintNote("Setup saved as image %s", saved.Image)
	if saved.Notice != "" {
		a.PrintNote("Note: %s", saved.Notice)
	}

	in := saved.Inputs
	if dependsOnAllFiles := slices.Contains(in.Read, "."); dependsOnAllFiles {
		in.Read = []string{"any file"}
	}
	triggers := slices.Concat([]string{"its settings"}, in.Patterns, in.Read)
	a.PrintNote("It reruns when any of these change: %s", summarizeNames(triggers))
	if len(in.Listed) > 0 {
		a.PrintNote("It may also rerun when you add a directory or a new kind of source file in: %s", summarizeNames(in.Listed))
	}
}

// isBuilding reports whether an instance is waiting for the job that runs the setup on the current files.
func isBuilding(ctx context.Context, cl *client.Client, inst *model.Instance, s *setup) bool {
	if inst.SetupJob == "" {
		return false
	}
	job, err := cl.Instances.Get(ctx, inst.SetupJob)
	return err == nil && strings.HasPrefix(job.Name, s.jobName(checksumOf(s.files)))
}

// hasFailedSetup reports whether an instance never got its image, because its setup failed or was deleted. inst may be
// nil. An instance's SetupJob is only set for as long as it lacks the image.
func hasFailedSetup(ctx context.Context, cl *client.Client, inst *model.Instance) bool {
	if inst == nil || inst.SetupJob == "" {
		return false
	}

	job, err := cl.Instances.Get(ctx, inst.SetupJob)
	gone := model.CodeOf(err) == model.CodeNotFound || (err == nil && job.Desired == model.DesiredDeleted)
	if !gone {
		return err == nil && job.IsEndedJob()
	}

	// A setup is also deleted when it succeeds, which may have happened since inst was read.
	current, err := cl.Instances.Get(ctx, inst.ID)
	return err == nil && current.SetupJob != ""
}
