package state

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"berth/model"
	"berth/model/oci"
	"berth/state/memdb"
)

// A setup job runs the setup commands in berth.yaml, and its container is then saved as a "setup image". The image is
// named after the job's ID, so an instance can be created with that image before it exists. Such an instance has no
// image digest yet (RunSpec.AwaitedSetup), and waits for the job as it would for a dependency.
//
// When the job's run succeeds, the job's reason becomes saving_image. The leader saves the image and proposes
// FinishSetup, which names the image, gives its digest to the waiting instances and deletes the job, all in one log
// entry.
//
// If the job's run doesn't succeed, the waiting instances fail. If only the save fails, they keep waiting, because the
// save can be retried. For "updates" and "partial builds", see image_setup_update.go.

// FinishSetup records the outcome of saving a setup job's image.
type FinishSetup struct {
	Job string `cbor:"1,keyasint"`
	Run string `cbor:"2,keyasint"` // the run that was saved

	// These describe the image, unless Failure is set.
	Digest string            `cbor:"3,keyasint,omitempty"`
	Blobs  []model.ImageBlob `cbor:"4,keyasint,omitempty"`
	Setup  model.SetupImage  `cbor:"5,keyasint,omitzero"`

	// Failure says why the image couldn't be saved.
	Failure string `cbor:"6,keyasint,omitempty"`

	// StartOver is set if the run updated an earlier image, but must be replaced with a clean build.
	StartOver bool `cbor:"7,keyasint,omitempty"`
}

func (c *FinishSetup) apply(t *entryTx) error {
	job := instances.Get(t, "id", c.Job)
	if job == nil || job.Run != c.Run || !isSaving(job, t.latestRun(job)) {
		return model.Errorf(model.CodeConflict, "job %.40s has no image to save", c.Job)
	}
	if c.Failure != "" {
		t.instances.failSave(job, c.Failure)
		return nil
	}
	if c.StartOver {
		return t.instances.startOver(job)
	}

	if hasPartialBuild(job, t.latestRun(job)) {
		t.instances.finishPartialBuild(job)

		// What a failed run reports about itself may be forged. Clear the cache key, so that the image can serve as
		// a starting point for the next try, but never as the result of a setup.
		partial := c.Setup
		partial.Key = ""
		return c.nameImage(t, job, job.PartialImageName(), partial)
	}

	if err := c.nameImage(t, job, job.SetupImageName(), c.Setup); err != nil {
		return err
	}

	for _, dependent := range slices.Collect(instances.Scan(t, "setup", job.ID)) {
		if isSetupFor(job, dependent) && !volumeHidesSetup(dependent, &c.Setup) {
			t.instances.pinSetupImage(dependent, c.Digest)
		}
	}

	t.result.Object = job.ID
	t.instances.delete(instances.Get(t, "id", job.ID), "deleted after its image was saved")
	return nil
}

// volumeHidesSetup reports whether inst has a long-lived volume that's mounted over a directory that the setup changed.
// Such an instance can't use the image, because the volume would hide the changes of later setups.
func volumeHidesSetup(inst *model.Instance, setup *model.SetupImage) bool {
	hasExistingFiles := inst.Volume != "" || inst.FromBackup != ""
	longLived := model.KeepsVolume(inst.Kind, hasExistingFiles)
	return longLived && slices.Contains(setup.Observation.ChangedDirs, inst.Spec.DataDir())
}

// nameImage records the image as if whoever submitted the job had saved it.
func (c *FinishSetup) nameImage(t *entryTx, job *model.Instance, name string, setup model.SetupImage) error {
	if denial := checkArchived(t.workspace(job.Workspace)); denial != nil {
		return denial
	}
	if err := checkOwnerIsPresent(job); err != nil {
		return err
	}
	if c.Digest == "" { // setImageName would take this as a removal
		return model.InvalidField("digest", "is required")
	}

	setup.Notice = fmt.Sprintf("%.*s", maxSetupNotice, setup.Notice)

	scope := oci.Scope{Workspace: job.Workspace, Owner: job.Owner}
	image := NamedImage{Reference: name, Digest: c.Digest, Setup: &setup, Blobs: c.Blobs}
	return t.setImageNameFor(Caller{Principal: job.Owner, Instance: job.Parent}, scope, image)
}

// hasFinishedSetup reports whether inst is a setup job whose commands have succeeded. run is its latest run, or nil.
func hasFinishedSetup(inst *model.Instance, run *model.Run) bool {
	return inst.IsSetup() && inst.Desired != model.DesiredDeleted && run != nil && run.Phase == model.PhaseSucceeded
}

// isSaving reports whether the leader must save the image of inst. run is its latest run, or nil.
func isSaving(inst *model.Instance, run *model.Run) bool {
	return (hasFinishedSetup(inst, run) && inst.SaveFailure == "") || hasPartialBuild(inst, run)
}

// SetupsToSave returns the setup jobs whose images the leader must save.
func (v View) SetupsToSave() iter.Seq[*model.Instance] {
	return memdb.Filter(instances.Scan(v, "saving"), func(job *model.Instance) bool {
		return isSaving(job, v.Run(job.Run))
	})
}

