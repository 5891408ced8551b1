package state

import (
	"cmp"
	"reflect"
	"slices"
	"time"

	"berth/model"
)

// This file is the part of keepSafeSettings that merges an instance from a snapshot (old) with the same instance in the
// state that's being replaced (current).

// mergeInstance keeps an instance's narrower access, longer time limits and later deletion times.
func (t restorer) mergeInstance(present View, old *model.Instance) {
	current := present.Instance(old.JobID())
	if current == nil {
		// The instance was deleted after the snapshot, so its last settings are unknown. To be safe, only its owner
		// gets access to its web app and results.
		current = new(*old)
		current.Spec.WebAccess = model.WebOwner
		current.WebUsers = nil
		current.ResultsAccess = model.ResultsOwner
	}

	merged := *old
	keepNarrowerAccess(&merged, current)
	keepLongerLimits(&merged, current)
	keepLaterDeletion(&merged, current, t.at)

	// ChangedFields covers only the fields that users set directly, so compare the other merged fields too.
	othersChanged := !merged.KeptUntil.Equal(old.KeptUntil) || merged.SharesCollected != old.SharesCollected
	if len(old.ChangedFields(&merged)) > 0 || othersChanged {
		t.instances.put(&merged)
		t.volumes.followInstance(&merged)
	}

	run := t.latestRun(&merged)
	if run != nil && !run.Phase.IsTerminal() && !merged.IsGang() {
		currentRun := cmp.Or(present.Run(run.ID), run)
		t.mergeRun(&merged, run, currentRun)
	}
}

// keepNarrowerAccess limits the access to inst's web app and results to those who also have it in current.
func keepNarrowerAccess(inst, current *model.Instance) {
	inst.Spec.WebAccess = firstAmong(inst.Spec.WebAccess, current.Spec.WebAccess, model.WebOwner, model.WebMembers)
	inst.WebUsers = slices.DeleteFunc(slices.Clone(inst.WebUsers), func(user string) bool {
		return !slices.Contains(current.WebUsers, user)
	})

	if current.ResultsAccess == model.ResultsOwner {
		inst.ResultsAccess = model.ResultsOwner
	}
	if inst.ResultsAccess != model.ResultsMembers || !current.SharesCollected {
		inst.SharesCollected = false
	}
}

// keepPortsClosed takes from the restored instances the public ports and the API access that they no longer have in the
// present state. An instance that has been deleted since keeps neither, as in mergeInstance.
func (t restorer) keepPortsClosed(present View) {
	if t.cluster().ID != present.Cluster().ID {
		return // the snapshot is from another cluster, so there's nothing to compare
	}

	for _, old := range slices.Collect(instances.Scan(t, "id")) {
		var current model.RunSpec
		if job := present.Instance(old.JobID()); job != nil {
			current = job.Spec
		}

		// Read the row again, because storing a task or a rank also updates its job.
		merged := *instances.Get(t, "id", old.ID)
		merged.Spec.API = model.LesserAPI(old.Spec.API, current.API)
		merged.Spec.Ports = slices.Clone(old.Spec.Ports)
		for i, p := range old.Spec.Ports {
			merged.Spec.Ports[i].Publish = p.Publish && slices.Contains(current.PublicPorts(), p.Name)
		}
		if len(old.ChangedFields(&merged)) == 0 {
			continue
		}

		// Without this, recreating the instance would bring the wider access back.
		if old.Overrides != nil {
			merged.Overrides = old.Overrides.With(narrowedOverrides(&old.Spec, &merged.Spec))
		}
		t.instances.put(&merged)

		// An active run's node closes the ports (see ClosedPorts), or else the restore has found that the run is over.
		if run := t.latestRun(&merged); run != nil && run.Phase == model.PhasePending && !merged.IsGang() {
			closed := *run
			closed.Spec.API = merged.Spec.API
			closed.Spec.Ports = merged.Spec.Ports
			t.runs.put(&closed)
		}
	}
}

