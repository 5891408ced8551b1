package state

import (
	"cmp"
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
)

// KeepInstance implements "berth keep". It postpones whichever of these apply to an instance:
//
//   - its scheduled deletion
//   - its expiry as a finished job
//   - its idle stop, which is when the current run is stopped for being idle too long
//
// For a gang, it covers all ranks. Only Undo can make any of these happen sooner.
type KeepInstance struct {
	ID string `cbor:"1,keyasint"`
	// Until is how long to keep the instance. If it is zero, the instance is never deleted automatically, and its idle
	// stop is postponed by model.DefaultIdleKeep.
	Until time.Time `cbor:"2,keyasint,omitzero"`
	// Undo restores the normal retention and idle timeout. It doesn't restore an earlier ToBeDeletedAt.
	Undo bool `cbor:"3,keyasint,omitempty"`
}

func (c *KeepInstance) apply(t *entryTx) error {
	inst, err := t.instances.require(c.ID)
	if err != nil {
		// An array task may have no row. Report that it's part of a job, rather than that it doesn't exist.
		if partErr := t.instances.refusePart(c.ID); partErr != nil {
			return partErr
		}
		return err
	}
	if err := t.checkKeepTime(c.Until, c.Undo); err != nil {
		return err
	}

	timedRuns := t.runsWithIdleTimeout(StoredContainers(t, inst))
	hasIdleStop := len(timedRuns) > 0

	// A part, which is an array's task or a gang's rank, has no deletion of its own to postpone.
	hasDeletion := !inst.IsPart() && (inst.Kind == model.KindJob || !inst.ToBeDeletedAt.IsZero())

	if !hasIdleStop && !hasDeletion {
		if err := c.checkNothingToKeep(t, inst); err != nil {
			return err
		}
	}

	if hasIdleStop {
		t.result.Run = timedRuns[0].ID
		if err := c.keepRuns(t, inst, timedRuns, hasDeletion); err != nil {
			return err
		}
	}
	if !inst.IsPart() {
		c.postponeDeletion(t, instances.Get(t, "id", c.ID))
	}

	t.result.Object = c.ID
	return nil
}

// checkNothingToKeep is for an instance that has neither an idle stop nor a deletion to postpone. It returns an error
// if the request looks like a mistake.
func (c *KeepInstance) checkNothingToKeep(t *entryTx, inst *model.Instance) error {
	if inst.IsPart() {
		return t.instances.refusePart(c.ID) // advises naming the whole job
	}
	if inst.Spec.IdleTimeout > 0 && !c.Until.IsZero() {
		// The owner probably meant to prevent an idle stop that has already happened.
		return model.Errorf(model.CodeConflict, "%s isn't running", inst.KindAndName()).
			Advise("To start it: `berth start %s`", inst.Name)
	}
	return nil
}

// checkKeepTime rejects a time in the past or beyond the longest retention.
func (t *entryTx) checkKeepTime(until time.Time, undo bool) error {
	switch {
	case until.IsZero():
		return nil
	case undo:
		return model.InvalidField("until", "can't be combined with undo")
	case !until.After(t.at):
		return model.InvalidField("until", "%s is in the past", words.ExactTime(until))
	case until.After(t.at.AddDate(0, 0, model.MaxRetentionDays)):
		return model.InvalidField("until", "%s is too far in the future (max %d days)",
			words.ExactTime(until), model.MaxRetentionDays)
	}
	return nil
}

// runsWithIdleTimeout returns the latest run of each instance, if an idle timeout could still stop that run.
func (t *entryTx) runsWithIdleTimeout(containers []*model.Instance) (found []*model.Run) {
	for _, inst := range containers {
		run := t.latestRun(inst)
		if run == nil || run.Phase.IsTerminal() || run.Desired == model.RunDesiredStopped {
			continue
		}
		if run.Spec.IdleTimeout > 0 {
			found = append(found, run)
		}
	}
	return found
}

