package state

import (
	"cmp"
	"slices"

	"berth/model"
	"berth/state/memdb"
)

// An instance is what a user creates: a job or an interactive container, with its settings and its volume. Each start of
// an instance is a run (run.go). Commands set Instance.Desired, and the status follows from the latest run.

var instances = &memdb.Table[model.Instance]{
	Name:   "instances",
	IsCold: (*model.Instance).IsEndedJob,
	Indexes: []memdb.Index[model.Instance]{
		{Name: "id", Key: func(i *model.Instance) []byte { return memdb.Key(i.ID) }},
		{Name: "workspace", Key: func(i *model.Instance) []byte { return memdb.Key(i.Workspace, i.ID) }},
		// unended: see InstancesBesideQueue and PendingJobs
		{Name: "unended", Key: func(i *model.Instance) []byte {
			if i.IsPendingJob() {
				return memdb.Key(i.Workspace, string(model.StatusPending), i.ID)
			}
			return memdb.KeyIf(!i.IsEndedJob() || i.Array != "", i.Workspace, "", i.ID)
		}},
		// The name of a deleted instance is free at once. The row stays until the container is
		// gone.
		{Name: "name", Key: func(i *model.Instance) []byte {
			return memdb.KeyIf(i.Desired != model.DesiredDeleted && i.Array == "", i.Workspace, i.Name, i.Owner, i.ID)
		}},
		{Name: "service", Key: func(i *model.Instance) []byte {
			return memdb.KeyIf(i.Spec.IsService() && i.Desired != model.DesiredDeleted, i.Workspace, i.Name, i.ID)
		}},
		{Name: "array", Key: taskKey},
		// gang: the ranks of each gang by rank
		{Name: "gang", Key: func(i *model.Instance) []byte {
			return memdb.KeyIf(i.Group != "", i.Group, uint64(max(0, i.Rank)), i.ID) // #nosec G115 -- not negative
		}},
		// parent: see ActiveChildren
		{Name: "parent", Key: func(i *model.Instance) []byte {
			return memdb.KeyIf(i.Parent != "" && !i.IsPart() && i.Desired == model.DesiredRunning && !i.IsEndedJob(), i.Parent, i.ID)
		}},
		// upload: instances that need their uploaded files, by the id of the archive
		{Name: "upload", Key: func(i *model.Instance) []byte {
			if upload := neededUpload(i); upload != nil {
				return memdb.Key(upload.ID, i.ID)
			}
			return nil
		}},
		// issuer: instances with public keys of their own, by the API key that has created the instance
		{Name: "issuer", Key: func(i *model.Instance) []byte {
			if len(i.SSHKeyRestrictions.IssuedWith) == 0 {
				return nil
			}
			return memdb.Key(i.SSHKeyRestrictions.IssuedWith[0], i.ID)
		}},
		// backup: instances whose next volume comes from a backup
		{Name: "backup", Key: func(i *model.Instance) []byte { return memdb.KeyIf(i.FromBackup != "", i.FromBackup, i.ID) }},
		// keptplace: instances whose node and GPUs are kept free for a restart
		{Name: "keptplace", Key: func(i *model.Instance) []byte { return memdb.KeyIf(i.KeptPlace != "", i.ID) }},
		// awaiting: instances that wait for dependencies, by owner
		{Name: "awaiting", Key: func(i *model.Instance) []byte {
			return memdb.KeyIf(i.AwaitsDependencies() && !i.IsGang(), i.Workspace, i.Owner, i.ID)
		}},
		// due: by the time at which a Tick has something to do
		{Name: "due", Key: func(i *model.Instance) []byte { return dueKey(instanceDueAt(i), i.ID) }},
		{Name: "image", Key: func(i *model.Instance) []byte { return memdb.KeyIf(neededDigest(i) != "", i.Spec.ImageDigest, i.ID) }},
		// expiring: ended jobs by the time of their warning or their deletion
		{Name: "expiring", Key: func(i *model.Instance) []byte { return dueKey(jobDueAt(i), i.ID) }},
		// warned: see ExpiringJobs
		{Name: "warned", Key: func(i *model.Instance) []byte {
			if !i.ExpiresSoon() {
				return nil
			}
			return memdb.Key(i.Workspace, i.Owner, dueKey(i.ExpiresAt, i.ID))
		}},
	},
}

