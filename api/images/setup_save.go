package images

import (
	"context"
	"strings"

	"berth/api"
	"berth/model"
	"berth/model/oci"
	"berth/model/setupcache"
	"berth/state"
)

// A setup is a job that runs the setup commands in berth.yaml. This file saves its container as an image, for later
// jobs to reuse. Some terms:
//   - A step is one of the setup's commands.
//   - A starting image is an earlier setup's image that a setup runs on instead of its base image. Such a setup is
//     called an update.
//   - A partial image is saved from a setup that failed. It can only serve as a starting image.
//   - The report is a file that the setup leaves in its container, which describes what it did.

// SaveSetup saves the container of a setup job as an image, and has the state release the instances that wait for it.
// It evicts older setup images to make space. v's caller must be the job's submitter.
//
// It's safe to call again after an interruption, because a node that already has the image just returns it.
func SaveSetup(ctx context.Context, v *api.View, c Container) error {
	// Check this first, so that no image is evicted or saved for a workspace that can't use the result.
	job := c.Instance
	if err := checkNotArchived(v.Workspace(job.Workspace)); err != nil {
		return err
	}

	report, err := readReport(ctx, c)
	if err != nil {
		return err
	}
	if report.StartOver {
		// The update didn't work on its starting image, so the job runs again on its base image.
		return ProposeAsLeader(ctx, v, &state.FinishSetup{Job: job.ID, Run: job.Run, StartOver: true})
	}
	if err := checkWorthSaving(v, job, report); err != nil {
		return err
	}

	release, err := admitImport(ctx, v, c.Node, job.Workspace)
	if err != nil {
		return err
	}
	defer release()

	expectedBytes := estimateImageBytes(v, job)
	image, notices, err := saveWithEviction(ctx, v, c, report.Env, expectedBytes)
	if err != nil {
		return err
	}
	blobs, err := listBlobs(ctx, c.Agent, image.Digest)
	if err != nil {
		return err
	}

	// The instances that wait for the image can only be placed once the state knows which node has it.
	if err := awaitImages(ctx, v, c.Node.ID, []model.NodeImage{image}); err != nil {
		return err
	}

	return ProposeAsLeader(ctx, v, &state.FinishSetup{
		Job:    job.ID,
		Run:    job.Run,
		Digest: image.Digest,
		Blobs:  blobs,
		Setup:  describeSetup(&job.Setup, report, notices),
	})
}

// checkWorthSaving returns an error if a setup's image couldn't be trusted.
func checkWorthSaving(v *api.View, job *model.Instance, report *setupcache.Report) error {
	// HasLeftovers means that the failed step had already installed some files. If that step was killed for lack of
	// memory, it had no chance to clean up, and a package may be half installed.
	run := v.Run(job.Run)
	ranOutOfMemory := run != nil && run.Reason == model.ReasonChildOOM
	if ranOutOfMemory && report.StartingImage.HasLeftovers {
		return model.Errorf(model.CodeConflict, "%s ran out of memory while installing files", job.Name)
	}

	// An update's image contains the base image too, so check that no admin has withdrawn (banned) that. saveOnNode
	// only checks the image that the job ran on, which here is the starting image.
	if job.Setup.IsUpdate() {
		return v.CheckNotWithdrawn(job.Setup.BaseImage, job.Setup.BaseDigest)
	}
	return nil
}

// describeSetup returns the record that later setups use to decide whether they can reuse a setup's image.
func describeSetup(build *model.SetupBuild, report *setupcache.Report, notices []string) model.SetupImage {
	image := model.SetupImage{
		Key:         build.Key,          // a checksum of the setup's settings and commands
		Observation: report.Observation, // the files that the setup depended on
		Notice:      strings.Join(notices, "; "),
	}

	// An update inherits files from its starting image, so its result isn't what a clean run would build. Its key
	// therefore only matches setups that could have started from the same image.
	if build.IsUpdate() {
		image.Key = build.ScopedKey()
	}

	// A later setup can start from this image if it begins with the same steps. Each checksum in build.Steps covers
	// all steps up to its own, so the one for the last of those steps stands for them all.
	stepCount := report.StartingImage.SharedSteps()
	if stepCount > 0 && stepCount <= len(build.Steps) {
		image.Step = build.Steps[stepCount-1]
	}
	return image
}

// NameBeingSaved returns the stored name of the image that the leader saves for a setup job.
func NameBeingSaved(v *api.View, job *model.Instance) string {
	owner := oci.Scope{Workspace: job.Workspace, Owner: job.Owner}
	if HasFailedRun(v, job) {
		return owner.StoredName(job.PartialImageName())
	}
	return owner.StoredName(job.SetupImageName())
}

// HasFailedRun reports whether a setup job's commands have failed, so that its image can only be a starting image.
func HasFailedRun(v *api.View, job *model.Instance) bool {
	run := v.Run(job.Run)
	return run != nil && run.Phase == model.PhaseFailed
}

// ProposeAsLeader proposes a command on behalf of the cluster rather than v's caller.
func ProposeAsLeader(ctx context.Context, v *api.View, cmd state.Command) error {
	_, err := v.Service.Cluster.Propose(ctx, cmd, state.Caller{Role: model.RoleSystem, RequestID: api.NewID()})
	return err
}
