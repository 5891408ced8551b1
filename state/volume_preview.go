package state

import (
	"cmp"
	"slices"
	"time"

	"berth/model"
)

// PreviewDeletion returns the files in a workspace that commands would delete, or would cause to be deleted sooner,
// largest first. It applies the commands to a copy of the state, so it follows the same rules as they do, and returns
// the same errors.
func (v View) PreviewDeletion(
	by Caller, now time.Time, workspaceID string, commands ...Command,
) ([]model.Deletion, error) {
	after, err := v.afterCommands(by, now, commands)
	if err != nil {
		return nil, err
	}

	// Start with the instances and jobs, because one that has no volume is still deleted.
	var items []model.Deletion
	indexOf := map[string]int{} // by ID
	for inst := range v.Instances(workspaceID, "") {
		fate := fateOfInstance(after.Instance(inst.ID))
		if !inst.IsPart() && fate.isSoonerThan(fateOfInstance(inst)) {
			indexOf[inst.ID] = len(items)
			items = append(items, fate.deletion(inst.ID, inst.Name, inst.Owner))
		}
	}

	hasVolume := map[string]bool{} // by the ID of the instance or job
	for volume := range v.Volumes(workspaceID, "") {
		job := cmp.Or(volume.Job, volume.Instance)
		if rank := instances.Get(v, "id", job); rank != nil && rank.Group != "" {
			job = rank.Group
		}
		index, goesWithJob := indexOf[job]
		fate := after.fateOfVolume(after.Volume(volume.ID))
		if volume.Purging || (!goesWithJob && !fate.isSoonerThan(v.fateOfVolume(volume))) {
			continue
		}

		item := fate.deletion(volume.ID, volume.Name, volume.Owner)
		if volume.OnDisk {
			item.SizeMiB = volume.PromisedMiB()
		}

		// A job's volumes are one item, unless they would be deleted at different times.
		if goesWithJob && !hasVolume[job] {
			hasVolume[job] = true
			items[index].DeleteAt = item.DeleteAt
			items[index].IsKept = item.IsKept
		}
		if goesWithJob && items[index].IsKept == item.IsKept && items[index].DeleteAt.Equal(item.DeleteAt) {
			items[index].SizeMiB += item.SizeMiB
			continue
		}
		items = append(items, item)
	}

	slices.SortStableFunc(items, func(a, b model.Deletion) int { return cmp.Compare(b.SizeMiB, a.SizeMiB) })
	return items, nil
}

// deletionTime says when something is deleted. The zero value means never.
type deletionTime struct {
	now bool
	at  time.Time
}

func (d deletionTime) isSoonerThan(other deletionTime) bool {
	if d.now || other.now {
		return !other.now
	}
	return !d.at.IsZero() && (other.at.IsZero() || d.at.Before(other.at))
}

func (d deletionTime) deletion(id, name, owner string) model.Deletion {
	return model.Deletion{ID: id, Name: name, Owner: owner, DeleteAt: d.at, IsKept: !d.now && d.at.IsZero()}
}

// fateOfInstance returns when an instance is deleted. inst is nil if it's gone already.
func fateOfInstance(inst *model.Instance) deletionTime {
	if inst == nil || inst.Desired == model.DesiredDeleted {
		return deletionTime{now: true}
	}
	return deletionTime{at: inst.DeletionTime()}
}

// fateOfVolume returns when a volume is deleted. volume is nil if it's gone already.
func (v View) fateOfVolume(volume *model.Volume) deletionTime {
	if volume == nil || volume.Purging {
		return deletionTime{now: true}
	}
	if !volume.PurgeAt.IsZero() {
		return deletionTime{at: volume.PurgeAt}
	}

	job := instances.Get(v, "id", volume.Job)
	if job == nil {
		return deletionTime{}
	}
	if array := job.JobArray; array != nil {
		if !volume.Detached && len(array.Deleted) > 0 {
			position, _ := array.Layout().Position(volume.Instance)
			if array.IsDeleted(position) {
				return deletionTime{now: true} // as soon as the task has stopped
			}
		}
		return fateOfInstance(job)
	}

	// A storage policy that the user chose begins when the job is deleted.
	fate := fateOfInstance(job)
	if job.StoragePolicy == "" || fate.at.IsZero() {
		return fate
	}
	purgeAt, atOnce := model.PurgeTime(job.StoragePolicy, fate.at)
	if atOnce {
		return fate
	}
	return deletionTime{at: purgeAt}
}