// StartInstance starts a stopped or failed instance. For a running instance nothing changes. A
// stopping instance starts again after its end.
type StartInstance struct {
	ID          string `cbor:"1,keyasint"`
	Run         string `cbor:"2,keyasint"`
	ImageDigest string `cbor:"3,keyasint,omitempty"` // pins the instance to another image; empty: it keeps its image
	FreshVolume bool   `cbor:"5,keyasint,omitempty"` // detach the present volume and start with a new one
	FreshRoot   bool   `cbor:"6,keyasint,omitempty"` // start with the image's files; old changes are moved aside
}

func (c *StartInstance) apply(t *entryTx) error {
	if err := c.start(t); err != nil || !c.FreshVolume {
		return err
	}
	inst := InstanceOrTask(t, c.ID)
	if array := instances.Get(t, "id", cmp.Or(inst.Array, inst.ID)); array != nil && array.JobArray != nil {
		t.volumes.giveFreshVolumes(array, c.ID)
	}
	return nil
}

func (c *StartInstance) start(t *entryTx) error {
	// Not every task of an array has a row. changeUnstored handles the tasks without one.
	if handled, err := t.arrays.changeUnstored(c.ID, model.DesiredRunning, c.ImageDigest); handled {
		return err
	}

	inst, err := t.instances.require(c.ID)
	if err != nil {
		return err
	}
	if err := t.instances.checkBudgetLeft(JobOf(t, inst)); err != nil {
		return err
	}

	if c.FreshVolume && (inst.Array == "" || t.latestRun(inst).Phase.IsActive()) {
		for _, m := range gangRanks(t, inst) {
			if inst.IsGang() || m.ID == inst.ID {
				err = cmp.Or(err, t.volumes.detachForEmptyVolume(instances.Get(t, "id", m.ID)))
			}
		}
		if err != nil {
			return err
		}
		inst = instances.Get(t, "id", inst.ID)
	}

	t.result.Object = c.ID
	live := slices.DeleteFunc(gangRanks(t, inst), func(m *model.Instance) bool { return !t.isLive(m) })
	stopping := slices.ContainsFunc(live, func(m *model.Instance) bool { return t.latestRun(m).Desired != model.RunDesiredRunning })
	if c.ImageDigest != "" && len(live) > 0 && !stopping && t.latestRun(live[0]).Spec.ImageDigest != c.ImageDigest {
		return c.replaceWaitingRun(t, inst)
	}

	return t.instances.eachRank(inst, c.Run, func(m *model.Instance, id string) error {
		n := *m
		n.Spec.FreshRoot = n.Spec.FreshRoot || c.FreshRoot
		t.result.Run = m.Run
		switch run := t.latestRun(m); {
		case len(live) == 0:
			return t.runs.start(withDigest(&n, c.ImageDigest), id)
		case stopping:
			return t.instances.promiseNextRun(&n, id, c.ImageDigest)
		case run.IsDelayed(t.at):
			t.restarter.startNow(run)
		}
		return nil
	})
}

// replaceWaitingRun gives another image to an instance whose run hasn't started, perhaps because it waits for its image.
func (c *StartInstance) replaceWaitingRun(t *entryTx, inst *model.Instance) error {
	for _, rank := range gangRanks(t, inst) {
		if hasStarted(t.latestRun(rank)) {
			return model.Errorf(model.CodeConflict, "can't update the image while %s is running", inst.TaskName()).
				Advise("To restart with the new image: `berth restart %s --pull`", inst.TaskName())
		}
	}

	for _, rank := range gangRanks(t, inst) {
		if n := *rank; c.FreshRoot {
			n.Spec.FreshRoot = true
			t.instances.put(&n)
		}
	}
	return t.instances.restartInPlace(instances.Get(t, "id", inst.ID), c.Run, c.ImageDigest)
}

