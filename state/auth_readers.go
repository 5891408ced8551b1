package state

import (
	"cmp"

	"berth/model"
	"berth/state/memdb"
)

// An instance can share its results with the workspace (Instance.ResultsAccess). A "reader" is a member who can then
// read the log, sweep values, metrics and results of a colleague's instance.

// CheckReader returns an error unless the caller can read an instance's results, metrics and sweep values (the
// parameters of an array's tasks), or the results on a volume.
func (v View) CheckReader(by Caller, x model.Owned) error {
	denial := checkOwner(v, by, x)
	if denial == nil {
		return nil
	}

	// Results are never shared with run tokens or non-members.
	if by.Run != "" || roleOf(v, by, x.Ownership().Workspace) == "" {
		return denial
	}

	inst := instanceOfResults(v, x)
	if inst == nil {
		return denial
	}
	if inst.ResultsAccess != model.ResultsMembers {
		return model.ErrorOf(denial).
			Advise("To share the results with the workspace, ask %s to run `berth set %s --access results=members`",
				inst.Owner, inst.JobName())
	}
	return nil
}

// CanReadCollected reports whether the caller can read the "collected" results of an instance or volume, and the names
// of the files that were left out of them. Collected results are files that berth picked from a job's working
// directory. No user chose them, so they may hold anything, and are shared only if the owner has opted in.
func (v View) CanReadCollected(by Caller, x model.Owned) bool {
	if checkOwner(v, by, x) == nil {
		return true
	}
	return v.CheckReader(by, x) == nil && instanceOfResults(v, x).SharesCollected
}

// CheckLogReader returns an error unless the caller can read an instance's log. It's stricter than CheckReader, because
// a log that may contain login tokens is never shared.
func (v View) CheckLogReader(by Caller, inst *model.Instance) error {
	// A log may contain the login token of an app on a public port. Check the active run too: a port that was made
	// private stays open while its node is unreachable, and the same token works if the port is made public again.
	run := v.Run(inst.Run)
	startedPublic := run != nil && run.Phase.IsActive() && len(run.Spec.PublicPorts()) > 0

	if inst.MayLogTokens() || startedPublic {
		if err := v.CheckOwner(by, inst); err != nil {
			return model.ErrorOf(err).
				Advise("Logs from interactive instances and jobs with exposed ports can't be shared, since apps like Jupyter print login tokens")
		}
	}
	return v.CheckReader(by, inst)
}

// instanceOfResults returns the instance or array whose ResultsAccess setting applies to x, which is an instance or a
// volume. It returns nil if that instance was deleted, or if the volume now has a different owner.
func instanceOfResults(in memdb.Reader, x model.Owned) (inst *model.Instance) {
	switch x := x.(type) {
	case *model.Instance:
		inst = JobOf(in, x)
	case *model.Volume:
		if !isBackupForBrowsing(x) {
			inst = instances.Get(in, "id", cmp.Or(x.Array, x.Instance))
		}
	}

	if inst == nil || inst.Desired == model.DesiredDeleted || inst.Owner != x.Ownership().Owner {
		return nil
	}
	return inst
}

// IsOpenTo reports whether the results of an instance or volume belong to user, or are shared with the workspace.
// Unlike CheckReader, it ignores admin rights, because an admin's access has to be audited.
func IsOpenTo(in memdb.Reader, user string, x model.Owned) bool {
	inst := instanceOfResults(in, x)
	return inst != nil && (inst.Owner == user || inst.ResultsAccess == model.ResultsMembers)
}

// AreCollectedOpenTo is like IsOpenTo, for the collected results (see CanReadCollected).
func AreCollectedOpenTo(in memdb.Reader, user string, x model.Owned) bool {
	if !IsOpenTo(in, user, x) {
		return false
	}
	inst := instanceOfResults(in, x)
	return inst.Owner == user || inst.SharesCollected
}

// isSharedByOwner reports whether inst's results are shared with the workspace, and the current command comes from the
// owner in person. Code in one of the owner's containers can't make that decision for them.
func (t *entryTx) isSharedByOwner(inst *model.Instance) bool {
	fromContainer := t.env.Run != ""
	return inst.ResultsAccess == model.ResultsMembers && t.env.Principal == inst.Owner && !fromContainer
}
