package api

import (
	"slices"
	"strings"

	"berth/model"
	"berth/state"
)

// Find returns the result of lookUp, which is the zero value if the object doesn't exist. This server may be behind the
// leader and not have seen a new object yet. So if a write request finds nothing, Find syncs the view with the leader
// and calls lookUp again. That happens at most once per view.
func Find[T comparable](v *View, lookUp func() T) (T, error) {
	var none T
	found := lookUp()
	if found != none || v.verify == nil {
		return found, nil
	}

	verified, err := v.verify()
	if err != nil {
		return none, err
	}

	v.View = verified
	v.verify = nil
	return lookUp(), nil
}

// FindInstance finds an instance by ID, or by NAME or OWNER/NAME within a workspace. The result can also be a job that
// consists of several instances: an array of similar tasks, or a gang, whose members run together.
func (v *View) FindInstance(ref, workspaceRef string) (*model.Instance, error) {
	inst, err := Find(v, func() *model.Instance {
		if inst := v.Instance(ref); inst != nil && v.CanSee(inst.Workspace) {
			return inst
		}
		if w := v.VisibleWorkspace(workspaceRef); w != nil {
			return v.findByName(w.ID, ref)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	// A caller inside a container can only see its own instance and that instance's jobs.
	if v.Hides(inst) {
		return nil, model.Errorf(model.CodeNotFound, "this instance has no job named %q", ref).
			Advise("For your other instances and jobs, run the command outside")
	}
	if inst == nil {
		return nil, v.explainMissingInstance(ref, workspaceRef)
	}
	return inst, nil
}

// explainMissingInstance returns the most helpful error for a ref that FindInstance didn't find.
func (v *View) explainMissingInstance(ref, workspaceRef string) error {
	w, err := v.FindWorkspaceOfName("instance", ref, workspaceRef)
	if err != nil {
		return err
	}
	if _, refusal := v.Lookup(w.ID).Find(v.View, ref); refusal != nil { // for example, the name is ambiguous
		return refusal
	}
	if named := v.InstancesNamed(w.ID, ref); len(named) > 0 {
		return state.ColleagueNameError(ref, named)
	}

	// ref may be a misspelled array task, such as sweep[3].
	arrayName := ""
	if i := strings.LastIndexAny(ref, "-_[:."); i >= 0 {
		arrayName = ref[:i]
	}
	if array := v.findByName(w.ID, arrayName); array != nil && array.JobArray != nil {
		firstTask := model.TaskRef(array.Name, array.JobArray.Layout().Number(0))
		return model.Errorf(model.CodeNotFound, "task %[2]q not found in array %[1]s", array.Name, ref).
			Advise("Task names look like %s. To list them: `berth ps -a --array %s`", firstTask, array.Name)
	}

	// The instance may be in one of the caller's other workspaces.
	for other := range v.VisibleWorkspaces() {
		if v.findByName(other.ID, ref) != nil {
			return model.Errorf(model.CodeNotFound, "instance or job %q not found in workspace %s", ref, w.Slug).
				Advise("It's in workspace %s, so add -w %[1]s", other.Slug)
		}
	}

	return model.Errorf(model.CodeNotFound, "instance or job %q not found in workspace %s", ref, w.Slug).
		Advise("To list instances and jobs: `berth ps -a`")
}

// findByName returns the instance that ref names, or nil. ref is OWNER/NAME, or just NAME for the caller's own
// instance.
func (v *View) findByName(workspaceID, ref string) *model.Instance {
	owner, name := model.SplitOwnedRef(ref)
	inst, refusal := v.Lookup(workspaceID).Find(v.View, ref)
	if inst != nil {
		return inst
	}
	if refusal != nil || owner != "" {
		return nil // don't guess if the lookup refused the name (as ambiguous, say), or if ref names the owner
	}

	// The caller has no instance with this name, so try a colleague's if that's allowed.
	if named := v.InstancesNamed(workspaceID, name); len(named) == 1 && v.CanOmitOwner() {
		return named[0]
	}
	return nil
}

// Lookup returns the workspace, user and repository in which the caller's instance names are resolved.
func (v *View) Lookup(workspaceID string) state.Lookup {
	return state.Lookup{
		Workspace:  workspaceID,
		User:       v.Caller.User,
		Scope:      v.NameScope,
		HidesPaths: v.Caller.CheckContents() != nil,
	}
}

// NeedsID reports whether the caller must refer to an instance by ID. Job names are scoped to a repository, so a name
// from another repository can be ambiguous or lead to a different instance.
func (v *View) NeedsID(inst *model.Instance) bool {
	if inst.LocalFolder.Scope == v.NameScope { // the caller is in the instance's repository
		return false
	}

	// For a job that one of the caller's instances submitted, assume so without looking. Every task of an array may
	// have submitted a job with this name, and the lookup would read them all.
	submittedByInstance := inst.Parent != ""
	callerInRepository := v.NameScope != ""
	if submittedByInstance && callerInRepository && inst.Owner == v.Caller.User {
		return true
	}

	found, refusal := v.Lookup(inst.Workspace).Find(v.View, model.OwnedRef(inst.Owner, inst.JobName()))
	leadsElsewhere := found != nil && found.ID != inst.JobID()
	return refusal != nil || leadsElsewhere
}

// CanOmitOwner reports whether the caller can refer to another user's instance by its bare name, if that name is
// unique. Only root, the operators' account, can. Otherwise, someone who had just deleted their own "train" could go on
// to read or delete a colleague's "train" by accident.
func (v *View) CanOmitOwner() bool { return v.Caller.User == "root" }

// FindOwnInstance is like FindInstance, but also checks that the caller can read and change the instance's contents,
// such as files and logs. For a gang (a job with several members that run together), it returns the first member.
func (v *View) FindOwnInstance(ref, workspaceRef string) (*model.Instance, error) {
	inst, err := v.FindInstance(ref, workspaceRef)
	if err != nil {
		return nil, err
	}
	return state.FirstRank(v.View, inst), v.CheckOwner(inst)
}

// FindRun finds a run by ID. It returns CodeNotFound if the run doesn't exist or the caller can't see it.
func (v *View) FindRun(id string) (*model.Run, error) {
	run, err := Find(v, func() *model.Run {
		if run := v.Run(id); run != nil && v.CanSee(run.Workspace) && !v.HidesRun(run) {
			return run
		}
		return nil
	})
	if run != nil || err != nil {
		return run, err
	}
	return nil, model.Errorf(model.CodeNotFound, "run %q not found", id).Advise("To list runs: `berth ps --runs`")
}

// SelectNodes returns the node whose ID or name is ref, or all nodes if ref is empty.
func (v *View) SelectNodes(ref string) ([]*model.Node, error) {
	if ref == "" {
		return slices.Collect(v.Nodes()), nil
	}
	n, err := v.FindNode(ref)
	return []*model.Node{n}, err
}

// FindNode finds a node by ID or name.
func (v *View) FindNode(ref string) (*model.Node, error) {
	n, err := Find(v, func() *model.Node {
		if n := v.Node(ref); n != nil {
			return n
		}
		for n := range v.Nodes() {
			if n.Name == ref {
				return n
			}
		}
		return nil
	})
	if n != nil || err != nil {
		return n, err
	}
	return nil, model.Errorf(model.CodeNotFound, "node %q not found", ref).
		Advise("To list nodes: `berth admin node ls`")
}

// The following methods match IDs case-insensitively, since some clients write UUIDs in upper case. A handler must call
// model.CanonicalID itself before it puts an ID from the request into a command or compares it with another ID.

// Workspace returns the workspace with the given ID, ignoring case, or nil.
func (v *View) Workspace(id string) *model.Workspace { return v.View.Workspace(model.CanonicalID(id)) }

// Instance returns the instance with the given ID, ignoring case, or nil. It also finds waiting and finished array
// tasks, which have no row in the state.
func (v *View) Instance(id string) *model.Instance {
	return state.InstanceOrTask(v.View, model.CanonicalID(id))
}

// Run returns the run with the given ID, ignoring case, or nil.
func (v *View) Run(id string) *model.Run { return v.View.Run(model.CanonicalID(id)) }

// Node returns the node with the given ID, ignoring case, or nil.
func (v *View) Node(id string) *model.Node { return v.View.Node(model.CanonicalID(id)) }

// Project returns the project with the given ID, ignoring case, or nil.
func (v *View) Project(id string) *model.Project { return v.View.Project(model.CanonicalID(id)) }

// Volume returns the volume with the given ID, ignoring case, or nil.
func (v *View) Volume(id string) *model.Volume { return v.View.Volume(model.CanonicalID(id)) }

// ServerAgent returns the local node's agent or, failing that, the agent of any reachable server. The agent is the part
// of berthd that manages a node's containers.
func (v *View) ServerAgent() (model.NodeService, error) {
	agent, localErr := v.Service.Cluster.Node(v.NodeID)
	if localErr == nil {
		return agent, nil
	}

	for n := range v.Nodes() {
		if n.Role != model.NodeServer {
			continue
		}
		if agent, err := v.Service.Cluster.Node(n.ID); err == nil {
			return agent, nil
		}
	}
	return nil, localErr
}
