package model

import (
	"cmp"
	"time"
)

// Retention is how long a finished job is kept, along with its volumes, logs and results.
type Retention struct {
	Unit  RetentionUnit `json:"unit" cbor:"1,keyasint"`
	Value int           `json:"value" cbor:"2,keyasint"`
}

// DefaultRetention is how long a new workspace keeps logs, and the finished jobs that made no files.
var DefaultRetention = Retention{Unit: RetentionDays, Value: 90}

// MaxRetentionDays limits both a workspace's retention and the number of days in a storage policy.
const MaxRetentionDays = 3650

// RetentionUnit is the unit of a Retention.
type RetentionUnit string

// Retention units.
const (
	RetentionHours RetentionUnit = "hours"
	RetentionDays  RetentionUnit = "days"
)

// Validate checks that the retention is between one hour and maxDays.
func (r Retention) Validate(maxDays int) error {
	var highest int
	switch r.Unit {
	case RetentionHours:
		highest = 24 * maxDays
	case RetentionDays:
		highest = maxDays
	}

	if highest == 0 {
		return InvalidField("data_retention.unit", "must be hours or days (got %q)", r.Unit)
	}
	if r.Value < 1 || r.Value > highest {
		return InvalidField("data_retention.value", "must be between 1 and %d %s (got %d)", highest, r.Unit, r.Value)
	}
	return nil
}

// Duration converts the retention to a time.Duration.
func (r Retention) Duration() time.Duration {
	if r.Unit == RetentionHours {
		return time.Duration(r.Value) * time.Hour
	}
	return time.Duration(r.Value) * 24 * time.Hour
}

// WarningTime returns the minimum notice that an owner gets before a job is deleted: a week, or a quarter of the
// retention if that's less.
func (r Retention) WarningTime() time.Duration { return min(7*24*time.Hour, r.Duration()/4) }

// Expiry says when a finished job will be deleted, along with its volumes, logs and results. It's zero for unfinished
// jobs and for all other instances.
type Expiry struct {
	EndedAt   time.Time `json:"ended_at,omitzero" cbor:"1,keyasint,omitzero" doc:"when the whole job, gang or array finished"`
	ExpiresAt time.Time `json:"expires_at,omitzero" cbor:"2,keyasint,omitzero" doc:"when the finished job and its files will be deleted; omitted if the job is kept until someone deletes it, or to_be_deleted_at is set"`
	// WarnAt is when the owner must be warned. It's reset to zero once they have been.
	WarnAt time.Time `json:"-" cbor:"3,keyasint,omitzero"`
}

// ExpiresSoon reports whether the owner has been warned about the deletion.
func (e Expiry) ExpiresSoon() bool { return !e.ExpiresAt.IsZero() && e.WarnAt.IsZero() }

// DeletionTime returns when the instance will be deleted automatically: at the time that a user scheduled, or else when
// its retention ends. It's zero if no deletion is scheduled.
func (i *Instance) DeletionTime() time.Time { return cmp.Or(i.ToBeDeletedAt, i.ExpiresAt) }

// ReasonExpired is the event reason for a job that was deleted at the end of its retention.
const ReasonExpired = "expired"

// MaxPrunedJobs is the maximum number of jobs in a PruneRequest.
const MaxPrunedJobs = 500

// PruneRequest deletes finished jobs right away, as if their retention had ended.
type PruneRequest struct {
	Jobs    []string  `json:"jobs" doc:"job, gang or array IDs (max 500). Nothing is deleted if any of them is unfinished, has keep set, or has results that an unfinished job needs"`
	EndedBy time.Time `json:"ended_by,omitzero" doc:"cutoff time; if any of the jobs finished later (e.g. after a rerun), nothing is deleted"`
}