// idleKeepLimit returns the latest time to which the runs' idle stop can be postponed, and a phrase that names the
// limit which sets that time.
func (t *entryTx) idleKeepLimit(timedRuns []*model.Run) (latest time.Time, limit string) {
	latest = t.at.Add(model.MaxIdleTimeout * time.Second)
	limit = "the max idle timeout is " + words.Seconds(model.MaxIdleTimeout)
	for _, run := range timedRuns {
		if deadline := t.view().keepDeadline(run, t.at); !deadline.IsZero() && deadline.Before(latest) {
			w := t.workspace(run.Workspace)
			latest = deadline
			limit = fmt.Sprintf("workspace %s limits the idle timeout to %s",
				w.Slug, words.Seconds(*w.Limits.IdleTimeout))
		}
	}
	return latest, limit
}

// keepRuns postpones the idle stop of the given runs as far as the limits allow or, for Undo, takes the postponement
// back. hasDeletion says whether the instance also has a deletion to postpone.
func (c *KeepInstance) keepRuns(t *entryTx, inst *model.Instance, timedRuns []*model.Run, hasDeletion bool) error {
	until := cmp.Or(c.Until, t.at.Add(model.DefaultIdleKeep)).UTC()
	latest, limit := t.idleKeepLimit(timedRuns)
	if until.After(latest) && !c.Undo {
		text := fmt.Sprintf("%s can only stay idle until %s because %s",
			inst.TaskName(), words.ExactTime(latest), limit)

		// A time beyond the limit is an error, except in two cases, where it's shortened to fit: the time may be meant
		// for the deletion, or it's only the default and the limit still leaves some time.
		canShorten := c.Until.IsZero() && latest.After(t.at)
		if !hasDeletion && !canShorten {
			return model.InvalidField("until", "%s", text)
		}
		until = latest
		t.result.Notice = text
	}

	for _, run := range timedRuns {
		updated := *run
		switch {
		case c.Undo && run.KeptUntil.After(t.at):
			updated.KeptUntil = time.Time{}
		case !c.Undo && until.After(latestOf(run.KeptUntil, t.at)):
			updated.KeptUntil = until
		default:
			continue // nothing changes for this run
		}

		// If the run has been warned about its idle stop, warnIdle stores it with an updated warning.
		if updated.Warnings.Of(model.ReasonIdle) != nil {
			t.runs.warnIdle(&updated)
		} else {
			t.runs.put(&updated)
		}
	}
	return nil
}

// postponeDeletion updates an instance's scheduled deletion (ToBeDeletedAt), or how long it's kept as a finished job
// (Keep and KeptUntil). retentionRules.updateAll later computes the new expiry, always leaving time for a warning.
func (c *KeepInstance) postponeDeletion(t *entryTx, old *model.Instance) {
	updated := *old
	until := c.Until.UTC()
	what := "will be kept until " + words.Time(c.Until)
	isJob := old.Kind == model.KindJob
	switch {
	case c.Undo && old.IsKeptAt(t.at):
		updated.Keep = false
		updated.KeptUntil = time.Time{}
		updated.Expiry = model.Expiry{EndedAt: old.EndedAt}
		what = "reverted to the default retention"
	case c.Undo:
		// There is nothing to undo.
	case until.IsZero():
		updated.Keep = isJob
		updated.ToBeDeletedAt = time.Time{}
		what = "will be kept until someone deletes it"
	case !old.ToBeDeletedAt.IsZero(): // a scheduled deletion takes the place of a job's retention period
		updated.ToBeDeletedAt = latestOf(old.ToBeDeletedAt, until)
	case isJob && !old.Keep:
		updated.KeptUntil = latestOf(old.KeptUntil, until)
	}

	sameDeletionTime := updated.ToBeDeletedAt.Equal(old.ToBeDeletedAt)
	if sameDeletionTime && updated.Keep == old.Keep && updated.KeptUntil.Equal(old.KeptUntil) {
		return
	}
	if !sameDeletionTime {
		updated.Warning = nil // any warning was about the old time
	}

	t.instances.putWithParts(old, &updated)
	t.addEventOf("instance.extended", &updated, "",
		fmt.Sprintf("%s %s (requested by %s)", updated.KindAndName(), what, t.env.Principal))
}

