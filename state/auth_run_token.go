package state

import (
	"cmp"
	"iter"
	"slices"
	"strings"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/model/oci"
	"berth/state/memdb"
)

// A run token lets a container call the API on its owner's behalf (see Caller.Run). The jobs that the container submits
// are "children" of its instance, which is their "parent". The container's code may be hostile, so the token must not
// let it read anything that its instance can't, or plant anything that the owner's other work would pick up. See "Run
// tokens" in api/DESIGN.md.

// RunCaller returns the caller that a run's token acts as, and its access level: model.APIServices, model.APIJobs, or
// "" if the token is invalid. Lowering an instance's level takes effect immediately, but raising it only takes effect
// when the instance next starts.
func (v View) RunCaller(id string) (by Caller, level string) {
	run := v.Run(id)
	if run == nil || !run.Phase.IsActive() {
		return by, ""
	}

	inst := v.Instance(run.Instance)
	if inst == nil || strings.HasPrefix(inst.Owner, model.FormerUserPrefix) {
		return by, ""
	}

	// The token is invalid if the owner was removed after the run was created. If the owner isn't a member of the
	// workspace, they may be a cluster admin, who needs no membership. In that case, look further back, for any removal
	// since the instance was created.
	by = Caller{Principal: inst.Owner, Role: model.RoleMember, Workspace: inst.Workspace}
	since := run.Times.Created
	if roleOf(v, by, inst.Workspace) == "" {
		since = inst.CreatedAt
	}
	if WasRemovedSince(v, by, since) {
		return Caller{}, ""
	}

	by.Run = id
	by.Instance = inst.JobID()

	level = model.LesserAPI(run.Spec.API, inst.Spec.API)
	if parent := v.Instance(inst.Parent); parent != nil {
		level = model.LesserAPI(level, parent.Spec.API)
	}
	return by, level
}

// NameScope returns the namespace in which a caller's job names must be unique. run is Caller.Run, which is empty
// unless the caller uses a run token. Most callers use the scope that they requested. A run token is confined to a
// separate scope, so that it can't replace the owner's other jobs or take over their dependents.
func (v View) NameScope(run, requested string) string {
	if run == "" {
		return requested
	}

	if r := v.Run(run); r != nil {
		if inst := v.Instance(r.Instance); inst != nil {
			return inst.ChildScope()
		}
	}
	// The token is no longer valid. Return the run's ID, which is a scope that no job has.
	return run
}

// checkRunCaller rejects any command from a run token that isn't explicitly allowed here.
func (t *entryTx) checkRunCaller(cmd Command) error {
	if t.env.Run == "" {
		return nil
	}

	by, level := t.view().RunCaller(t.env.Run)
	sameCaller := by.Principal == t.env.Principal && by.Instance == t.env.Instance &&
		by.Workspace == t.env.Workspace && by.Role == t.env.Role
	if level == "" || !sameCaller {
		return model.Errorf(model.CodeUnauthorized, "this run's token is no longer valid")
	}

	// Every valid token can call services. Only one with the jobs level can also manage child jobs.
	if _, ok := cmd.(*WakeService); ok {
		return nil
	}
	if level == model.APIJobs {
		switch c := cmd.(type) {
		case *CreateInstance, *StopInstance, *DeleteInstance, *SetWorkspaceImageNames, *StoreAnswer:
			return nil
		case *StartInstance:
			return t.checkChildStart(c.ID, c.ImageDigest)
		case *RestartInstance:
			return t.checkChildStart(c.ID, c.ImageDigest)
		}
	}
	return model.InsideError("do this")
}

// checkParent is checkOwner for a run token, which can only access objects that its own instance created: child jobs,
// the volumes that hold their results, and saved images.
func checkParent(in memdb.Reader, by Caller, x model.Owned) error {
	parent := ""
	switch x := x.(type) {
	case *model.Instance:
		parent = x.Parent
	case *model.Volume:
		if inst := instanceOfResults(in, x); inst != nil {
			parent = inst.Parent
		}
	case *model.ImageName:
		parent = x.SavedBy
	}

	o := x.Ownership()
	if parent != by.Instance || o.Owner != by.Principal {
		return model.InsideError("access " + o.Object)
	}
	return nil
}

