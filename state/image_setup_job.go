package state

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"berth/internal/message"
	"berth/model"
	"berth/model/oci"
	"berth/state/memdb"
)

// A setup job builds a setup image, which is named after the job's ID. So an instance can be created with that name
// before the image exists. Until then it has no digest (RunSpec.AwaitedSetup), and it waits like any other dependent.
//
// When the job's run succeeds, its reason becomes saving_image. The leader saves the image and proposes FinishSetup,
// which names the image, pins the waiting instances to it and deletes the job, all in one log entry.
//
// If the job ends in any other way, the waiting instances fail. They only outlast a failed save, which can be retried.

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

	// StartOver is set if the run was an update that must be discarded.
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

		// The report of a failed run may be forged, so its image must never count as a result.
		partial := c.Setup
		partial.Key = ""
		return c.nameImage(t, job, job.PartialImageName(), partial)
	}

	if err := c.nameImage(t, job, job.SetupImageName(), c.Setup); err != nil {
		return err
	}

	for _, dependent := range slices.Collect(instances.Scan(t, "setup", job.ID)) {
		attached := dependent.Volume != "" || dependent.FromBackup != ""
		hidden := model.KeepsVolume(dependent.Kind, attached) &&
			slices.Contains(c.Setup.Observation.ChangedDirs, dependent.Spec.DataDir())
		if isSetupFor(job, dependent) && !hidden {
			t.instances.pinSetupImage(dependent, c.Digest)
		}
	}

	t.result.Object = job.ID
	t.instances.delete(instances.Get(t, "id", job.ID), "deleted after its image was saved")
	return nil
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

// resumeSetup starts a setup job whose latest run has ended. Only the save can be retried, because the
// name of an image must never change its meaning.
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

// cancelUnneededSetup stops a setup once the last job that needed it has been canceled. A save goes on, because the
// expensive part is over.
//
// Only a job's end leads here. `berth up --recreate` deletes a waiting instance just before it creates the next one.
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

// isReplaceableSetup reports whether a new setup can take the name of old, although old hasn't finished. The name is
// only there for others to join, which they may not want once old is stopping or has run its commands.
func isReplaceableSetup(old, setup *model.Instance) bool {
	sameSubmitter := old.Parent == setup.Parent
	ending := old.Desired == model.DesiredStopped || old.IsSavingImage()
	return old.IsSetup() && setup.IsSetup() && sameSubmitter && ending
}

// isSetupFor reports whether job, which may be nil, is a setup whose image dependent can trust. A setup's report can
// lie about its inputs, so both must come from the same submitter: the same user, or the same instance of that user.
func isSetupFor(job, dependent *model.Instance) bool {
	if job == nil || !job.IsSetup() || job.Desired == model.DesiredDeleted {
		return false
	}
	sameOwner := job.Workspace == dependent.Workspace && job.Owner == dependent.Owner
	sameSubmitter := sameOwner && job.Parent == dependent.Parent
	return sameSubmitter && job.SetupImageName() == dependent.Spec.Image
}

// bindSetup checks a new instance whose setup image has no digest. The image may have been saved since the server
// looked for it. In that case, bindSetup pins inst, which the caller must write.
func (t instanceRules) bindSetup(inst *model.Instance) error {
	id := inst.Spec.AwaitedSetup()
	if id == "" || isSetupFor(instances.Get(t, "id", id), inst) {
		return nil
	}

	scope := oci.Scope{Workspace: inst.Workspace, Owner: inst.Owner}
	name := t.view().ImageName(scope.StoredName(inst.Spec.Image))
	if name == nil || name.Setup == nil || !t.view().TrustsSetupImage(t.env.Caller, name) {
		return model.ExpiredSetupError()
	}
	inst.Spec.ImageDigest = name.Digest
	return nil
}

// TrustsSetupImage reports whether a caller can rely on one of its owner's setup images: it submitted the setup itself,
// or it's an instance that's running the image.
func (v View) TrustsSetupImage(by Caller, name *model.ImageName) bool {
	if name.SavedBy == by.Instance {
		return true
	}
	run := v.Run(by.Run)
	return run != nil && run.Spec.ImageDigest == name.Digest
}

