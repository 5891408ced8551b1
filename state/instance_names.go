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
// the owner's next instance, and is renamed: train becomes train-v1, and the next train becomes train-v2.

// instancesNamed returns the instances of all owners with a name, and then the whole gangs. Deleted ones are left out.
func instancesNamed(in memdb.Reader, workspace, name string) []*model.Instance {
	all := slices.Collect(instances.Scan(in, "name", workspace, name))
	group := ""
	for job := range instances.Scan(in, "gangname", workspace, name) {
		if job.Group != group {
			group, all = job.Group, append(all, findGang(in, model.GangID(job.Group)))
		}
	}
	return all
}

// instanceOf returns the instance or the whole gang of an owner with a name, or nil.
func instanceOf(in memdb.Reader, workspace, owner, name string) *model.Instance {
	if inst := memdb.First(instances.Scan(in, "name", workspace, name, owner)); inst != nil {
		return inst
	}
	if job := memdb.First(instances.Scan(in, "gangname", workspace, name, owner)); job != nil {
		return findGang(in, model.GangID(job.Group))
	}
	return nil
}

// InstancesNamed returns the instances and the whole gangs of all owners with a name. A task of an array, such as
// train_3, is found even if only its array is stored.
func (v View) InstancesNamed(workspaceID, name string) (all []*model.Instance) {
	arrayName, number, isTask := model.SplitTaskRef(name)
	if !isTask {
		return instancesNamed(v, workspaceID, name)
	}
	for array := range instances.Scan(v, "name", workspaceID, arrayName) {
		if job := InstanceOrTask(v, model.TaskRef(array.ID, number)); job != nil {
			all = append(all, job)
		}
	}
	return all
}

// InstanceOf returns the one of InstancesNamed that belongs to an owner, or nil.
func (v View) InstanceOf(workspaceID, owner, name string) *model.Instance {
	return memdb.First(memdb.Filter(slices.Values(v.InstancesNamed(workspaceID, name)), func(i *model.Instance) bool { return i.Owner == owner }))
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
		Advise("If you meant another user's instance or job, use %s", shortList(refs))
}

// claimName gives a name to an instance that gets a new name or a new owner, and that the caller writes afterwards.
func (t instanceRules) claimName(inst *model.Instance) (err error) {
	if inst.Group != "" && inst.Rank == 0 {
		inst.EarlierJobs, err = t.freeName(inst, inst.JobName())
	}
	earlier, jobErr := t.freeName(inst, inst.Name)
	inst.EarlierJobs, inst.IsNamesake = max(inst.EarlierJobs, earlier), t.isNamesake(inst)
	return cmp.Or(err, jobErr)
}

// isNamesake reports whether another instance has had the name of an instance first.
func (t instanceRules) isNamesake(inst *model.Instance) bool {
	hasAddress := func(other *model.Instance) bool { return other.ID != inst.ID && !other.IsNamesake }
	return memdb.Count(instances.Scan(t, "name", inst.Workspace, inst.Name), hasAddress) > 0
}

// freeName renames the ended job that has a name which its owner wants for another instance, and returns the number in
// the job's new name; 0: the name was free. All other holders of the name cause an error.
func (t instanceRules) freeName(inst *model.Instance, name string) (number int, err error) {
	old := instanceOf(t, inst.Workspace, inst.Owner, name)
	if old == nil || old.ID == inst.ID {
		return 0, nil
	}
	jobs := slices.Collect(namedInstances(t, old.ID))
	isGangRank := old.Group != "" && !old.IsGang()
	if isGangRank || slices.ContainsFunc(jobs, func(job *model.Instance) bool { return !job.IsEndedJob() }) {
		return 0, t.nameTakenError(old)
	}
	number = jobs[0].EarlierJobs + 1
	for !t.isFreeFor(jobs, earlierName(name, number)) {
		number++
	}
	newName := earlierName(name, number)
	for _, job := range jobs {
		n := *job
		n.Name, n.EarlierJobs = newName+strings.TrimPrefix(job.Name, name), 0
		n.IsNamesake = t.isNamesake(&n)
		t.put(&n)
		t.followName(job, &n)
		t.addEventOf("instance.updated", &n, "", "job "+job.Name+" renamed to "+n.Name+" because its name was reused")
	}
	t.result.Notice = fmt.Sprintf("renamed the previous job %s to %s (its files and results are kept)", name, newName)
	return number, nil
}

// earlierName returns the name for an ended job that gives up its name. The result has room for the rank of a gang's rank.
func earlierName(name string, number int) string {
	suffix := fmt.Sprintf("-v%d", number)
	return strings.TrimRight(name[:min(len(name), model.MaxInstanceName-len(suffix)-len("-63"))], "-") + suffix
}

// isFreeFor reports whether a job, or all ranks of a gang, can be renamed to a name.
func (t instanceRules) isFreeFor(jobs []*model.Instance, name string) bool {
	return !slices.ContainsFunc(jobs, func(job *model.Instance) bool {
		rank := strings.TrimPrefix(job.Name, job.JobName())
		return instanceOf(t, job.Workspace, job.Owner, name) != nil || instanceOf(t, job.Workspace, job.Owner, name+rank) != nil
	})
}

// followName renames the volumes and the stored jobs of a renamed instance.
func (t instanceRules) followName(old, n *model.Instance) {
	t.volumes.followInstance(n)
	for v := range volumes.Scan(t, "job", n.ID) {
		if number, hasName := strings.CutPrefix(v.Name, old.Name); hasName && (number == "" || number[0] == '_') {
			renamed := *v
			renamed.Name = n.Name + number
			t.volumes.put(&renamed)
		}
	}
	for job := range storedTasks(t, n.ID) {
		_, number, _ := model.SplitTaskRef(job.ID)
		renamed := *job
		renamed.Name = model.TaskRef(n.Name, number)
		t.put(&renamed)
	}
}

// nameTakenError says that the owner of a new instance uses its name already.
func (t instanceRules) nameTakenError(old *model.Instance) error {
	status := strings.ToLower(string(old.Status))
	switch {
	case old.Owner != t.env.Principal:
		return model.Errorf(model.CodeExists, "%s already has an instance named %s", old.Owner, old.Name).Advise("Rename one of them")
	case old.Group != "" && !old.IsGang():
		return model.Errorf(model.CodeExists, "name %s is already used by a rank of your multi-node job %s", old.Name, old.JobName()).Advise("Choose another name")
	case old.Kind == model.KindJob:
		return model.Errorf(model.CodeExists, "job %s already exists and hasn't finished (%s)", old.Name, status).
			Advise("Choose another name, or stop it first: `berth stop %s --wait`", old.Name)
	}
	return model.Errorf(model.CodeExists, "instance %s already exists (%s)", old.Name, status).
		Advise("Choose another name, or delete it first: `berth rm %s`", old.Name)
}
