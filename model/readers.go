package model

import "slices"

// Readers says who may read the log, the sweep values, the metrics and the results of an instance. Readers get no shell,
// no other files, no command, no variables and no secrets.
type Readers string

const (
	ReadersOwner     Readers = ""        // the owner of the instance, and owners and admins of the workspace
	ReadersWorkspace Readers = "members" // also all other members of the workspace
)

// MayLogLogins reports whether the log of an instance may have a token that lets other people in. Servers such as Jupyter
// print their tokens, and berth knows only the tokens that it has made itself.
func (i *Instance) MayLogLogins() bool {
	sharesPages := i.Spec.Page != PageOwner || len(i.Visitors) > 0
	return i.Kind != KindJob || slices.ContainsFunc(i.Spec.Ports, func(p Port) bool { return sharesPages || p.IsPublished() })
}

// CanHaveResults reports whether an instance is a job whose runs have a volume, and so a directory $BERTH_RESULTS.
func (i *Instance) CanHaveResults() bool {
	return i.Kind == KindJob && i.Spec.VolumePath != "" && i.Resources.StorageMiB > 0
}
