package state

import (
	"berth/internal/message"
	"berth/model"
	"berth/model/oci"
	"berth/state/memdb"
)

// A setup's dependents are the instances that were created with the image that it has yet to build.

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
