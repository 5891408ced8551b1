package state

import (
	"cmp"
	"slices"

	"berth/model"
	"berth/state/memdb"
)

// An instance is what a user creates: a job or an interactive container, with its settings and volume. Each time it
// starts, it gets a new run (run.go). Commands set Instance.Desired, and the status is derived from the latest run.
//
// A job can be an array of independent tasks, or a gang of ranks that run together. Tasks and ranks are instances too
// (job_parts.go). To let the same code handle both cases, gangRanks treats an ordinary instance as a gang of one.
//
// A run is "live" while it's pending or active. A "promised" run has only an ID so far (Instance.NextRun), and is
// created once the current run has stopped.

var instances = &memdb.Table[model.Instance]{
	Name:   "instances",
	IsCold: (*model.Instance).IsEndedJob,
	Indexes: []memdb.Index[model.Instance]{
		{Name: "id", Key: func(i *model.Instance) []byte { return memdb.Key(i.ID) }},
		{Name: "workspace", Key: func(i *model.Instance) []byte { return memdb.Key(i.Workspace, i.ID) }},
		// For PendingJobs and UnqueuedInstances. A key's second part is "pending" for a pending job, and empty for any
		// other instance. Finished jobs are left out, except for array tasks.
		{Name: "unended", Key: func(i *model.Instance) []byte {
			if i.IsPendingJob() {
				return memdb.Key(i.Workspace, string(model.StatusPending), i.ID)
			}
			isTask := i.Array != ""
			return memdb.KeyIf(!i.IsEndedJob() || isTask, i.Workspace, "", i.ID)
		}},
		// A deleted instance's name is free immediately, even though its row stays until the container is gone.
		{Name: "name", Key: func(i *model.Instance) []byte {
			return memdb.KeyIf(i.Desired != model.DesiredDeleted && i.Array == "", i.Workspace, i.Name, i.Owner, i.ID)
		}},
		{Name: "service", Key: func(i *model.Instance) []byte {
			return memdb.KeyIf(i.Spec.IsService() && i.Desired != model.DesiredDeleted, i.Workspace, i.Name, i.ID)
		}},
		{Name: "array", Key: taskKey},
		// The ranks of each gang, in order.
		{Name: "gang", Key: func(i *model.Instance) []byte {
			return memdb.KeyIf(i.Group != "", i.Group, uint64(max(0, i.Rank)), i.ID) // #nosec G115 -- not negative
		}},
		// The unfinished jobs that each instance has submitted, for ActiveChildren.
		{Name: "parent", Key: func(i *model.Instance) []byte {
			activeChild := i.Parent != "" && !i.IsPart() && i.Desired == model.DesiredRunning && !i.IsEndedJob()
			return memdb.KeyIf(activeChild, i.Parent, i.ID)
		}},
		// Instances that still need their uploaded files, by upload ID.
		{Name: "upload", Key: func(i *model.Instance) []byte {
			if upload := neededUpload(i); upload != nil {
				return memdb.Key(upload.ID, i.ID)
			}
			return nil
		}},
		// Instances with their own SSH public keys, by the API key that created the instance.
		{Name: "issuer", Key: func(i *model.Instance) []byte {
			if len(i.SSHKeyRestrictions.IssuedWith) == 0 {
				return nil
			}
			return memdb.Key(i.SSHKeyRestrictions.IssuedWith[0], i.ID)
		}},
		// Instances whose next volume will be restored from a backup.
		{Name: "backup", Key: func(i *model.Instance) []byte {
			return memdb.KeyIf(i.FromBackup != "", i.FromBackup, i.ID)
		}},
		// Instances whose node and GPUs are being kept free for a restart.
		{Name: "keptplace", Key: func(i *model.Instance) []byte { return memdb.KeyIf(i.KeptPlace != "", i.ID) }},
		// Instances that are waiting for dependencies, by owner.
		{Name: "awaiting", Key: func(i *model.Instance) []byte {
			return memdb.KeyIf(i.AwaitsDependencies() && !i.IsGang(), i.Workspace, i.Owner, i.ID)
		}},
		// Instances whose image has yet to be built, by setup job.
		{Name: "setup", Key: func(i *model.Instance) []byte {
			job := i.Spec.AwaitedSetup()
			return memdb.KeyIf(job != "" && !i.IsPart() && i.Desired != model.DesiredDeleted, job, i.ID)
		}},
		// Setup jobs whose image the leader must save.
		{Name: "saving", Key: func(i *model.Instance) []byte { return memdb.KeyIf(i.IsSavingImage(), i.ID) }},
		// Instances by when their expiry warning or scheduled deletion is due.
		{Name: "due", Key: func(i *model.Instance) []byte { return dueKey(instanceDueAt(i), i.ID) }},
		// Instances that still need their image, by digest.
		{Name: "image", Key: func(i *model.Instance) []byte {
			return memdb.KeyIf(neededDigest(i) != "", i.Spec.ImageDigest, i.ID)
		}},
		// Finished jobs by when their expiry warning or deletion is due.
		{Name: "expiring", Key: func(i *model.Instance) []byte { return dueKey(jobDueAt(i), i.ID) }},
		// Jobs whose owner has been warned that they'll be deleted soon, for ExpiringJobs.
		{Name: "warned", Key: func(i *model.Instance) []byte {
			if !i.ExpiresSoon() {
				return nil
			}
			return memdb.Key(i.Workspace, i.Owner, dueKey(i.ExpiresAt, i.ID))
		}},
	},
}