// checkNewChild checks an instance that a run token is creating. It does nothing for other callers.
func (t *entryTx) checkNewChild(child *model.Instance, volume string) error {
	if t.env.Run == "" {
		return nil
	}
	if child.Kind != model.KindJob {
		return model.InsideError("create anything but jobs")
	}
	if volume != "" {
		return model.InsideError("use a volume or backup")
	}

	// A child's results can be private, follow the workspace's default, or be shared as widely as its parent's.
	allowedAccess := []model.ResultsAccess{
		model.ResultsOwner,
		t.workspace(child.Workspace).DefaultResultsAccess,
		t.view().Instance(child.Parent).ResultsAccess,
	}
	if !slices.Contains(allowedAccess, child.ResultsAccess) {
		return beyondParentError(child, "shared results")
	}

	// An upload's ID starts with a prefix that identifies who uploaded it.
	upload := child.Spec.Upload
	if upload != nil && !strings.HasPrefix(upload.ID, model.InsideUploaderID(upload.ID, child.Parent)) {
		return model.InsideError("use files that were uploaded elsewhere")
	}
	return t.checkChild(child)
}

// checkChildStart checks a child again when it's started, because the owner may have changed it or its parent.
func (t *entryTx) checkChildStart(id, digest string) error {
	job := JobOf(t, InstanceOrTask(t, id))
	if job == nil || job.Parent != t.env.Instance {
		return nil // the command itself rejects this
	}
	return t.checkChild(withDigest(job, digest))
}

// checkChild rejects a job that would have more access than the calling run.
func (t *entryTx) checkChild(child *model.Instance) error {
	if !t.view().canUseImage(t.env.Caller, child.Spec.ImageDigest) {
		return model.InsideError("use your private image " + child.Spec.Image)
	}
	if err := checkWithinParent(child, &t.view().Run(t.env.Run).Spec); err != nil {
		return err
	}
	return checkSiblings(t, child)
}

// checkChangedChild checks an update of an instance, if it's a child. A parent can read its children, so anything that
// the owner gives to a child, such as a secret, would be exposed to the parent by accident.
func checkChangedChild(in memdb.Reader, old, updated *model.Instance) error {
	if updated.Parent == "" {
		return nil
	}
	parent := instances.Get(in, "id", updated.Parent)
	if parent == nil {
		return nil
	}

	// The child can keep the secrets that it already has.
	allowed := parent.Spec
	allowed.Secrets = slices.Concat(allowed.Secrets, old.Spec.Secrets)
	if err := checkWithinParent(updated, &allowed); err != nil {
		return err
	}
	return checkSiblings(in, updated)
}

// checkWithinParent rejects a child that has secrets, shares or published ports that its parent doesn't have. It also
// rejects a child that lets other people in, with an SSH key, a shared web app or a public port.
func checkWithinParent(child *model.Instance, parent *model.RunSpec) error {
	for _, s := range child.Spec.Secrets {
		if !slices.ContainsFunc(parent.Secrets, func(ref model.SecretRef) bool { return ref.Name == s.Name }) {
			return beyondParentError(child, "secret "+s.Name)
		}
	}

	for _, s := range child.Spec.Shares {
		if !parent.MountsShare(s.Name) {
			return beyondParentError(child, "share "+s.Name)
		}
	}

	for _, p := range child.Spec.Ports {
		isSamePort := func(other model.Port) bool { return other.IsPublished() && other.Number == p.Number }
		if p.IsPublished() && !slices.ContainsFunc(parent.Ports, isSamePort) {
			return beyondParentError(child, "open port "+p.Number)
		}
	}

	if keys, _ := child.Spec.SplitSSHKeys(); len(keys) > 0 {
		return beyondParentError(child, "its own SSH key")
	}
	if child.AdmitsOthers() {
		return beyondParentError(child, "a shared web app or a public port")
	}
	return nil
}

// checkSiblings rejects a child that depends on a job with a different parent.
func checkSiblings(in memdb.Reader, child *model.Instance) error {
	for _, d := range child.After {
		if job := instances.Get(in, "id", d.ID); job != nil && job.Parent != child.Parent {
			return beyondParentError(child, "a dependency on "+d.Job)
		}
	}
	return nil
}

func beyondParentError(child *model.Instance, what string) error {
	return model.Errorf(model.CodeDenied,
		"%s can't have %s: jobs are limited to the submitting instance's access", child.Name, what).
		Advise("Submit the job from outside, with your own login")
}

