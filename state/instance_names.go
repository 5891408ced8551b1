package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"berth/model"
	"berth/state/memdb"
)

// The name of an instance is unique among the instances of its owner in a workspace. An ended job gives its name up for
// the owner's next instance, and is renamed: train becomes train-v1, and the next train becomes train-v2. Each
// repository has its own job names (model.Instance.CanShareName), and Lookup decides which job a name means.

// instancesNamed returns the instances of all owners with a name. Deleted ones are left out.
func instancesNamed(in memdb.Reader, workspace, name string) []*model.Instance {
	return slices.Collect(instances.Scan(in, "name", workspace, name))
}

// instancesOf returns an owner's instances with a name, oldest first.
func instancesOf(in memdb.Reader, workspace, owner, name string) []*model.Instance {
	return slices.Collect(instances.Scan(in, "name", workspace, name, owner))
}

// nameHolders returns the instances that prevent another one from having a name.
func nameHolders(in memdb.Reader, inst *model.Instance, name string) []*model.Instance {
	return slices.DeleteFunc(instancesOf(in, inst.Workspace, inst.Owner, name), inst.CanShareName)
}

// InstancesNamed returns the instances of all owners with a name. A task of an array, such as
// train_3, is found even if only its array is stored.
func (v View) InstancesNamed(workspaceID, name string) (all []*model.Instance) {
	arrayName, _, isTask := model.SplitTaskRef(name)
	if !isTask {
		return instancesNamed(v, workspaceID, name)
	}
	for array := range instances.Scan(v, "name", workspaceID, arrayName) {
		if job := InstanceOrTask(v, array.ID+name[len(arrayName):]); job != nil {
			all = append(all, job)
		}
	}
	return all
}

// InstanceByName returns the one of InstancesNamed that has had the name first, or nil. So the result is the same for
// all callers, as the address of a page requires.
func (v View) InstanceByName(workspaceID, name string) *model.Instance {
	return memdb.First(memdb.Filter(slices.Values(v.InstancesNamed(workspaceID, name)), func(i *model.Instance) bool { return !i.IsNamesake }))
}

// ColleagueNameError is the error for a name alone that only colleagues use. named isn't empty.
func ColleagueNameError(name string, named []*model.Instance) *model.Error {
	var refs []string
	for _, inst := range named {
		refs = append(refs, model.OwnedRef(inst.Owner, name))
	}
	return model.Errorf(model.CodeNotFound, "you don't have an instance or job named %q", name).
		Advise("If you meant another user's instance or job, use %s", shortList(slices.Compact(refs)))
}

// claimName gives a name to an instance that gets a new name or a new owner, and that the caller writes afterwards.
func (t instanceRules) claimName(inst *model.Instance) (err error) {
	if inst.EarlierJobs, err = t.freeName(inst, inst.Name); err != nil {
		return err
	}
	for _, name := range namesUsedBy(inst, inst.Name)[1:] {
		if _, err := t.freeName(inst, name); err != nil {
			return err
		}
	}
	inst.IsNamesake = t.isNamesake(inst)
	return nil
}

// namesUsedBy returns a name, followed by the names that an instance's ranks would have under it. The names of tasks
// can't collide with anything.
func namesUsedBy(inst *model.Instance, name string) []string {
	names := []string{name}
	for rank := 0; inst.IsGang() && rank < inst.Size; rank++ {
		names = append(names, model.RankRef(name, rank))
	}
	return names
}

// findNameConflict returns an instance of the same owner that prevents an instance from having a name, or nil.
func findNameConflict(in memdb.Reader, inst *model.Instance, name string) (taken *model.Instance) {
	for _, name := range namesUsedBy(inst, name) {
		taken = cmp.Or(taken, cmp.Or(nameHolders(in, inst, name)...))
	}
	return taken
}

// isNamesake reports whether another instance has had the name of an instance first. A child never gets the address that
// goes with a name, which its owner would trust.
func (t instanceRules) isNamesake(inst *model.Instance) bool {
	hasAddress := func(other *model.Instance) bool { return other.ID != inst.ID && !other.IsNamesake }
	return inst.Parent != "" || t.reservationOf(inst, addressKey(inst.Name)) != nil ||
		memdb.Count(instances.Scan(t, "name", inst.Workspace, inst.Name), hasAddress) > 0
}

// freeName renames the ended job that has a name which its owner wants for another instance, and returns the number in
// the job's new name; 0: the name was free. All other holders of the name cause an error.
func (t instanceRules) freeName(inst *model.Instance, name string) (number int, err error) {
	for _, old := range nameHolders(t, inst, name) {
		switch {
		case old.ID == inst.ID:
		case old.IsPart() || !old.IsEndedJob():
			return 0, t.nameTakenError(old, inst)
		default:
			number = t.retireName(old)
		}
	}
	return number, nil
}

// retireName renames an ended job, and returns the number in its new name.
func (t instanceRules) retireName(old *model.Instance) (number int) {
	name := old.Name
	number = old.EarlierJobs + 1
	for findNameConflict(t, old, earlierName(name, number)) != nil {
		number++
	}

	n := *old
	n.Name = earlierName(name, number)
	n.EarlierJobs = 0
	t.putWithParts(old, &n)
	t.addEventOf("instance.updated", &n, "", "job "+name+" renamed to "+n.Name+" because its name was reused")
	t.result.Notice = fmt.Sprintf("renamed the previous job %s to %s (its files and results are kept)", name, n.Name)
	return number
}

// earlierName returns the name for an ended job that gives up its name. The result has room for the rank of a gang's rank.
func earlierName(name string, number int) string {
	suffix := fmt.Sprintf("-v%d", number)
	return strings.TrimRight(name[:min(len(name), model.MaxInstanceName-len(suffix)-len("-63"))], "-") + suffix
}

// followName renames the volumes that were created for a renamed job.
func (t volumeRules) followName(old, n *model.Instance) {
	for v := range volumes.Scan(t, "job", n.ID) {
		if number, hasName := strings.CutPrefix(v.Name, old.Name); hasName && (number == "" || number[0] == '_') {
			renamed := *v
			renamed.Name = n.Name + number
			t.put(&renamed)
		}
	}
}

// nameTakenError says that the owner of a new instance uses its name already.
func (t instanceRules) nameTakenError(old, inst *model.Instance) error {
	status := strings.ToLower(string(old.Status))
	if dir := old.LocalFolder.Path; dir != "" && dir != inst.LocalFolder.Path {
		status += ", from " + dir
	}

	ref := old.Name
	if len(instancesOf(t, old.Workspace, old.Owner, old.Name)) > 1 {
		ref = old.ID
	}

	switch {
	case old.Owner != t.env.Principal:
		return model.Errorf(model.CodeExists, "%s already has an instance named %s", old.Owner, old.Name).Advise("Rename one of them")
	case old.IsPart():
		return model.Errorf(model.CodeExists, "name %s is already used by a rank of your multi-node job %s", old.Name, old.JobName()).Advise("Choose another name")
	case old.Kind == model.KindJob:
		return model.Errorf(model.CodeExists, "job %s already exists and hasn't finished (%s)", old.Name, status).
			Advise("Choose another name, or stop it first: `berth stop %s --wait`", ref)
	}

	return model.Errorf(model.CodeExists, "instance %s already exists (%s)", old.Name, status).
		Advise("Choose another name, or delete it first: `berth rm %s`", ref)
}
