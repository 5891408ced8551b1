package state

import (
	"slices"
	"time"

	"berth/model"
	"berth/model/oci"
)

// A setup job runs the setup commands in berth.yaml, and its container is saved as an image (see image_setup_job.go).
// Normally it's a "clean build", which runs on the project's base image.
//
// An incremental setup can instead be an "update", which runs on a "starting image": the image of an earlier setup that
// began with the same commands. If the update turns out not to work, it starts over as a clean build.
//
// When an incremental setup fails, the leader saves its container anyway. That "partial build" is a starting image for
// the next try.

// useStartingImage turns a new setup job into an update of the named image. If the name is empty, or the image is gone
// or unsuitable, the job stays a clean build. The caller must write job.
func (t instanceRules) useStartingImage(job *model.Instance, name string) {
	if name == "" {
		return
	}

	scope := oci.Scope{Workspace: job.Workspace, Owner: job.Owner}
	image := t.view().ImageName(scope.StoredName(name))
	if image == nil || !CanStartFrom(&job.Setup, image) || t.view().WithdrawnImage(image.Digest) != nil {
		return
	}

	// Remember the base image, in case the job has to start over.
	job.Setup.BaseImage = job.Spec.Image
	job.Setup.BaseDigest = job.Spec.ImageDigest
	job.Spec.Image = name
	job.Spec.ImageDigest = image.Digest
}

// CanStartFrom reports whether a setup can use image as its starting image. It doesn't check who owns the image.
func CanStartFrom(build *model.SetupBuild, image *model.ImageName) bool {
	// Each of build.Steps is a checksum of the setup's settings and its commands up to that point. A starting image
	// records one such checksum, so a match means that both setups begin the same way.
	return image.Setup != nil && slices.Contains(build.Steps, image.Setup.Step)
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
	incremental := len(inst.Setup.Steps) > 0
	if !incremental || inst.Setup.FailureHandled || inst.Desired != model.DesiredRunning {
		return false
	}
	restarting := inst.NextRun != ""
	if run == nil || run.Phase != model.PhaseFailed || restarting {
		return false
	}

	// Only two kinds of failure are worth saving. One is a command that exited by itself. The other is a process that
	// ran out of memory, as compilers often do, and for which the leader checks that no installation was cut short.
	// Any other failure, such as a timeout or a full disk, may have left packages half installed.
	return run.Reason == model.ReasonExited || run.Reason == model.ReasonChildOOM
}

// finishPartialBuild lets a failed setup end, whether or not its image was saved.
func (t instanceRules) finishPartialBuild(job *model.Instance) {
	ended := *job
	ended.Setup.FailureHandled = true
	t.put(&ended)
}
