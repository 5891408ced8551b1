package state

import (
	"cmp"
	"slices"
	"strings"

	"berth/model"
	"berth/state/memdb"
)

// Lookup resolves instance names for one user. It's the only place that decides which instance a name refers to.
type Lookup struct {
	Workspace string
	User      string
	// Scope is the repository that the user is working in (see model.LocalFolder), or empty if there is none.
	Scope string
	// HidesPaths keeps the user's local directories out of errors.
	HidesPaths bool
}

// Find returns the instance that ref refers to. ref is NAME or OWNER/NAME. Both results are nil if the owner has no
// instance with that name.
//
// Jobs from different repositories can have the same name, so the result depends on where the user is:
//
//   - Inside a repository, it's that repository's job, or failing that, an instance that belongs to no repository.
//   - Outside a repository, it's the newest instance with the name, if that's the only one or belongs to no repository.
//     Otherwise the name is ambiguous.
//
// For a colleague's job that isn't in the user's repository, the second rule applies, because the colleague may be
// working in a fork.
func (l Lookup) Find(in memdb.Reader, ref string) (*model.Instance, *model.Error) {
	owner, name := model.SplitOwnedRef(ref)
	owner = cmp.Or(owner, l.User)
	candidates := instancesOrTasksOf(in, l.Workspace, owner, name)
	if len(candidates) == 0 {
		return nil, nil
	}
	inRepository := l.Scope != ""
	if inRepository {
		if job := inScope(candidates, l.Scope); job != nil {
			return job, nil
		}
	}

	// Prefer instances that weren't submitted from inside a container, so that a container can't make its owner's
	// names ambiguous.
	fromContainer := func(i *model.Instance) bool { return i.Parent != "" }
	fromUser := func(i *model.Instance) bool { return i.Parent == "" }
	if slices.ContainsFunc(candidates, fromUser) {
		candidates = slices.DeleteFunc(candidates, fromContainer)
	}

	// The user is in a repository that has no such job, so only an instance that belongs to no repository can match.
	// JobScope is empty for those, which include all interactive instances.
	if inRepository && owner == l.User {
		for _, inst := range candidates {
			if inst.JobScope() == "" {
				return inst, nil
			}
		}
		return nil, model.Errorf(model.CodeNotFound, "this repository has no job named %q", name).
			Advise("For another repository's job, change to its directory or use its ID: %s",
				l.describe(in, candidates))
	}

	// The user is outside a repository, or is asking for a colleague's job.
	if newest := candidates[len(candidates)-1]; len(candidates) == 1 || newest.JobScope() == "" {
		return newest, nil
	}
	return nil, model.Errorf(model.CodeConflict, "%s is ambiguous: the name is used in %d places",
		ref, len(candidates)).
		Advise("Change to the job's directory, or use its ID: %s", l.describe(in, candidates))
}

// describe lists the candidates for an error message, newest first.
func (l Lookup) describe(in memdb.Reader, candidates []*model.Instance) string {
	var choices []string
	for _, inst := range slices.Backward(candidates) {
		facts := strings.ToLower(inst.JobStatus())
		if inst.Parent != "" {
			facts += ", submitted from inside an instance"
		} else if dir := JobOf(in, inst).LocalFolder.Path; dir != "" && inst.Owner == l.User && !l.HidesPaths {
			facts += ", from " + dir
		}
		choices = append(choices, inst.ID+" ("+facts+")")
	}
	return shortList(choices)
}

// instancesOrTasksOf returns an owner's instances with the given name, oldest first. Unlike instancesOf, it also finds
// an array task such as train_3.
func instancesOrTasksOf(in memdb.Reader, workspace, owner, name string) (tasks []*model.Instance) {
	arrayName, _, isTask := model.SplitTaskRef(name)
	if !isTask {
		return instancesOf(in, workspace, owner, name)
	}

	for _, array := range instancesOf(in, workspace, owner, arrayName) {
		// A task's ID is its array's ID plus the same suffix as in its name.
		if task := InstanceOrTask(in, array.ID+name[len(arrayName):]); task != nil {
			tasks = append(tasks, task)
		}
	}
	return tasks
}

// inScope returns the first of the instances that belongs to the given repository, or nil.
func inScope(candidates []*model.Instance, scope string) *model.Instance {
	for _, inst := range candidates {
		if inst.LocalFolder.Scope == scope {
			return inst
		}
	}
	return nil
}

// withUniqueName rewrites the berth commands in text to use the instance's ID if its name is ambiguous, so that they
// are safe to run from any directory.
func withUniqueName(in memdb.Reader, inst *model.Instance, text string) string {
	if inst == nil || inst.JobScope() == "" || !strings.Contains(text, "berth ") {
		return text
	}
	sameName := instancesOf(in, inst.Workspace, inst.Owner, inst.JobName())
	if slices.ContainsFunc(sameName, inst.CanShareName) {
		return inst.WithID(text)
	}
	return text
}