// narrowedOverrides returns the overrides that record how merged has less access than old.
func narrowedOverrides(old, merged *model.RunSpec) *model.Overrides {
	o := &model.Overrides{PortAccess: map[string]string{}}
	if merged.API != old.API {
		o.Spec.API = cmp.Or(merged.API, model.APINone)
	}
	for _, name := range old.PublicPorts() {
		if !slices.Contains(merged.PublicPorts(), name) {
			o.PortAccess[name] = model.PortOwner
		}
	}
	return o
}

// keepLongerLimits gives inst the longer of its own and current's time limits.
func keepLongerLimits(inst, current *model.Instance) {
	inst.Spec.MaxDuration = longerLimit(inst.Spec.MaxDuration, current.Spec.MaxDuration)
	inst.Spec.StopGrace = max(inst.Spec.StopGrace, current.Spec.StopGrace)
	inst.Spec.IdleTimeout = longerLimit(inst.Spec.IdleTimeout, current.Spec.IdleTimeout)

	// A priority above 0 was only approved for the snapshot's time limits. So it stays only as far as current has it.
	approvedPriority := max(0, current.Priority)
	inst.Priority = min(inst.Priority, approvedPriority)
}

// keepLaterDeletion gives inst those of current's settings that keep the instance or its volume longer.
func keepLaterDeletion(inst, current *model.Instance, now time.Time) {
	if keepsVolumeLonger(storagePolicy(current), storagePolicy(inst), now) {
		inst.StoragePolicy = current.StoragePolicy
	}

	// The parts of a larger job, such as array tasks, can't be kept on their own.
	if !inst.IsPart() {
		inst.Keep = inst.Keep || current.Keep
		inst.KeptUntil = latestOf(inst.KeptUntil, current.KeptUntil)
	}

	if isLaterEnd(current.ToBeDeletedAt, inst.ToBeDeletedAt) {
		inst.ToBeDeletedAt = current.ToBeDeletedAt
	}
}

// keepsVolumeLonger reports whether storage policy a deletes a volume that's detached now later than policy b does.
func keepsVolumeLonger(a, b string, now time.Time) bool {
	aDeletesAt, aDeletesAtOnce := model.PurgeTime(a, now)
	if aDeletesAtOnce {
		return false
	}

	bDeletesAt, bDeletesAtOnce := model.PurgeTime(b, now)
	return bDeletesAtOnce || isLaterEnd(aDeletesAt, bDeletesAt)
}

// mergeRun applies an instance's merged settings to its pending or active run.
func (t restorer) mergeRun(inst *model.Instance, old, current *model.Run) {
	merged := old.WithSettingsOf(inst)
	merged.KeptUntil = latestOf(old.KeptUntil, current.KeptUntil)
	if old.Phase.IsActive() {
		// A change to the instance's limits may apply only from its next run, so compare the limits of the runs.
		merged.Spec.MaxDuration = longerLimit(old.Spec.MaxDuration, current.Spec.MaxDuration)
		merged.Spec.IdleTimeout = longerLimit(old.Spec.IdleTimeout, current.Spec.IdleTimeout)
	}

	merged.FollowWorkspace(t.workspace(inst.Workspace))

	// The snapshot's idle warning is out of date. Replace it with the current one, if there is one.
	if old.Warnings.Of(model.ReasonIdle) != nil {
		merged.Warnings = merged.Warnings.Without(model.ReasonIdle)
		if w := current.Warnings.Of(model.ReasonIdle); w != nil {
			merged.Warnings = merged.Warnings.With(*w)
		}
	}

	if reflect.DeepEqual(merged, old) || t.onlyProseDiffers(old, merged) {
		return
	}
	if old.Phase.IsActive() {
		t.runs.changeActive(old, merged)
	} else {
		t.runs.put(merged)
	}
}
