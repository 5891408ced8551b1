package state

import (
	"slices"
	"time"

	"berth/model"
	"berth/model/oci"
)

// An incremental setup job can run on a starting image instead of its base image. Such an update is like any other
// setup, except that it may have to start over. And if an incremental setup fails, the leader saves it anyway, as a
// starting image for the next try.

// useStartingImage turns a new setup job into an update of the named image. If the image is gone, or the name is empty,
// the job stays a clean build. The caller must write job.
func (t instanceRules) useStartingImage(job *model.Instance, image string) {
	if image == "" {
		return
	}

	scope := oci.Scope{Workspace: job.Workspace, Owner: job.Owner}
	name := t.view().ImageName(scope.StoredName(image))
	if name == nil || !CanStartFrom(&job.Setup, name) || t.view().WithdrawnImage(name.Digest) != nil {
		return
	}

	job.Setup.BaseImage = job.Spec.Image
	job.Setup.BaseDigest = job.Spec.ImageDigest
	job.Spec.Image = image
	job.Spec.ImageDigest = name.Digest
}

// CanStartFrom reports whether one of its owner's images is a starting image for a setup.
func CanStartFrom(build *model.SetupBuild, name *model.ImageName) bool {
	return name.Setup != nil && slices.Contains(build.Steps, name.Setup.Step)
}

// startOver discards the finished run of an update, and queues a clean build in its place.
func (t instanceRules) startOver(job *model.Instance) error {
	if !job.Setup.IsUpdate() {
		return model.Errorf(model.CodeConflict, "%s asked to start over, but is already a clean build", job.Name)
	}

	clean := *job
	clean.Spec.Image = job.Setup.BaseImage
	clean.Spec.ImageDigest = job.Setup.BaseDigest
	clean.Setup.BaseImage = ""
	clean.Setup.BaseDigest = ""

	t.restarter.addNextRuns(&clean, t.latestRun(job), failureCounts{}, time.Time{}, "starting over with a clean build")
	return nil
}

// hasPartialBuild reports whether inst is a failed incremental setup that the leader has yet to save. run is its latest
// run, or nil.
func hasPartialBuild(inst *model.Instance, run *model.Run) bool {
	if len(inst.Setup.Steps) == 0 || inst.Setup.FailureHandled || inst.Desired != model.DesiredRunning {
		return false
	}
	if run == nil || run.Phase != model.PhaseFailed || inst.NextRun != "" {
		return false
	}

	// After a timeout or with a full disk, packages may be half installed. Running out of memory is common for
	// compilers, so the leader looks at the report in that case.
	return run.Reason == model.ReasonExited || run.Reason == model.ReasonChildOOM
}

// finishPartialBuild lets a failed setup end, whether or not its image was saved.
func (t instanceRules) finishPartialBuild(job *model.Instance) {
	ended := *job
	ended.Setup.FailureHandled = true
	t.put(&ended)
}