// StartInstance starts a stopped or failed instance. It does nothing for a running instance, and a stopping instance
// starts again once it has stopped.
type StartInstance struct {
	ID  string `cbor:"1,keyasint"`
	Run string `cbor:"2,keyasint"` // ID for the new run
	// ImageDigest, if set, pins the instance to a different image.
	ImageDigest string `cbor:"3,keyasint,omitempty"`
	// FreshVolume detaches the current volume and starts with a new one.
	FreshVolume bool `cbor:"5,keyasint,omitempty"`
	// FreshRoot starts with the image's original files. Earlier changes to them are moved aside.
	FreshRoot bool `cbor:"6,keyasint,omitempty"`
	// KeepsResults, along with FreshVolume, keeps a job's old volume until the job is deleted, unless the user has chosen
	// a storage policy. Without it, the default policy applies.
	KeepsResults bool `cbor:"7,keyasint,omitempty" since:"2,optional"`
}

func (c *StartInstance) apply(t *entryTx) error {
	if err := c.start(t); err != nil {
		return err
	}
	if !c.FreshVolume {
		return nil
	}

	// c.start leaves the volumes of an array's waiting tasks attached, so replace those now.
	inst := InstanceOrTask(t, c.ID)
	array := instances.Get(t, "id", cmp.Or(inst.Array, inst.ID))
	if array != nil && array.JobArray != nil {
		t.volumes.giveFreshVolumes(array, c.ID)
	}
	return nil
}

// start does all of the command's work, except giving fresh volumes to an array's waiting tasks.
func (c *StartInstance) start(t *entryTx) error {
	// Not every task of an array has a row. changeUnstored handles those that don't.
	if handled, err := t.arrays.changeUnstored(c.ID, model.DesiredRunning, c.ImageDigest); handled {
		return err
	}

	inst, err := t.instances.require(c.ID)
	if err != nil {
		return err
	}
	hasRunEnded := inst.Run != "" && !t.isLive(inst)
	if inst.IsSetup() && hasRunEnded {
		return t.instances.resumeSetup(inst)
	}
	if err := t.instances.checkBudgetLeft(JobOf(t, inst)); err != nil {
		return err
	}

	if c.FreshVolume {
		// An array task without an active run is waiting, so apply replaces its volume afterward.
		isWaitingTask := inst.Array != "" && !t.latestRun(inst).Phase.IsActive()
		if !isWaitingTask {
			if err := c.detachVolumes(t, inst); err != nil {
				return err
			}
			inst = instances.Get(t, "id", inst.ID) // detaching may have changed the row
		}
	}

	t.result.Object = c.ID
	return c.startRanks(t, inst)
}

// detachVolumes detaches an instance's volume or, for a gang, the volumes of all its ranks.
func (c *StartInstance) detachVolumes(t *entryTx, inst *model.Instance) error {
	for _, rank := range gangRanks(t, inst) {
		// If the user named a single rank, the other ranks keep their volumes.
		if !inst.IsGang() && rank.ID != inst.ID {
			continue
		}
		if c.KeepsResults {
			t.volumes.keepEarlierResults(instances.Get(t, "id", rank.ID))
		}
		if err := t.volumes.detachForEmptyVolume(instances.Get(t, "id", rank.ID)); err != nil {
			return err
		}
	}
	return nil
}

