package state

import (
	"fmt"
	"time"

	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// DeleteInstance deletes an instance. Its row remains until its run has finished.
type DeleteInstance struct {
	ID string `cbor:"1,keyasint"`
	// IsFinal also deletes the backups if the storage policy is "delete", as the exalsius API promises. The backups are
	// kept if the volume had a different policy within the last week. Otherwise, anyone who can change the policy could
	// permanently erase a volume with two requests.
	IsFinal bool `cbor:"720,keyasint,omitempty"`
	// IsTask must be set to delete one task of an array. Without it, a task is refused like any other part of a job.
	IsTask bool `cbor:"1140,keyasint,omitempty" since:"2"`
}

func (c *DeleteInstance) apply(t *entryTx) error {
	if c.IsTask {
		return t.arrays.deleteTask(c.ID)
	}
	if err := t.instances.refusePart(c.ID); err != nil {
		return err
	}
	inst, err := t.instances.requireOrDeleting(c.ID)
	if err != nil {
		return err
	}

	t.result.Object = c.ID
	if inst.Desired == model.DesiredDeleted {
		return nil
	}

	why := "deleted by " + t.env.Principal
	if c.IsFinal {
		t.instances.purgeDeletableVolumes(inst, why)
	}
	t.instances.delete(instances.Get(t, "id", c.ID), why) // read it again, because the purge may have changed it
	return nil
}

// purgeDeletableVolumes detaches and permanently deletes the volumes of inst, or of each rank if it's a gang, whose
// storage policy is "delete". Any other policy means that the owner wants the files to outlive the instance.
func (t instanceRules) purgeDeletableVolumes(inst *model.Instance, why string) {
	for _, rank := range gangRanks(t, inst) {
		v := volumes.Get(t, "id", rank.Volume)
		if v == nil || v.Policy != "delete" {
			continue
		}

		detached := *v
		detached.Detached = true
		t.volumes.purge(&detached, "its instance was "+why)

		updated := *rank
		updated.Volume = ""
		t.put(&updated)
	}
}

// reasonDeleted is the stop reason of a run whose instance is deleted.
const reasonDeleted = "deleted"

// delete marks an instance as deleted, detaches its volume and stops its run.
func (t instanceRules) delete(inst *model.Instance, why string) {
	t.deleteFor(inst, "", why)
}

// deleteFor is like delete, but also records a reason code in the event.
func (t instanceRules) deleteFor(inst *model.Instance, reason, why string) {
	t.dependencies.loseResults(inst) // tell the jobs that depend on inst that its results are gone

	deleted := *inst
	deleted.Desired = model.DesiredDeleted
	deleted.NextRun = ""
	deleted.NextUser = ""
	deleted.DeletedAt = t.at
	deleted.Warning = nil

	message := deleted.KindAndName() + " " + why
	t.retention.releaseFiles(&deleted) // schedules the deletion of a job's logs and leftover volumes
	if fate := t.volumes.detach(&deleted); fate != "" {
		message += "; its volume " + fate
	}

	t.put(&deleted)
	t.addEventOf("instance.deleted", &deleted, reason, message)

	switch {
	case deleted.IsGang():
		// updateGang deletes the ranks.
	case t.isLive(&deleted):
		t.runs.stop(t.latestRun(&deleted), reasonDeleted, "instance deleted")
	default:
		t.afterRunEnded(deleted.ID) // there's no run to wait for, so finish the deletion now
	}
}

// checkLifetime rejects a deletion time in the past.
func (t instanceRules) checkLifetime(inst *model.Instance) error {
	if at := inst.ToBeDeletedAt; !at.IsZero() && !at.After(t.at) {
		return model.InvalidField("to_be_deleted_at", "%s is in the past (current time: %s)",
			words.ExactTime(at), words.ExactTime(t.at))
	}
	return nil
}

// instanceDueAt returns when tick must next be called for an instance, to warn that it's about to expire or to delete
// it. It returns the zero time if neither is needed.
func instanceDueAt(inst *model.Instance) time.Time {
	switch {
	case inst.ToBeDeletedAt.IsZero() || inst.Desired == model.DesiredDeleted || inst.IsPart():
		return time.Time{}
	case inst.Warning == nil:
		return inst.ToBeDeletedAt.Add(-endWarning)
	}
	return inst.ToBeDeletedAt
}

// tick warns that an instance is about to expire, or deletes it. An instance is never deleted without notice: if its
// deletion time has passed with no warning, it gets one now and the deletion is postponed by endWarning.
func (t instanceRules) tick(inst *model.Instance) {
	expired := !inst.ToBeDeletedAt.After(t.at)
	warned := inst.Warning != nil
	if expired && warned {
		t.delete(inst, "deleted (expired at "+words.Time(inst.ToBeDeletedAt)+")")
		return
	}

	updated := *inst
	why := ""
	if expired {
		updated.ToBeDeletedAt = t.at.Add(endWarning)
		why = " (postponed from " + words.Time(inst.ToBeDeletedAt) + " to give advance notice)"
	}

	updated.Warning = &model.Warning{
		Reason: model.ReasonLifetime,
		EndsAt: updated.ToBeDeletedAt,
		Text: message.New("it will be deleted when it expires%s", why).
			Advise("To keep it longer: `berth keep %s --for 1d`", inst.Name),
	}

	t.putWithParts(inst, &updated)
	text := fmt.Sprintf("%s will be deleted at %s%s. %s",
		updated.KindAndName(), words.Time(updated.ToBeDeletedAt), why, updated.Warning.Advice)
	t.addEventOf("instance.ends_soon", &updated, updated.Warning.Reason, text)
}