// KeepVolume postpones the deletion of a detached volume. Only Undo can make the deletion happen sooner.
type KeepVolume struct {
	ID string `cbor:"1,keyasint"`
	// Until is how long to keep the volume. If it is zero, the volume is kept until a user deletes it.
	Until time.Time `cbor:"2,keyasint,omitzero"`
	// Undo limits the retention to model.DefaultStoragePolicy, counted from now.
	Undo bool `cbor:"3,keyasint,omitempty"`
	// Protects records Until in the volume, so that pruning skips the volume until then.
	Protects bool `cbor:"4,keyasint,omitempty" since:"2,optional"`
}

func (c *KeepVolume) apply(t *entryTx) error {
	v, err := t.volumes.requireDetached(c.ID)
	if err != nil {
		return err
	}
	if err := t.checkKeepTime(c.Until, c.Undo); err != nil {
		return err
	}

	switch {
	case v.Array != "":
		array, _, _ := model.SplitTaskRef(v.Name)
		return model.Errorf(model.CodeConflict, "volume %s expires with its array", v.ID).
			Advise("To keep the array: `berth keep %s`", array)
	case v.Purging:
		return model.Errorf(model.CodeConflict, "volume %s is being deleted", v.ID)
	case v.Policy == model.PolicyWithJob && !c.Until.IsZero():
		// The volume has no deletion time yet, so setting one could delete it sooner than its job would.
		return model.Errorf(model.CodeConflict, "volume %s expires with its job", v.ID).
			Advise("To keep the job: `berth keep %s`", v.Name)
	}

	t.result.Object = v.ID
	updated := *v
	updated.Policy, updated.PurgeAt = c.retention(v, t.at)
	if c.Undo {
		updated.KeptUntil = time.Time{}
	} else if c.Protects && c.Until.After(v.KeptUntil) {
		updated.KeptUntil = c.Until.UTC()
	}
	if updated.Policy == v.Policy && updated.PurgeAt.Equal(v.PurgeAt) && updated.KeptUntil.Equal(v.KeptUntil) {
		return nil
	}

	// The volume now stands on its own. It no longer expires with a job, and isn't a temporary view of a backup.
	updated.Job = ""
	updated.ShowsBackup = ""
	updated.PurgeAnnounced = v.PurgeAnnounced && updated.PurgeAt.Equal(v.PurgeAt)
	t.volumes.protectBackups(&updated)
	t.volumes.put(&updated)

	keptUntil := cmp.Or(updated.PurgeAt, c.Until)
	end := cmp.Or(words.Time(keptUntil), "someone deletes it")
	t.addEventOf("volume.retained", &updated, "",
		fmt.Sprintf("volume for %s will be kept until %s (requested by %s)", updated.Name, end, t.env.Principal))
	return nil
}

// retention returns the volume's new storage policy and deletion time. The deletion time alone isn't enough, because
// it's recomputed from the policy when the volume changes owner or its node comes back.
func (c *KeepVolume) retention(v *model.Volume, now time.Time) (policy string, purgeAt time.Time) {
	if c.Undo {
		if v.AwaitsNode { // the retention period starts when the node comes back
			return model.DefaultStoragePolicy, v.PurgeAt
		}

		// Undo brings the deletion forward to the default policy's time. It leaves a volume alone that expires with
		// its job, or that will be deleted by that time anyway.
		byDefault, _ := model.PurgeTime(model.DefaultStoragePolicy, now)
		if v.Policy != model.PolicyWithJob && isLaterEnd(v.PurgeAt, byDefault) {
			return model.DefaultStoragePolicy, byDefault
		}
		return v.Policy, v.PurgeAt
	}
	if c.Until.IsZero() {
		return "retain", time.Time{}
	}

	// Extend the policy and the deletion time to cover Until, but never shorten either. isLaterEnd treats the zero time
	// as "never", so a volume that's kept forever stays that way.
	policy = v.Policy
	byPolicy, immediate := model.PurgeTime(v.Policy, now)
	if immediate || isLaterEnd(c.Until, byPolicy) {
		const day = 24 * time.Hour
		days := (c.Until.Sub(now) + day - 1) / day // rounded up
		policy = fmt.Sprintf("retain:%d", days)
	}

	purgeAt = v.PurgeAt
	if isLaterEnd(c.Until, purgeAt) {
		purgeAt = c.Until.UTC()
	}
	return policy, purgeAt
}