func withDigest(inst *model.Instance, digest string) *model.Instance {
	n := *inst
	n.Spec.ImageDigest = cmp.Or(digest, n.Spec.ImageDigest)
	return &n
}

// promiseNextRun reserves the id of a run that starts when the present run, which is stopping, has ended. If an id is
// reserved already, that id stays, because an earlier caller waits for the run with this id. Budgets and concurrency
// are checked when the run is placed: the end of the present run may change them.
func (t instanceRules) promiseNextRun(inst *model.Instance, run, digest string) error {
	denial := checkBlocked(t, t.workspace(inst.Workspace), t.env.Principal)
	// A blocked job isn't refused, because it can wait in the queue. Only an archived workspace refuses jobs too.
	if denial != nil && (inst.Kind != model.KindJob || denial.Code == model.CodeWorkspaceArchived) {
		t.deniedWorkspace = inst.Workspace
		return denial
	}

	n := withDigest(inst, digest)
	if inst.NextRun != "" {
		t.result.Run = inst.NextRun
		if n.Spec.ImageDigest != inst.Spec.ImageDigest {
			t.put(n)
		}
		return t.view().checkImage(n)
	}

	n = t.dependencies.renew(n, false)
	if err := cmp.Or(t.instances.checkStartable(n), t.runs.checkNewID(run), t.dependencies.checkStart(n)); err != nil {
		return err
	}

	n.Desired = model.DesiredRunning
	n.NextRun = run
	n.NextUser = t.env.Principal
	t.result.Run = run
	t.put(n)

	// Count the next run against the limit on the state's size now (checkSpace): the entry that ends the current run
	// creates the next run, and must not be refused.
	t.grown = append(t.grown, spaceUseOf(t.runs.next(n, run)))
	return nil
}

// StopInstance stops an instance, or the gang of a rank. For a stopped instance nothing changes.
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
	why := "requested by " + t.env.Principal // shown as "Stopped (requested by bob)"
	if inst.JobArray != nil {                // follows the task counts
		why = "stop " + why
	}
	if inst.Desired == model.DesiredRunning {
		t.instances.stop(gangOf(t, inst), model.ReasonStopRequested, why)
	}
	return nil
}

// RestartInstance stops the present run, or the runs of a gang or array, and starts again after their end.
type RestartInstance struct {
	ID          string `cbor:"1,keyasint"`
	Run         string `cbor:"2,keyasint"`
	ImageDigest string `cbor:"3,keyasint,omitempty"` // as in StartInstance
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
	switch {
	case inst.JobArray != nil:
		return t.arrays.restart(inst, c)
	case !t.isLive(inst):
		return (&StartInstance{ID: c.ID, Run: c.Run, ImageDigest: c.ImageDigest}).start(t)
	case inst.Group != "":
		return model.Errorf(model.CodeConflict, "can't restart %s on its own: it's part of a gang", inst.Name).
			Advise("To restart the whole gang: `berth restart %s`", inst.TaskName())
	case !inst.Spec.Stoppable:
		return model.Errorf(model.CodeConflict, "can't restart %s: its template sets stoppable = false", inst.Name)
	}
	return t.instances.restartInPlace(inst, c.Run, c.ImageDigest)
}

// require returns an instance that the caller may change and that isn't deleted.
func (t instanceRules) require(id string) (*model.Instance, error) {
	inst, err := t.requireOrDeleting(id)
	if err == nil && inst.Desired == model.DesiredDeleted {
		return nil, model.Errorf(model.CodeConflict, "instance %s is being deleted", inst.Name)
	}
	return inst, err
}

// requireOrDeleting returns an instance that the caller may change; it may be deleted, with its
// container still there. Callers outside of the workspace get the same error as for an unknown id.
func (t instanceRules) requireOrDeleting(id string) (*model.Instance, error) {
	inst := instances.Get(t, "id", id)
	if inst == nil || !t.isMemberOf(inst.Workspace) {
		return nil, model.Errorf(model.CodeNotFound, "instance %q not found", id)
	}
	return inst, checkOwner(t, t.env.Caller, inst)
}

