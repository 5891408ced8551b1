package state

import (
	"berth/internal/message"
	"berth/model"
	"berth/model/oci"
	"berth/state/memdb"
)

// A setup job runs the setup commands in berth.yaml, and its result is saved as an image (see image_setup_job.go). Its
// "dependents" are the instances that were created with that image before it existed. They wait until they're "pinned"
// to the image, which means that they get its digest.

// isSetupFor reports whether job, which may be nil, is the setup job that builds dependent's image, and can be trusted
// to. A setup's code can lie about which files it used, so the job and the dependent must have the same submitter:
// either the user in person, or the same one of the user's instances.
func isSetupFor(job, dependent *model.Instance) bool {
	if job == nil || !job.IsSetup() || job.Desired == model.DesiredDeleted {
		return false
	}
	sameOwner := job.Workspace == dependent.Workspace && job.Owner == dependent.Owner
	sameSubmitter := sameOwner && job.Parent == dependent.Parent
	return sameSubmitter && job.SetupImageName() == dependent.Spec.Image
}

// bindSetup checks that a new instance will get the setup image that it waits for, if any. It may pin inst, which the
// caller must write.
func (t instanceRules) bindSetup(inst *model.Instance) error {
	jobID := inst.Spec.AwaitedSetup()
	if jobID == "" || isSetupFor(instances.Get(t, "id", jobID), inst) {
		return nil
	}

	// There's no job to wait for. It may have saved its image and been deleted since the server prepared this command.
	scope := oci.Scope{Workspace: inst.Workspace, Owner: inst.Owner}
	image := t.view().ImageName(scope.StoredName(inst.Spec.Image))
	if image == nil || image.Setup == nil || !t.view().TrustsSetupImage(t.env.Caller, image) {
		return model.ExpiredSetupError()
	}
	inst.Spec.ImageDigest = image.Digest
	return nil
}

// TrustsSetupImage reports whether a caller submitted the setup that built an image, or is a container that's running
// the image. It doesn't check who owns the image, so pass only images of the caller's user.
func (v View) TrustsSetupImage(by Caller, image *model.ImageName) bool {
	sameSubmitter := image.SavedBy == by.Instance // both are empty for the user in person
	if sameSubmitter {
		return true
	}
	run := v.Run(by.Run)
	return run != nil && run.Spec.ImageDigest == image.Digest
}

// pinSetupImage gives the digest to a dependent, its tasks or ranks, and their pending runs. The tasks that an array
// creates later copy it from the array. dependencyRules.updateAll queues the runs after the command.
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

// explainSetup returns why a dependent's setup image isn't ready. The reason is empty if the dependent isn't waiting
// for one.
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

	// The run was unsuccessful, but the leader may still have to look at it. It then either saves the partial build for
	// the next try, or has the job start over (see image_setup_update.go).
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
