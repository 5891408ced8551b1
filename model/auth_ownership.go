package model

// Owned is an object of a workspace that belongs to a user: an instance, a volume or an external run (a program outside
// of the cluster that reports its costs).
type Owned interface {
	Ownership() Ownership
}

// Ownership says to whom an object belongs.
type Ownership struct {
	Workspace string // id
	Owner     string // user; empty: only owners and admins of the workspace decide about the object
	Object    string // kind and name of the object, for messages
}

func (i *Instance) Ownership() Ownership {
	return Ownership{i.Workspace, i.Owner, "instance " + i.Name}
}

func (v *Volume) Ownership() Ownership {
	return Ownership{v.Workspace, v.Owner, "volume " + v.ID + " of instance " + v.Name}
}

// Ownership implements Owned. While the instance of the run exists, callers must check the instance's owner instead.
func (r *Run) Ownership() Ownership {
	return Ownership{r.Workspace, r.User, "the run"}
}