// latestRun returns nil if the instance was never started.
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

// instanceOfLatest returns the instance of a run, or nil unless the run is the latest run of an instance.
func instanceOfLatest(in memdb.Reader, run *model.Run) *model.Instance {
	if inst := instances.Get(in, "id", run.Instance); inst != nil && inst.Run == run.ID {
		return inst
	}
	return nil
}

// stop stops an instance and its run, also a pending run, and cancels the next run (NextRun).
func (t instanceRules) stop(inst *model.Instance, reason, message string) {
	if inst.IsGang() {
		t.put(inst)
		for _, rank := range gangRanks(t, inst) {
			if rank.Desired != model.DesiredDeleted {
				t.stop(instances.Get(t, "id", rank.ID), reason, message)
			}
		}
		t.updateGang(inst.ID)
		return
	}

	n := *inst
	n.Desired = model.DesiredStopped
	n.NextRun = ""
	n.NextUser = ""
	if inst.Desired == model.DesiredRunning {
		n.StoppedBy = t.requesterOfStop(reason)
	}

	n.JobArray = n.JobArray.WithStop(reason, message, t.requesterOfStop(reason))
	t.put(&n)
	if run := t.latestRun(&n); run != nil && !run.Phase.IsTerminal() {
		t.runs.stop(run, reason, message)
	} else if inst.IsSleeping() {
		t.addEventOf("instance.updated", &n, reason, "service "+n.Name+" stopped ("+message+")")
	}
}

// afterRunEnded does what follows the end of an instance's run: the promised next run, the
// removal of a deleted instance, or a restart by the restart policy.
func (t instanceRules) afterRunEnded(id string) {
	inst := instances.Get(t, "id", id)
	if inst == nil || memdb.First(storedTasks(t, id)) != nil { // a deleted array stays until its tasks are gone
		return
	}

	t.runs.resetIdleParent(inst)
	run := t.latestRun(inst)
	switch ended := run == nil || run.Phase.IsTerminal(); {
	case ended && inst.Desired == model.DesiredDeleted:
		if inst.Group == "" { // updateGang removes all ranks together
			t.remove(inst)
		}
	case ended && inst.NextRun != "": // the promised run takes the place of a restart by the policy
	case inst.IsSleeping():
	case ended && run != nil && inst.Desired == model.DesiredRunning:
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
	t.addEventOf("instance.gone", inst, "", "finished deleting instance "+inst.Name)
}

// addPastCost adds the cost of a run that has ended, in micro-USD. The sum stays when old runs are deleted.
func (t instanceRules) addPastCost(id string, cost int64) {
	if inst := instances.Get(t, "id", id); inst != nil && cost > 0 {
		n := *inst
		n.PastCost += cost
		t.put(&n)
	}
}

// put writes an instance with the status that follows from its run.
func (t instanceRules) put(inst *model.Instance) {
	n := *inst
	old := n.Status
	if n.IsGang() {
		followRanks(t, &n, gangRanks(t, &n))
	}

	run := t.latestRun(&n)
	if n.KeptPlace != "" && !t.needsKeptPlace(&n, run) {
		n.KeptPlace = ""
	}
	if n.JobArray != nil && n.JobArray.HasEnded() { // only a user starts it again
		n.CrashLoop = model.CrashLoop{}
	}

	n.Status, n.Reason, n.Message = deriveStatus(&n, run)
	if n.Status != old {
		n.Since = t.at
	}
	if n.Status != model.StatusRunning {
		n.Access = nil
	}

	n.UpdatedAt = t.at
	n.ModifyIndex = t.index
	was := rowAs[model.Instance](t.PutRow(instances, &n))
	t.reserveReleasedNames(was, &n)
	if run != nil {
		t.noteNodeChange(run) // the instance's lifetime is part of what the scheduler knows of the run
		t.runs.notePostponedEnd(was, &n, run)
	}
}

func instanceName(in memdb.Reader, run *model.Run) string {
	if inst := instances.Get(in, "id", run.Instance); inst != nil {
		return inst.Name
	}
	return run.Instance
}
