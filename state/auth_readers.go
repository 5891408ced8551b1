package state

import (
	"cmp"

	"berth/model"
	"berth/state/memdb"
)

// A reader is a member of the workspace who reads the log, the sweep values, the metrics and the results of a colleague's
// instance, because the instance has the option readers.

// CheckReader refuses callers who may not read the sweep values, the metrics and the results of an instance, or the
// results on a volume.
func (v View) CheckReader(by Caller, x model.Owned) error {
	denial := checkOwner(v, by, x)
	if denial == nil || by.Run != "" || roleOf(v, by, x.Ownership().Workspace) == "" {
		return denial
	}

	switch inst := instanceOfResults(v, x); {
	case inst == nil:
		return denial
	case inst.ResultsAccess != model.ResultsMembers:
		return model.ErrorOf(denial).
			Advise("To share the results with the workspace, ask %s to run `berth set %s --access results=members`", inst.Owner, inst.JobName())
	}
	return nil
}

// CheckLogReader refuses callers who may not read the log of an instance.
func (v View) CheckLogReader(by Caller, inst *model.Instance) error {
	run := v.Run(inst.Run)
	stillPublic := run != nil && run.Phase.IsActive() && len(run.Spec.PublicPorts()) > 0 // a closed port stays open until a restart
	if (inst.MayLogLogins() || stillPublic) && checkOwner(v, by, inst) != nil {
		return model.ErrorOf(checkOwner(v, by, inst)).
			Advise("Logs from interactive instances and jobs with exposed ports can't be shared, since apps like Jupyter print login tokens")
	}
	return v.CheckReader(by, inst)
}

// instanceOfResults returns the instance or array whose option readers applies to an instance or a volume; nil: it is
// deleted, or the volume has another owner now.
func instanceOfResults(in memdb.Reader, x model.Owned) (inst *model.Instance) {
	switch x := x.(type) {
	case *model.Instance:
		inst = JobOf(in, x)
	case *model.Volume:
		if x.ShowsBackup == "" {
			inst = instances.Get(in, "id", cmp.Or(x.Array, x.Instance))
		}
	}

	if inst == nil || inst.Desired == model.DesiredDeleted || inst.Owner != x.Ownership().Owner {
		return nil
	}
	return inst
}

// IsOpenTo reports whether the results of an instance or on a volume belong to a user, or are open to the workspace. The
// rights of admins don't count, because an admin's access needs an audit record.
func IsOpenTo(in memdb.Reader, user string, x model.Owned) bool {
	inst := instanceOfResults(in, x)
	return inst != nil && (inst.Owner == user || inst.ResultsAccess == model.ResultsMembers)
}
