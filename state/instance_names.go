package state

import (
	"fmt"
	"slices"
	"strings"

	"berth/model"
	"berth/state/memdb"
)

// Instance names are unique per owner and workspace. When an owner reuses the name of a finished job, that job is
// renamed: train becomes train-v1, and the next train becomes train-v2. Each repository has its own job names (see
// model.Instance.CanShareName), and Lookup decides which job a name refers to.
//
// Several instances in a workspace can thus have the same name, but a URL that's based on the name can lead to only one
// of them. The others are called "namesakes".

// instancesNamed returns every owner's instances with the given name, except deleted ones.
func instancesNamed(in memdb.Reader, workspace, name string) []*model.Instance {
	return slices.Collect(instances.Scan(in, "name", workspace, name))
}

// instancesOf returns one owner's instances with the given name, oldest first.
func instancesOf(in memdb.Reader, workspace, owner, name string) []*model.Instance {
	return slices.Collect(instances.Scan(in, "name", workspace, name, owner))
}

// nameHolders returns the instances that would conflict with inst if it had the given name.
func nameHolders(in memdb.Reader, inst *model.Instance, name string) []*model.Instance {
	return slices.DeleteFunc(instancesOf(in, inst.Workspace, inst.Owner, name), inst.CanShareName)
}

// InstancesNamed returns every owner's instances with the given name. It finds an array task, such as train_3, even if
// the task has no row of its own.
func (v View) InstancesNamed(workspaceID, name string) []*model.Instance {
	arrayName, _, isTask := model.SplitTaskRef(name)
	if !isTask {
		return instancesNamed(v, workspaceID, name)
	}

	// A task's ID is its array's ID with the same suffix as its name, such as _3.
	var tasks []*model.Instance
	taskSuffix := name[len(arrayName):]
	for array := range instances.Scan(v, "name", workspaceID, arrayName) {
		if job := InstanceOrTask(v, array.ID+taskSuffix); job != nil {
			tasks = append(tasks, job)
		}
	}
	return tasks
}

// InstanceByName returns the instance that took the name first, or nil. Unlike Lookup.Find, it gives every caller the
// same result, which URLs depend on.
func (v View) InstanceByName(workspaceID, name string) *model.Instance {
	for _, inst := range v.InstancesNamed(workspaceID, name) {
		if !inst.IsNamesake {
			return inst
		}
	}
	return nil
}

// ColleagueNameError returns the error for an unqualified name that matches only other users' instances. named lists
// those instances and must not be empty.
func ColleagueNameError(name string, named []*model.Instance) *model.Error {
	var refs []string
	for _, inst := range named {
		refs = append(refs, model.OwnedRef(inst.Owner, name))
	}
	return model.Errorf(model.CodeNotFound, "you don't have an instance or job named %q", name).
		Advise("If you meant another user's instance or job, use %s", shortList(slices.Compact(refs)))
}

// claimName frees up inst.Name for an instance that is new, renamed or changing owners. It modifies inst, which the
// caller must then store.
func (t instanceRules) claimName(inst *model.Instance) (err error) {
	inst.EarlierJobs, err = t.freeName(inst, inst.Name)
	if err != nil {
		return err
	}

	rankNames := namesUsedBy(inst, inst.Name)[1:] // the first one is inst.Name, which is already free
	for _, name := range rankNames {
		if _, err := t.freeName(inst, name); err != nil {
			return err
		}
	}

	inst.IsNamesake = t.isNamesake(inst)
	return nil
}

// namesUsedBy returns name, followed by the names that inst's ranks would have if inst is a gang (a multi-node job)
// with that name. The names of array tasks are left out because they can't collide with anything.
func namesUsedBy(inst *model.Instance, name string) []string {
	names := []string{name}
	if !inst.IsGang() {
		return names
	}
	for rank := range inst.Size {
		names = append(names, model.RankRef(name, rank))
	}
	return names
}

// findNameConflict returns an instance that would conflict with inst or its ranks if inst had the given name, or nil.
func findNameConflict(in memdb.Reader, inst *model.Instance, name string) *model.Instance {
	for _, used := range namesUsedBy(inst, name) {
		if holders := nameHolders(in, inst, used); len(holders) > 0 {
			return holders[0]
		}
	}
	return nil
}