// pinSetupImage gives the digest to a dependent, its parts and their pending runs. The tasks that an array creates
// later copy it from the array. dependencyRules.updateAll releases the runs after the command.
func (t instanceRules) pinSetupImage(dependent *model.Instance, digest string) {
	for _, part := range storedParts(t, dependent) {
		t.pinSetupImage(part, digest)
	}

	if run := t.latestRun(dependent); run != nil && run.Phase == model.PhasePending {
		pinned := *run
		pinned.Spec.ImageDigest = digest
		t.runs.put(&pinned)
	}
	t.put(withDigest(instances.Get(t, "id", dependent.ID), digest))
}

// explainSetup returns why a dependent's setup image isn't ready. The reason is empty if it needs none, or has it.
func explainSetup(in memdb.Reader, dependent *model.Instance) (reason string, why message.Text) {
	id := dependent.Spec.AwaitedSetup()
	if id == "" {
		return "", message.Text{}
	}
	if why, hopeless := explainHopelessSetup(in, dependent); hopeless {
		return model.ReasonDependencyFailed, why
	}

	job := instances.Get(in, "id", id)
	switch {
	case job.SaveFailure != "":
		why = message.New("the setup image of %s wasn't saved: %s", dependent.JobName(), job.SaveFailure)
		return model.ReasonDependencyFailed, why.Advise("To retry the save: `berth start %s`", job.Name)
	case job.IsSavingImage():
		return model.ReasonWaitingForDependency, message.New("waiting for %s: %s", job.Name, model.MessageSavingImage)
	}
	return model.ReasonWaitingForDependency, message.New("waiting for %s to build its image", job.Name)
}

// explainHopelessSetup reports whether a dependent's setup has ended with nothing to save, and if so, how.
func explainHopelessSetup(in memdb.Reader, dependent *model.Instance) (why message.Text, hopeless bool) {
	id := dependent.Spec.AwaitedSetup()
	if id == "" {
		return message.Text{}, false
	}

	name := dependent.JobName()
	job := instances.Get(in, "id", id)
	if !isSetupFor(job, dependent) {
		why = message.New("the setup of %s is gone, and left no image that it can use", name)
		return adviseNewSetup(why, dependent), true
	}

	run := runs.Get(in, "id", job.Run)
	if run == nil || !run.Phase.IsTerminal() || run.Phase == model.PhaseSucceeded {
		return message.Text{}, false
	}

	// A failed update may still start over. Any other partial build is saved first, so that the next try can use it.
	if hasPartialBuild(job, run) {
		return message.Text{}, false
	}

	why = message.New("the setup of %s %s", name, describeEnd(run)).Advise("To see why: `berth logs %s`", job.Name)
	return adviseNewSetup(why, dependent), true
}

// failForSetup ends the wait of a dependent whose setup is hopeless. Unlike a job in --after, a setup is replaced
// rather than rerun, so the dependent would wait forever.
func (t dependencyRules) failForSetup(dependent *model.Instance, why message.Text) {
	if dependent.JobArray != nil {
		t.instances.stop(dependent, model.ReasonSetupFailed, why.Message)
		return
	}

	for _, run := range latestRunsOf(t, dependent) {
		failed := *run
		failed.Advice = why.Advice
		t.runs.end(&failed, model.PhaseFailed, model.ReasonSetupFailed, why.Message)
	}
	t.instances.updateGang(dependent.ID)
}

// adviseNewSetup adds how to get a new setup for a dependent.
func adviseNewSetup(why message.Text, dependent *model.Instance) message.Text {
	if dependent.Kind == model.KindJob {
		return why.Advise("To try again, repeat `berth run` in the project directory")
	}
	return why.Advise("To try again, repeat `berth up` in the project directory")
}

// hasFailedSetup reports whether inst is a job whose setup, or the save of its image, has failed.
func hasFailedSetup(in memdb.Reader, inst *model.Instance) bool {
	reason, _ := explainSetup(in, inst)
	return inst.Kind == model.KindJob && reason == model.ReasonDependencyFailed
}