// These limit the texts that a save leaves in the state, in characters.
const (
	maxSaveFailure = 500
	maxSetupNotice = 2000
)

// failSave marks a setup job as failed because its image wasn't saved.
func (t instanceRules) failSave(job *model.Instance, why string) {
	if hasPartialBuild(job, t.latestRun(job)) { // the run's own failure matters more
		t.finishPartialBuild(job)
		return
	}

	failed := *job
	failed.SaveFailure = fmt.Sprintf("%.*s", maxSaveFailure, why)
	t.put(&failed)
	t.addEventOf("instance.updated", &failed, model.ReasonSaveFailed,
		"image of "+job.Name+" wasn't saved: "+failed.SaveFailure)
}

// resumeSetup handles a request to start a setup job whose latest run has ended. It only retries the save. Running the
// commands again could give the same image name different contents.
func (t instanceRules) resumeSetup(job *model.Instance) error {
	if !hasFinishedSetup(job, t.latestRun(job)) {
		return model.Errorf(model.CodeConflict, "can't start %s: a setup only runs once", job.Name).
			Advise("To run a new one, repeat `berth run` or `berth up` in the project directory")
	}

	retried := *job
	retried.SaveFailure = ""
	t.put(&retried)
	t.result.Object = job.ID
	t.result.Run = job.Run
	return nil
}

// checkSetupUnchanged refuses to change what a setup job's image is built from. The image is cached under a key that
// was computed from the original settings.
func checkSetupUnchanged(old, updated *model.Instance) error {
	sameVariables := slices.Equal(old.Spec.Env, updated.Spec.Env) && slices.Equal(old.Spec.Secrets, updated.Spec.Secrets)
	sameShares := slices.Equal(old.Spec.Shares, updated.Spec.Shares)
	sameGPUs := old.Resources.GPUCount == updated.Resources.GPUCount && old.Resources.GPUType == updated.Resources.GPUType
	if !old.IsSetup() || (sameVariables && sameShares && sameGPUs) {
		return nil
	}
	return model.Errorf(model.CodeConflict, "can't change the variables, secrets, shares or GPUs of setup %s", old.Name).
		Advise("Change them in berth.yaml, and repeat `berth run` or `berth up`")
}

// needsSetup reports whether inst has a use for the image that its setup has yet to build.
func needsSetup(inst *model.Instance) bool {
	ended := inst.Desired == model.DesiredDeleted || hasRunAndEnded(inst)
	return inst.Spec.AwaitedSetup() != "" && !inst.IsPart() && !ended
}

// cancelUnneededSetup stops a setup once the last job that needed it has been canceled. A setup that's already being
// saved is left alone, because the expensive part is over.
//
// It isn't called when an interactive instance stops waiting, because `berth up --recreate` deletes such an instance
// just before it creates another that needs the same setup.
func (t instanceRules) cancelUnneededSetup(id string) {
	job := instances.Get(t, "id", id)
	if job == nil || job.Desired != model.DesiredRunning || !t.isLive(job) {
		return
	}
	if memdb.Count(instances.Scan(t, "setup", id), needsSetup) > 0 {
		return
	}

	t.stop(job, model.ReasonStopRequested, "its last job was canceled by "+cmp.Or(t.env.Principal, "berth"))
	t.addNotice("also canceled " + job.Name + ", because nothing else needs that setup")
}

// isReplaceableSetup reports whether a new setup can take the name of old, although old hasn't finished. A setup's name
// only serves to find a build in progress and share it. Once old is stopping or has run its commands, a user may want a
// new build instead.
func isReplaceableSetup(old, setup *model.Instance) bool {
	sameSubmitter := old.Parent == setup.Parent
	ending := old.Desired == model.DesiredStopped || old.IsSavingImage()
	return old.IsSetup() && setup.IsSetup() && sameSubmitter && ending
}

// discardSetupVolume makes a setup job's next run start on a new volume, and returns the updated job. Otherwise the
// commands could reuse files from the earlier run, and berth wouldn't see which uploaded files those were built from.
// It does nothing for other instances.
func (t volumeRules) discardSetupVolume(job *model.Instance, next *model.Run) *model.Instance {
	adoptsContainer := next.Volume != ""
	if !job.IsSetup() || adoptsContainer {
		return job
	}
	old := volumes.Get(t, "id", job.Volume)
	if old == nil {
		return job
	}

	t.discard(old, "the setup is starting over")
	fresh := *job
	fresh.Volume = ""
	return &fresh
}

// discardFailedSetupVolume deletes the volume of a setup job that has ended, unless its save can be retried, and
// returns the updated job. The volume only holds a copy of the upload and what was installed, and each attempt to fix a
// setup would leave gigabytes. The logs stay. It does nothing for other jobs.
func (t volumeRules) discardFailedSetupVolume(job *model.Instance) *model.Instance {
	if !job.IsSetup() {
		return job
	}
	volume := volumes.Get(t, "id", job.Volume)
	if volume == nil || hasFinishedSetup(job, t.latestRun(job)) {
		return job
	}

	t.discard(volume, "the setup has failed")
	return instances.Get(t, "id", job.ID)
}