// isNamesake reports whether inst can't have the URL that's based on its name, because another instance has that URL or
// it's reserved for someone else. An instance that was submitted from inside a container never has the URL. Otherwise
// code in the container could serve its own content at a URL that the owner trusts.
func (t instanceRules) isNamesake(inst *model.Instance) bool {
	fromContainer := inst.Parent != ""
	if fromContainer || t.reservationOf(inst, hostKey(inst.Name)) != nil {
		return true
	}
	hasURL := func(other *model.Instance) bool { return other.ID != inst.ID && !other.IsNamesake }
	return memdb.Count(instances.Scan(t, "name", inst.Workspace, inst.Name), hasURL) > 0
}

// freeName makes name available to inst by renaming the finished job that has it. It returns the version number in that
// job's new name, or 0 if the name was already free. It fails if anything other than a finished job has the name.
func (t instanceRules) freeName(inst *model.Instance, name string) (number int, err error) {
	for _, old := range nameHolders(t, inst, name) {
		if old.ID == inst.ID {
			continue
		}

		// A job keeps waiting if its setup image couldn't be saved. Users retry by submitting the job again, so the new
		// job replaces the waiting one.
		if !old.IsPart() && !old.IsEndedJob() && hasFailedSetup(t, old) {
			t.stop(old, model.ReasonStopRequested, "replaced after its setup failed")
			number = t.retireName(instances.Get(t, "id", old.ID))
			continue
		}

		canRetire := old.IsEndedJob() || isReplaceableSetup(old, inst)
		if old.IsPart() || !canRetire {
			return 0, t.nameTakenError(old, inst)
		}
		number = t.retireName(old)
	}
	return number, nil
}

// retireName renames a finished job to NAME-vNUMBER and returns the number.
func (t instanceRules) retireName(old *model.Instance) (number int) {
	name := old.Name
	number = old.EarlierJobs + 1 // EarlierJobs is the version number that old's predecessor got, or 0
	for findNameConflict(t, old, versionedName(name, number)) != nil {
		number++
	}

	renamed := *old
	renamed.Name = versionedName(name, number)
	renamed.EarlierJobs = 0
	t.putWithParts(old, &renamed)

	t.addEventOf("instance.updated", &renamed, "",
		"job "+name+" renamed to "+renamed.Name+" because its name was reused")
	t.result.Notice = fmt.Sprintf("renamed the previous job %s to %s (its files and results are kept)",
		name, renamed.Name)
	return number
}

// versionedName returns the new name for a finished job whose name is being reused. It truncates name as needed to
// leave space for the version and for a rank suffix.
func versionedName(name string, number int) string {
	suffix := fmt.Sprintf("-v%d", number)
	maxLen := model.MaxInstanceName - len(suffix) - len("-63") // the longest rank suffix
	if len(name) > maxLen {
		name = name[:maxLen]
	}
	return strings.TrimRight(name, "-") + suffix
}

// followName renames the volumes that were created for a renamed job.
func (t volumeRules) followName(old, job *model.Instance) {
	for v := range volumes.Scan(t, "job", job.ID) {
		// A volume is named after the job, or after one of its tasks, as in train_3.
		taskSuffix, ok := strings.CutPrefix(v.Name, old.Name)
		if ok && (taskSuffix == "" || taskSuffix[0] == '_') {
			renamed := *v
			renamed.Name = job.Name + taskSuffix
			t.put(&renamed)
		}
	}
}

// nameTakenError returns the error for when inst can't have a name because old already has it.
func (t instanceRules) nameTakenError(old, inst *model.Instance) error {
	status := strings.ToLower(string(old.Status))
	if dir := old.LocalFolder.Path; dir != "" && dir != inst.LocalFolder.Path {
		status += ", from " + dir
	}

	// Suggested commands use the ID if the name is ambiguous.
	ref := old.Name
	if len(instancesOf(t, old.Workspace, old.Owner, old.Name)) > 1 {
		ref = old.ID
	}

	switch {
	case old.Owner != t.env.Principal:
		return model.Errorf(model.CodeExists, "%s already has an instance named %s", old.Owner, old.Name).
			Advise("Rename one of them")
	case old.IsPart():
		return model.Errorf(model.CodeExists, "name %s is already used by a rank of your multi-node job %s",
			old.Name, old.JobName()).Advise("Choose another name")
	case old.Kind == model.KindJob:
		return model.Errorf(model.CodeExists, "job %s already exists and hasn't finished (%s)", old.Name, status).
			Advise("Choose another name, or stop it first: `berth stop %s --wait`", ref)
	}

	return model.Errorf(model.CodeExists, "instance %s already exists (%s)", old.Name, status).
		Advise("Choose another name, or delete it first: `berth rm %s`", ref)
}