// canUseImage reports whether a run token can run an image. The owner's private images contain files from other
// instances, so they're off limits unless the token's instance is running the image or saved it.
func (v View) canUseImage(by Caller, digest string) bool {
	if digest == v.Run(by.Run).Spec.ImageDigest {
		return true
	}

	scope := v.ImportScope(digest, oci.Scope{Workspace: by.Workspace, Owner: by.Principal})
	if scope.Owner == "" { // the image isn't private
		return true
	}

	savedByCaller := func(n *model.ImageName) bool { return n.SavedBy == by.Instance }
	return memdb.Count(imageNames.Scan(v, "digest", digest), savedByCaller) > 0
}

// CheckImageReplacement keeps a run token from replacing or removing an image that its instance didn't save. stored is
// the image's name with its scope prefix.
func (v View) CheckImageReplacement(by Caller, stored string) error {
	old := v.ImageName(stored)
	if by.Run == "" || old == nil {
		return nil
	}

	_, name := oci.CutScope(stored)
	if old.SavedBy != by.Instance {
		return model.Errorf(model.CodeDenied,
			"can't replace image %s: it wasn't saved from inside this instance", name).
			Advise("Choose another name")
	}

	// All tasks of an array run the same code, so if they could replace each other's images, each would end up using
	// the one that was saved last. Setup images are exempt: they're named after their job, and any task can evict them.
	isSetupImage := old.Setup != nil
	savedByOtherTask := old.SavedInScope != v.NameScope(by.Run, "")
	if savedByOtherTask && !isSetupImage {
		return model.Errorf(model.CodeDenied,
			"can't replace image %s: another task or rank of this job saved it", name).
			Advise("Choose a name that's unique to this task or rank")
	}
	return nil
}

// ActiveChildren returns the unfinished jobs that an instance has submitted, oldest first.
func (v View) ActiveChildren(id string) iter.Seq[*model.Instance] {
	return instances.Scan(v, "parent", id)
}

// hasBusyChildren reports whether a run has submitted jobs that keep it from counting as idle. Jobs that are waiting
// for a dependency, or for the run itself to finish, don't count, because they may wait forever.
func (v View) hasBusyChildren(run *model.Run) bool {
	for job := range v.ActiveChildren(cmp.Or(run.JobID(), run.Instance)) {
		if !job.AwaitsDependencies() && !v.waitsForParent(job, run) {
			return true
		}
	}
	return false
}

// waitsForParent reports whether a queued job has to wait for its parent to finish, because the limits or the cluster's
// GPUs wouldn't allow both to run even if nothing else were running.
func (v View) waitsForParent(job *model.Instance, parent *model.Run) bool {
	if job.Status != model.StatusPending {
		return false
	}

	var held, needs RunTotals
	held.Add(&parent.Resources, int64(max(1, parent.Size)))
	needs.Add(&job.Resources, int64(max(1, job.Size)))

	// Check the limits as if the parent were the only active run.
	heldByParent := func(RunScope) RunTotals { return held }
	if checkActiveLimits(v, v.Workspace(job.Workspace), job.Owner, needs, heldByParent) != nil {
		return true
	}

	// The limits allow both, but the cluster may have too few GPUs. MIG slices count as GPUs in both the supply and the
	// demand.
	gpus := int64(memdb.Count(devices.Scan(v, "id"), func(d *gpu.Device) bool { return !d.Missing }))
	return needs.Resources.GPUMilli > 0 && held.plus(needs).Resources.GPUMilli > gpus*gpu.MilliPerDevice
}

// resetIdleParent is called when a child job is submitted or finishes. That counts as activity, so it clears the
// parent's idle state. If the parent is still idle, its node reports that again.
func (t runRules) resetIdleParent(child *model.Instance) {
	if child.Parent == "" {
		return
	}
	parent := instances.Get(t, "id", child.Parent)
	if parent == nil {
		return
	}

	for _, run := range latestRunsOf(t, parent) {
		if !run.Phase.IsActive() || run.Desired == model.RunDesiredStopped {
			continue
		}

		updated := *run
		switch {
		case run.IsIdleInBusyGang || run.IsIdleService():
			// The run is only marked as idle, so clear the mark.
			updated.IsIdleInBusyGang = false
			updated.UnusedSince = time.Time{}
			t.put(&updated)
		case run.IsIdle() && t.view().hasBusyChildren(run):
			// The run is about to be stopped for being idle, so cancel the stop.
			t.withdrawWarning(&updated, model.ReasonIdle, childrenAreActive)
		}
	}
}

const childrenAreActive = "idle stop canceled: its jobs are active"