// startRanks makes sure that each of an instance's ranks has a run, or is promised one. There are three cases:
//   - No rank has a live run. New runs are created now.
//   - A live run is stopping. New runs are promised.
//   - The instance has already been started. It keeps its runs, unless the command asks for a different image.
func (c *StartInstance) startRanks(t *entryTx, inst *model.Instance) error {
	live := slices.DeleteFunc(gangRanks(t, inst), func(rank *model.Instance) bool { return !t.isLive(rank) })
	stopping := slices.ContainsFunc(live, func(rank *model.Instance) bool {
		return t.latestRun(rank).Desired != model.RunDesiredRunning
	})

	alreadyStarted := len(live) > 0 && !stopping
	if alreadyStarted && c.ImageDigest != "" && t.latestRun(live[0]).Spec.ImageDigest != c.ImageDigest {
		return c.replaceWaitingRun(t, inst)
	}

	return t.instances.eachRank(inst, c.Run, func(rank *model.Instance, runID string) error {
		updated := *rank
		updated.Spec.FreshRoot = updated.Spec.FreshRoot || c.FreshRoot
		t.result.Run = rank.Run

		if len(live) == 0 {
			return t.runs.start(withDigest(&updated, c.ImageDigest), runID)
		}
		if stopping {
			return t.instances.promiseNextRun(&updated, runID, c.ImageDigest)
		}

		// The instance already has a run. If that run is waiting out a restart delay, cut the delay short.
		if run := t.latestRun(rank); run.IsDelayed(t.at) {
			t.restarter.startNow(run)
		}
		return nil
	})
}

// replaceWaitingRun switches an instance to another image while its run hasn't started yet, perhaps because it's stuck
// waiting for the old image.
func (c *StartInstance) replaceWaitingRun(t *entryTx, inst *model.Instance) error {
	for _, rank := range gangRanks(t, inst) {
		if hasStarted(t.latestRun(rank)) {
			return model.Errorf(model.CodeConflict, "can't update the image while %s is running", inst.TaskName()).
				Advise("To restart with the new image: `berth restart %s --pull`", inst.TaskName())
		}
	}

	if c.FreshRoot {
		for _, rank := range gangRanks(t, inst) {
			updated := *rank
			updated.Spec.FreshRoot = true
			t.instances.put(&updated)
		}
	}
	return t.instances.restartInPlace(instances.Get(t, "id", inst.ID), c.Run, c.ImageDigest)
}

// withDigest returns a copy of inst that's pinned to digest, or to its current image if digest is empty.
func withDigest(inst *model.Instance, digest string) *model.Instance {
	updated := *inst
	updated.Spec.ImageDigest = cmp.Or(digest, updated.Spec.ImageDigest)
	return &updated
}

// promiseNextRun reserves the ID of a run that will start once the current run has finished stopping. If an ID is
// already reserved it stays, because an earlier caller is waiting for that run. Budgets and concurrency limits aren't
// checked until the run is placed, because the end of the current run may change them.
func (t instanceRules) promiseNextRun(inst *model.Instance, run, digest string) error {
	// If the user or workspace is blocked from starting runs, reject the request, unless it's for a job that can wait
	// in the queue until the block is lifted.
	if denial := checkBlocked(t, t.workspace(inst.Workspace), t.env.Principal); denial != nil {
		canWait := inst.Kind == model.KindJob && denial.Code != model.CodeWorkspaceArchived
		if !canWait {
			t.deniedWorkspace = inst.Workspace
			return denial
		}
	}

	updated := withDigest(inst, digest)
	alreadyPromised := inst.NextRun != ""
	if alreadyPromised {
		t.result.Run = inst.NextRun
		stored := instances.Get(t, "id", inst.ID).Spec
		if updated.Spec.ImageDigest != stored.ImageDigest || updated.Spec.FreshRoot != stored.FreshRoot {
			t.put(updated)
		}
		return t.view().checkImage(updated)
	}

	// Point the instance's dependencies at the newest jobs.
	const keepsTasks = false // the whole instance runs again
	updated = t.dependencies.renew(updated, keepsTasks)
	if err := t.instances.checkStartable(updated); err != nil {
		return err
	}
	if err := t.runs.checkNewID(run); err != nil {
		return err
	}
	if err := t.dependencies.checkStart(updated); err != nil {
		return err
	}

	updated.Desired = model.DesiredRunning
	updated.NextRun = run
	updated.NextUser = t.env.Principal
	t.result.Run = run
	t.put(updated)

	// Each user has a quota on the size of their rows in the cluster state. Count the next run toward it now, by adding
	// the run to the rows that checkSpace checks. Later is too late: the run is created by the log entry that ends the
	// current run, and that entry must not be rejected.
	next := t.runs.next(updated, run)
	t.grown = append(t.grown, spaceUseOf(next))
	return nil
}

// StopInstance stops an instance, or the whole gang if it's a rank. It does nothing for a stopped instance.
type StopInstance struct {
	ID string `cbor:"1,keyasint"`
}

