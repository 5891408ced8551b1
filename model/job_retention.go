package model

import (
	"cmp"
	"time"
)

// Retention is the time for which a job is kept after its end, with its disks, logs and results.
type Retention struct {
	Unit  RetentionUnit `json:"unit" cbor:"1,keyasint"`
	Value int           `json:"value" cbor:"2,keyasint"`
}

// DefaultRetentionDays is how long a new workspace keeps an ended job.
const DefaultRetentionDays = 90

// MaxRetentionDays limits the retention of a workspace, and the days in a storage policy.
const MaxRetentionDays = 3650

// RetentionUnit is the unit of a Retention.
type RetentionUnit string

// The units of a retention.
const (
	RetentionHours RetentionUnit = "hours"
	RetentionDays  RetentionUnit = "days"
)

// Validate accepts a retention from one hour to maxDays.
func (r Retention) Validate(maxDays int) error {
	highest := map[RetentionUnit]int{RetentionHours: 24 * maxDays, RetentionDays: maxDays}[r.Unit]
	if highest == 0 {
		return InvalidField("data_retention.unit", "must be hours or days (got %q)", r.Unit)
	}
	if r.Value < 1 || r.Value > highest {
		return InvalidField("data_retention.value", "must be between 1 and %d %s (got %d)", highest, r.Unit, r.Value)
	}
	return nil
}

// Duration returns the retention as a duration.
func (r Retention) Duration() time.Duration {
	if r.Unit == RetentionHours {
		return time.Duration(r.Value) * time.Hour
	}
	return time.Duration(r.Value) * 24 * time.Hour
}

// WarningTime returns the shortest time between the warning and the deletion of a job: a week, or a quarter of a short
// retention.
func (r Retention) WarningTime() time.Duration { return min(7*24*time.Hour, r.Duration()/4) }

// Expiry says when an ended job is deleted with its disks, logs and results. The zero value stands for a job that hasn't
// ended, and for all other instances.
type Expiry struct {
	EndedAt   time.Time `json:"ended_at,omitzero" cbor:"1,keyasint,omitzero" doc:"when the whole job, gang or array finished"`
	ExpiresAt time.Time `json:"expires_at,omitzero" cbor:"2,keyasint,omitzero" doc:"when the finished job and its files will be deleted; omitted if keep or to_be_deleted_at is set"`
	// WarnAt is the time at which the owner must be warned. It is zero after the warning.
	WarnAt time.Time `json:"-" cbor:"3,keyasint,omitzero"`
}

// ExpiresSoon reports whether the owner was warned of the deletion.
func (e Expiry) ExpiresSoon() bool { return !e.ExpiresAt.IsZero() && e.WarnAt.IsZero() }

// DeletionTime returns when an instance is deleted automatically, by its lifetime or by the retention; zero: no time is set.
func (i *Instance) DeletionTime() time.Time { return cmp.Or(i.ToBeDeletedAt, i.ExpiresAt) }

// ReasonExpired is the reason of the event about a job that is deleted at the end of the retention.
const ReasonExpired = "expired"

// MaxPrunedJobs is the largest number of jobs in a PruneRequest.
const MaxPrunedJobs = 500

// PruneRequest deletes ended jobs now, as the end of their retention would.
type PruneRequest struct {
	Jobs    []string  `json:"jobs" doc:"job, gang or array IDs (max 500). Nothing is deleted if any of them is unfinished or has keep set"`
	EndedBy time.Time `json:"ended_by,omitzero" doc:"cutoff time; if any of the jobs finished later (e.g. after a rerun), nothing is deleted"`
}
