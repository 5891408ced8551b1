package model

import "slices"

// Owned is an object in a workspace that belongs to a user: an instance, a volume or an external run (a process outside
// the cluster that reports its costs).
type Owned interface {
	Ownership() Ownership
}

// Ownership says who an object belongs to.
type Ownership struct {
	// Workspace is the ID of the object's workspace.
	Workspace string
	// Owner is the user who owns the object. If it's empty, only the workspace's owners and admins control it.
	Owner string
	// Object describes the object for use in messages, such as "instance train".
	Object string
}

// Ownership implements Owned.
func (i *Instance) Ownership() Ownership {
	return Ownership{i.Workspace, i.Owner, i.KindAndName()}
}

// Ownership implements Owned.
func (v *Volume) Ownership() Ownership {
	return Ownership{v.Workspace, v.Owner, "the volume of " + v.Name}
}

// Ownership implements Owned. If the run belongs to an instance that still exists, callers must check the instance's
// Ownership instead.
func (r *Run) Ownership() Ownership {
	return Ownership{r.Workspace, r.User, "the run"}
}

// WebAccess says who can open an instance's web apps, in addition to the users in Instance.WebUsers.
type WebAccess string

const (
	WebOwner   WebAccess = ""        // the instance's owner, and the workspace's owners and admins
	WebMembers WebAccess = "members" // all members of the workspace
	WebPublic  WebAccess = "public"  // anyone, without a login
)

// ResultsAccess says who can read an instance's log, sweep values, metrics and results. It doesn't give access to a
// shell, other files, the command, environment variables or secrets.
type ResultsAccess string

const (
	ResultsOwner   ResultsAccess = ""        // the instance's owner, and the workspace's owners and admins
	ResultsMembers ResultsAccess = "members" // all members of the workspace
)

// SortedUsers returns the users sorted and without duplicates, as Instance.WebUsers stores them.
func SortedUsers(users []string) []string {
	sorted := slices.Sorted(slices.Values(users))
	return slices.Compact(sorted)
}

// MayLogTokens reports whether the instance's log might contain a token that would let other people in. Servers such
// as Jupyter print their tokens, and berth only recognizes the tokens that it generated itself.
func (i *Instance) MayLogTokens() bool {
	if i.Kind != KindJob {
		return true
	}

	// For a job, a token only matters if other people can reach one of its ports.
	sharesWebApps := i.Spec.WebAccess != WebOwner || len(i.WebUsers) > 0
	return slices.ContainsFunc(i.Spec.Ports, func(p Port) bool { return sharesWebApps || p.IsPublished() })
}