func (c *StopInstance) apply(t *entryTx) error {
	if handled, err := t.arrays.changeUnstored(c.ID, model.DesiredStopped, ""); handled {
		return err
	}

	inst, err := t.instances.require(c.ID)
	if err != nil {
		return err
	}
	if !inst.Spec.Stoppable {
		return model.Errorf(model.CodeConflict, "can't stop %s: its template sets stoppable = false", inst.Name).
			Advise("To delete it instead: `berth rm %s`", inst.Name)
	}

	t.result.Object = c.ID
	t.result.Run = inst.Run

	// The message is shown as "Stopped (requested by bob)". For an array it follows the task counts instead, so it
	// needs a subject.
	why := "requested by " + t.env.Principal
	if inst.JobArray != nil {
		why = "stop " + why
	}

	// A setup job whose image is being saved has no run left to stop, so cancel the save instead.
	if isSaving(inst, t.latestRun(inst)) {
		t.instances.failSave(inst, "canceled by "+t.env.Principal)
		return nil
	}
	if inst.Desired == model.DesiredRunning {
		t.instances.stop(gangOf(t, inst), model.ReasonStopRequested, why)
	}
	return nil
}

// RestartInstance stops the current run, or all runs of a gang or array, and starts again once they have stopped.
type RestartInstance struct {
	ID  string `cbor:"1,keyasint"`
	Run string `cbor:"2,keyasint"` // ID for the new run
	// ImageDigest, if set, pins the instance to a different image.
	ImageDigest string `cbor:"3,keyasint,omitempty"`
}

func (c *RestartInstance) apply(t *entryTx) error {
	if handled, err := t.arrays.changeUnstored(c.ID, model.DesiredRunning, c.ImageDigest); handled {
		return err
	}

	inst, err := t.instances.require(c.ID)
	if err != nil {
		return err
	}

	t.result.Object = c.ID
	if inst.JobArray != nil {
		return t.arrays.restart(inst, c)
	}

	// With no run to stop, a restart is just a start.
	if !t.isLive(inst) {
		start := &StartInstance{ID: c.ID, Run: c.Run, ImageDigest: c.ImageDigest}
		return start.start(t)
	}

	if isRank := inst.Group != ""; isRank {
		return model.Errorf(model.CodeConflict, "can't restart %s on its own: it's part of a gang", inst.Name).
			Advise("To restart the whole gang: `berth restart %s`", inst.TaskName())
	}
	if !inst.Spec.Stoppable {
		return model.Errorf(model.CodeConflict, "can't restart %s: its template sets stoppable = false", inst.Name)
	}
	return t.instances.restartInPlace(inst, c.Run, c.ImageDigest)
}

// require returns the instance that a command names, if the caller may change it and it isn't being deleted.
func (t instanceRules) require(id string) (*model.Instance, error) {
	inst, err := t.requireOrDeleting(id)
	if err != nil {
		return inst, err
	}
	if inst.Desired == model.DesiredDeleted {
		return nil, model.Errorf(model.CodeConflict, "%s is being deleted", inst.KindAndName())
	}
	return inst, nil
}

// requireOrDeleting is like require, but also accepts a deleted instance whose container isn't gone yet. Callers from
// outside the workspace get the same error as for an unknown ID.
func (t instanceRules) requireOrDeleting(id string) (*model.Instance, error) {
	inst := instances.Get(t, "id", id)
	if inst == nil || !t.isMemberOf(inst.Workspace) {
		return nil, model.Errorf(model.CodeNotFound, "instance %q not found", id)
	}
	return inst, checkOwner(t, t.env.Caller, inst)
}

// latestRun returns an instance's most recent run, or nil if it was never started.
func (t *entryTx) latestRun(inst *model.Instance) *model.Run {
	if inst.Run == "" {
		return nil
	}
	return runs.Get(t, "id", inst.Run)
}

// isLive reports whether an instance has a pending or active run.
func (t *entryTx) isLive(inst *model.Instance) bool {
	run := t.latestRun(inst)
	return run != nil && !run.Phase.IsTerminal()
}

// instanceOfLatest returns a run's instance if this is its latest run, and nil otherwise.
func instanceOfLatest(in memdb.Reader, run *model.Run) *model.Instance {
	if inst := instances.Get(in, "id", run.Instance); inst != nil && inst.Run == run.ID {
		return inst
	}
	return nil
}

