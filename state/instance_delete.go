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
}

func (c *DeleteInstance) apply(t *entryTx) error {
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
	t.instances.delete(instances.Get(t, "id", c.ID), why)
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

	n := *inst
	n.Desired = model.DesiredDeleted
	n.NextRun = ""
	n.NextUser = ""
	n.DeletedAt = t.at
	n.Warning = nil

	message := "instance " + n.Name + " " + why
	t.retention.releaseFiles(&n) // schedule the deletion of the logs and volumes that would have expired with the job
	if fate := t.volumes.detach(&n); fate != "" {
		message += "; its volume " + fate
	}

	t.put(&n)
	t.addEventOf("instance.deleted", &n, reason, message)

	switch {
	case n.IsGang():
		// updateGang deletes the ranks.
	case t.isLive(&n):
		t.runs.stop(t.latestRun(&n), reasonDeleted, "instance deleted")
	default:
		t.afterRunEnded(n.ID) // there's no run to wait for, so finish the deletion now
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
func instanceDueAt(i *model.Instance) time.Time {
	switch {
	case i.ToBeDeletedAt.IsZero() || i.Desired == model.DesiredDeleted || i.IsPart():
		return time.Time{}
	case i.Warning == nil:
		return i.ToBeDeletedAt.Add(-endWarning)
	}
	return i.ToBeDeletedAt
}

// tick warns that an instance is about to expire, or deletes it. An instance is never deleted without notice: if its
// deletion time has passed with no warning, it gets one now and the deletion is postponed by endWarning.
func (t instanceRules) tick(i *model.Instance) {
	expired := !i.ToBeDeletedAt.After(t.at)
	warned := i.Warning != nil
	if expired && warned {
		t.delete(i, "deleted (expired at "+words.Time(i.ToBeDeletedAt)+")")
		return
	}

	n := *i
	why := ""
	if expired {
		n.ToBeDeletedAt = t.at.Add(endWarning)
		why = " (postponed from " + words.Time(i.ToBeDeletedAt) + " to give advance notice)"
	}

	n.Warning = &model.Warning{
		Reason: model.ReasonLifetime,
		EndsAt: n.ToBeDeletedAt,
		Text: message.New("it will be deleted when it expires%s", why).
			Advise("To keep it longer: `berth keep %s --for 1d`", i.Name),
	}

	t.putWithParts(i, &n)
	text := fmt.Sprintf("instance %s will be deleted at %s%s. %s",
		n.Name, words.Time(n.ToBeDeletedAt), why, n.Warning.Advice)
	t.addEventOf("instance.ends_soon", &n, n.Warning.Reason, text)
}
