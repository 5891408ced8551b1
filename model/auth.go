package model

import "slices"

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
	return Ownership{v.Workspace, v.Owner, "the volume of " + v.Name}
}

// Ownership implements Owned. While the instance of the run exists, callers must check the instance's owner instead.
func (r *Run) Ownership() Ownership {
	return Ownership{r.Workspace, r.User, "the run"}
}

// WebAccess says who can open the web apps that an instance serves, besides the users in Instance.WebUsers.
type WebAccess string

const (
	WebOwner   WebAccess = ""        // the owner of the instance, and owners and admins of the workspace
	WebMembers WebAccess = "members" // all members of the workspace
	WebPublic  WebAccess = "public"  // anyone, without a login
)

// ResultsAccess says who may read the log, the sweep values, the metrics and the results of an instance. Readers get no shell,
// no other files, no command, no variables and no secrets.
type ResultsAccess string

const (
	ResultsOwner   ResultsAccess = ""        // the owner of the instance, and owners and admins of the workspace
	ResultsMembers ResultsAccess = "members" // also all other members of the workspace
)

// SortedUsers returns the users sorted and without duplicates, as Instance.WebUsers stores them.
func SortedUsers(users []string) []string { return slices.Compact(slices.Sorted(slices.Values(users))) }

// MayLogLogins reports whether the log of an instance may have a token that lets other people in. Servers such as Jupyter
// print their tokens, and berth knows only the tokens that it has made itself.
func (i *Instance) MayLogLogins() bool {
	sharesWebApps := i.Spec.WebAccess != WebOwner || len(i.WebUsers) > 0
	return i.Kind != KindJob || slices.ContainsFunc(i.Spec.Ports, func(p Port) bool { return sharesWebApps || p.IsPublished() })
}