// stop stops an instance and its pending or active run, and cancels any promised next run. For a gang, it stops every
// rank.
func (t instanceRules) stop(inst *model.Instance, reason, message string) {
	if inst.IsGang() {
		t.put(inst) // the caller may have passed a modified copy
		for _, rank := range gangRanks(t, inst) {
			if rank.Desired != model.DesiredDeleted {
				t.stop(instances.Get(t, "id", rank.ID), reason, message)
			}
		}
		t.updateGang(inst.ID)
		return
	}

	updated := *inst
	updated.Desired = model.DesiredStopped
	updated.NextRun = ""
	updated.NextUser = ""
	if inst.Desired == model.DesiredRunning {
		updated.StoppedBy = t.requesterOfStop(reason)
	}

	// JobArray stays nil if the instance isn't an array.
	updated.JobArray = updated.JobArray.WithStop(reason, message, t.requesterOfStop(reason))
	t.put(&updated)

	run := t.latestRun(&updated)
	if run != nil && !run.Phase.IsTerminal() {
		t.runs.stop(run, reason, message)
	} else if inst.IsSleeping() {
		t.addEventOf("instance.updated", &updated, reason, "service "+updated.Name+" stopped ("+message+")")
	}
}

// afterRunEnded decides what happens to an instance once its run has ended. It removes a deleted instance, starts a
// promised run, or applies the restart policy.
func (t instanceRules) afterRunEnded(id string) {
	inst := instances.Get(t, "id", id)
	if inst == nil {
		return
	}
	if memdb.First(storedTasks(t, id)) != nil {
		return // a deleted array stays until its tasks are gone
	}

	// If this job was submitted from inside another instance, its end counts as activity in that instance.
	t.runs.resetIdleParent(inst)

	run := t.latestRun(inst)
	isDown := run == nil || run.Phase.IsTerminal()

	// A deleted rank stays for now, because updateGang removes all of a gang's ranks together.
	isRank := inst.Group != ""
	if isDown && inst.Desired == model.DesiredDeleted && !isRank {
		t.remove(inst)
	}

	// A promised run takes the place of a restart, and a sleeping service stays down until it's woken.
	wantsRestart := inst.Desired == model.DesiredRunning && inst.NextRun == "" && !inst.IsSleeping()
	if isDown && wantsRestart && run != nil {
		t.restarter.restart(inst, run)
	}

	t.startPromisedRuns(gangRanks(t, inst))
}

// remove drops the row of a deleted instance whose containers are gone.
func (t instanceRules) remove(inst *model.Instance) {
	instances.Delete(t, inst)
	t.dependencies.keepResult(inst)
	if inst.Kind == model.KindJob && !inst.IsPart() {
		t.books().CloseJobAccount(inst.ID)
	}
	t.addEventOf("instance.gone", inst, "", "finished deleting "+inst.KindAndName())
}

// addPastCost adds a finished run's cost, in micro-USD, to its instance. That total outlives the run's own row.
func (t instanceRules) addPastCost(id string, cost int64) {
	if inst := instances.Get(t, "id", id); inst != nil && cost > 0 {
		updated := *inst
		updated.PastCost += cost
		t.put(&updated)
	}
}

// put stores an instance, after deriving its status from its latest run or, for a gang, from its ranks.
func (t instanceRules) put(inst *model.Instance) {
	n := *inst
	oldStatus := n.Status
	if n.IsGang() {
		summarizeRanks(t, &n, gangRanks(t, &n))
	}

	// Stop keeping the instance's node and GPUs free for a restart once it no longer qualifies.
	run := t.latestRun(&n)
	if n.KeptPlace != "" && !t.stillKeepsPlace(&n, run) {
		n.KeptPlace = ""
	}
	if n.JobArray != nil && n.JobArray.HasEnded() {
		// Only a user can start a finished array again, so it's no longer in a crash loop.
		n.CrashLoop = model.CrashLoop{}
	}

	n.Status, n.Reason, n.Message = deriveStatus(&n, run)
	if n.Status != oldStatus {
		n.Since = t.statusTime(&n, run)
	}
	if n.Status != model.StatusRunning {
		n.Access = nil
	}

	n.UpdatedAt = t.at
	n.ModifyIndex = t.index
	replacedRow := t.PutRow(instances, &n)

	previous := rowAs[model.Instance](replacedRow)
	t.reserveReleasedNames(previous, &n)
	if run != nil {
		// Tell the scheduler to reread the run's node, since it keeps track of when the instances there get deleted.
		t.noteNodeChange(run)
		t.runs.notePostponedEnd(previous, &n, run)
	}
}

// instanceName returns the name of a run's instance, or its ID if the instance is gone.
func instanceName(in memdb.Reader, run *model.Run) string {
	if inst := instances.Get(in, "id", run.Instance); inst != nil {
		return inst.Name
	}
	return run.Instance
}
