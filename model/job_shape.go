package model

import (
	"cmp"
	"strings"

	"berth/internal/words"
)

// A job can run more than one container, in two ways. An array runs many similar, independent tasks (train_0,
// train_1, ...). A gang runs several ranks that start together (train-0, train-1, ...). In an array of gangs, each task
// is a gang (train_3-1).
//
// Tasks and ranks are called the job's parts. Each part is an Instance, and so is the job as a whole, which is what
// users name and change. On a part, Array is the ID of its array and Group is the ID of its gang. Size is the number of
// ranks per gang, or 0 if there are no gangs.

// Shape says whether a job has several tasks, several ranks per task, or both.
type Shape string

// The shapes of jobs.
const (
	ShapeSingle    Shape = "single job"
	ShapeArray     Shape = "array"
	ShapeGang      Shape = "gang"
	ShapeGangArray Shape = "array of gangs"
)

// Shapes lists all shapes.
var Shapes = []Shape{ShapeSingle, ShapeArray, ShapeGang, ShapeGangArray}

// Shape returns the instance's shape. Anything with one container, including a rank, is ShapeSingle.
func (i *Instance) Shape() Shape {
	switch {
	case i.JobArray != nil && i.Size > 0:
		return ShapeGangArray
	case i.JobArray != nil:
		return ShapeArray
	case i.Size > 0 && i.Group == "": // Ranks have a Size too, but only the gang itself has no Group.
		return ShapeGang
	}
	return ShapeSingle
}

// IsGang reports whether the instance's parts are ranks. A gang can be a whole job or one task of an array.
func (i *Instance) IsGang() bool { return i.Shape() == ShapeGang }

// HasParts reports whether the instance has tasks or ranks instead of a container.
func (i *Instance) HasParts() bool { return i.Shape() != ShapeSingle }

// IsPart reports whether the instance is a task or a rank.
func (i *Instance) IsPart() bool { return i.Array != "" || i.Group != "" }

// JobID returns the ID of the job that the instance is a part of, or the instance's own ID if it isn't a part.
func (i *Instance) JobID() string { return cmp.Or(i.Array, i.Group, i.ID) }

// JobName returns the name of the job that the instance is a part of, or the instance's own name if it isn't a part.
func (i *Instance) JobName() string {
	name, _, _ := strings.Cut(i.TaskName(), "_")
	return name
}

// TaskName returns the instance's name without its rank suffix. A task is the smallest unit that can be started.
func (i *Instance) TaskName() string {
	if i.Group == "" {
		return i.Name
	}
	return strings.TrimSuffix(i.Name, RankRef("", i.Rank))
}

// PartNumber returns the suffix that follows the job's name in a part's name, such as "3" or "3-1".
func (i *Instance) PartNumber() string {
	suffix := strings.TrimPrefix(i.Name, i.JobName())
	return strings.TrimLeft(suffix, "_-")
}

// JobID returns the ID of the run's whole job, or "" if it doesn't belong to a job.
func (r *Run) JobID() string {
	if r.Kind != KindJob {
		return ""
	}
	return cmp.Or(r.Array, r.Group, r.Instance)
}

// BudgetID returns JobID if the job has its own budget, and "" otherwise.
func (r *Run) BudgetID() string {
	if !r.HasBudget {
		return ""
	}
	return r.JobID()
}

// newPart returns a new task or rank, with everything that it inherits from i.
func (i *Instance) newPart(id, name string) *Instance {
	part := &Instance{
		ID:                 id,
		Name:               name,
		Array:              i.Array,
		Gang:               i.Gang,
		Workspace:          i.Workspace,
		Owner:              i.Owner,
		Parent:             i.Parent,
		ClusterID:          i.ClusterID,
		Template:           TemplateRef{Name: i.Template.Name},
		Kind:               i.Kind,
		Spec:               i.Spec,
		Secrets:            i.Secrets,
		SSHKeyRestrictions: i.SSHKeyRestrictions,
		Desired:            DesiredRunning,
		CreatedAt:          i.CreatedAt,
		UpdatedAt:          i.UpdatedAt,
		Since:              i.Since,
		ModifyIndex:        i.ModifyIndex,
	}

	part.LocalFolder = LocalFolder{Repository: i.LocalFolder.Repository, Scope: i.LocalFolder.Scope}
	part.copySettings(i)
	return part
}

// copySettings copies the settings that a task or rank keeps in sync with its job.
func (i *Instance) copySettings(from *Instance) {
	i.Project = from.Project
	i.Resources = from.Resources
	i.Policies = from.Policies
	i.Budget = from.Budget
	i.HasDefaultFailover = from.HasDefaultFailover
	i.SharesCollected = from.SharesCollected
	i.IsChangedByOwner = from.IsChangedByOwner
	i.WebUsers = from.WebUsers
	i.WebAccessChangedBy = from.WebAccessChangedBy
}

// UpdatedPart returns a copy of part, one of the instance's tasks or ranks, with the instance's current name and
// settings.
func (i *Instance) UpdatedPart(part *Instance) *Instance {
	// Build the part as it would be created now.
	var fresh *Instance
	if i.IsGang() {
		fresh = i.NewRank(part.Rank)
	} else {
		layout := i.JobArray.Layout()
		position, _ := layout.Position(part.ID)
		fresh = i.Task(layout, position)
		fresh.Spec = i.TaskSpec(layout.Values(position))
	}

	// Take only what follows the job, and keep the part's own state.
	updated := *part
	updated.copySettings(fresh)
	updated.Spec.CopyChangeable(&fresh.Spec, true) // includes the options that need a restart
	updated.Name = fresh.Name
	updated.ToBeDeletedAt = fresh.ToBeDeletedAt
	updated.Warning = fresh.Warning
	updated.EndedAt = fresh.EndedAt
	return &updated
}

// validateShape checks the fields that only jobs can have.
func (i *Instance) validateShape() error {
	onlyJobs := func(field string) error {
		return InvalidField(field, "only applies to jobs, but template %s is interactive", i.Template.Name)
	}

	isJob := i.Kind == KindJob
	switch {
	case !isJob && i.JobArray != nil:
		return onlyJobs("job_array")
	case !isJob && i.Size != 0:
		return onlyJobs("gang_size")
	case !isJob && i.Budget != nil:
		return onlyJobs("budget_micro_usd")
	case i.Size != 0 && (i.Size < MinGangSize || i.Size > MaxGangSize):
		return InvalidField("gang_size", "must be between %d and %d (got %d)", MinGangSize, MaxGangSize, i.Size)
	case i.Budget != nil && (*i.Budget < 1 || *i.Budget > MaxMoney):
		return InvalidField("budget_micro_usd", "must be more than $0 and at most %s (got %s)",
			words.ExactMoney(MaxMoney), words.ExactMoney(*i.Budget))
	case i.IsGang():
		// Validating the last rank covers all of them, because it has the longest name.
		return i.NewRank(i.Size - 1).Validate()
	case i.JobArray != nil:
		return i.validateArray()
	}
	return nil
}
