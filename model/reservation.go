package model

import (
	"fmt"
	"strconv"
	"time"

	"berth/internal/words"
)

// Reservation sets aside GPUs for a period of time, along with their share of their nodes' CPUs and memory. It's held
// either by one user in a workspace or by the whole workspace.
type Reservation struct {
	ID   string `json:"id" cbor:"1,keyasint"`
	Name string `json:"name" cbor:"2,keyasint"`
	// Workspace is set even if a single user holds the reservation. The user can only use it there, because the
	// admins of any other workspace could issue API keys in that user's name.
	Workspace string         `json:"workspace,omitempty" cbor:"3,keyasint" doc:"ID of the holder's workspace; omitted if you can't see it"`
	User      string         `json:"user,omitempty" cbor:"4,keyasint,omitempty" doc:"user who holds the reservation; omitted if the reservation is for the whole workspace"`
	GPUCount  int            `json:"gpu_count" cbor:"5,keyasint"`
	GPUType   string         `json:"gpu_type,omitempty" cbor:"6,keyasint,omitempty" doc:"comma-separated list of acceptable GPU types; omitted for any type"`
	Node      string         `json:"node,omitempty" cbor:"15,keyasint,omitempty" doc:"ID of the requested node; the reservation moves to another node only if a GPU or the node fails, and no earlier than an hour before the start time"`
	From      time.Time      `json:"from" cbor:"7,keyasint"`
	Until     time.Time      `json:"until" cbor:"8,keyasint"`
	IsActive  bool           `json:"active" cbor:"9,keyasint,omitempty" doc:"whether the reservation has started"`
	Nodes     []ReservedHost `json:"nodes" cbor:"10,keyasint" doc:"reserved GPUs by node; may change if a GPU or node fails"`
	// Note and InTheWay aren't stored. The API fills them in for responses.
	Note        string        `json:"note,omitempty" cbor:"-" doc:"why the holder can't use the full reservation, e.g. insufficient budget"`
	InTheWay    []RunInTheWay `json:"in_the_way,omitempty" cbor:"-" doc:"runs that will be stopped for the reservation, excluding those in workspaces you can't see"`
	Problem     string        `json:"problem,omitempty" cbor:"11,keyasint,omitempty" text:"problem" doc:"why fewer GPUs are available than reserved; omitted if all are usable"`
	CreatedBy   string        `json:"created_by" cbor:"12,keyasint"`
	CreatedAt   time.Time     `json:"created_at" cbor:"13,keyasint"`
	ModifyIndex uint64        `json:"modify_index" cbor:"14,keyasint"`
}

// ReservedHost is the part of a reservation on one node.
type ReservedHost struct {
	Node      string   `json:"node" cbor:"1,keyasint" doc:"node ID"`
	GPUs      []string `json:"gpus" cbor:"2,keyasint" doc:"GPU UUIDs"`
	Unusable  []string `json:"unusable_gpus,omitempty" cbor:"3,keyasint,omitempty" doc:"reserved GPUs that are currently unschedulable and have no replacement"`
	CPUMilli  int64    `json:"cpu_milli" cbor:"4,keyasint"`
	MemoryMiB int64    `json:"memory_mib" cbor:"5,keyasint"`
}

// RunInTheWay is a run that will be stopped to free GPUs for a reservation.
type RunInTheWay struct {
	Run       string    `json:"run"`
	Instance  string    `json:"instance"`
	Name      string    `json:"instance_name"`
	Workspace string    `json:"workspace"`
	User      string    `json:"user"`
	Kind      RunKind   `json:"kind"`
	EndsAt    time.Time `json:"ends_at"`
}

// CreateReservationRequest reserves GPUs.
type CreateReservationRequest struct {
	Name            string    `json:"name,omitempty" doc:"reservation name, visible to all users (default: res-NUMBER)"`
	Workspace       string    `json:"workspace,omitempty" doc:"ID or slug of the holder's workspace (default: the request's workspace, or the user's only workspace)"`
	User            string    `json:"user,omitempty" doc:"user who holds the reservation (default: the whole workspace, or you if no workspace is given)"`
	GPUCount        int       `json:"gpu_count" required:"true"`
	GPUType         string    `json:"gpu_type,omitempty" doc:"comma-separated list of acceptable GPU types (default: any)"`
	Node            string    `json:"node,omitempty" doc:"ID or name of the node to reserve GPUs on (default: chosen automatically)"`
	PreferredGPUs   []string  `json:"preferred_gpus,omitempty" maxItems:"1024" doc:"UUIDs of preferred GPUs; if too few are available, any GPUs may be chosen"`
	From            time.Time `json:"from,omitzero" doc:"start time (default: now)"`
	Until           time.Time `json:"until,omitzero" doc:"end time; alternative to duration_seconds"`
	DurationSeconds int64     `json:"duration_seconds,omitempty" minimum:"0" maximum:"31622400" doc:"reservation length; alternative to until"`
	DryRun          bool      `json:"dry_run,omitempty" doc:"return the reservation that would be created without creating it"`
}

// UpdateReservationRequest changes a reservation. Omitted fields are left unchanged.
type UpdateReservationRequest struct {
	Workspace       string    `json:"workspace,omitempty" doc:"ID or slug of the holder's workspace"`
	User            *string   `json:"user,omitempty" doc:"user who holds the reservation; empty to reserve for the whole workspace"`
	GPUCount        *int      `json:"gpu_count,omitempty"`
	From            time.Time `json:"from,omitzero" doc:"new start time; the end shifts with it unless until or duration_seconds is set"`
	StartsNow       bool      `json:"starts_now,omitempty" writeOnly:"true" doc:"start now; alternative to from"`
	Until           time.Time `json:"until,omitzero"`
	DurationSeconds int64     `json:"duration_seconds,omitempty" writeOnly:"true" minimum:"0" maximum:"31622400" doc:"length from the start time; alternative to until"`
	DryRun          bool      `json:"dry_run,omitempty" writeOnly:"true" doc:"return the updated reservation without saving it"`
}

// Limits on reservations.
const (
	MaxReservations = 200
	MaxReservedGPUs = 1024
	// MaxReservationPeriod limits both how long a reservation lasts and how far in the future it starts.
	MaxReservationPeriod = 366 * 24 * time.Hour
)

// ReasonReserved is the reason given when a run is warned and then stopped to free GPUs for a reservation.
const ReasonReserved = "reservation"

// ReasonWaitingForReservation means that a run is queued because it would overlap a reservation.
const ReasonWaitingForReservation = "waiting_for_reservation"

// Validate checks the fields that a request can set. now is the time of the request, and old is the reservation before
// the change, or nil if it's new.
func (r *Reservation) Validate(now time.Time, old *Reservation) error {
	const days = int(MaxReservationPeriod / (24 * time.Hour))
	const startTolerance = time.Minute // how far in the past a new start time can be

	startChanged := old == nil || !old.From.Equal(r.From)
	switch {
	case startChanged && r.From.Before(now.Add(-startTolerance)):
		return InvalidField("from", "%s is in the past", words.Time(r.From))
	case r.From.After(now.Add(MaxReservationPeriod)):
		return InvalidField("from", "%s is more than %d days from now", words.Time(r.From), days)
	case !r.Until.After(r.From) || !r.Until.After(now):
		return InvalidField("until", "must be in the future and after the start time (%s)", words.Time(r.From))
	case r.Until.After(r.From.Add(MaxReservationPeriod)):
		return InvalidField("until", "%s is more than %d days after the start", words.Time(r.Until), days)
	}

	if err := ValidateLabel("name", r.Name, MaxSlug); err != nil {
		return err
	}
	if err := ValidateRange("gpu_count", r.GPUCount, 1, MaxReservedGPUs); err != nil {
		return err
	}
	return validateName("gpu_type", r.GPUType, MaxName)
}

// IsHeldBy reports whether the given user's runs in the given workspace can use the reservation.
func (r *Reservation) IsHeldBy(workspace, user string) bool {
	return r.Workspace == workspace && (r.User == "" || r.User == user)
}

// Ownership implements Owned. A reservation for a whole workspace has no owner.
func (r *Reservation) Ownership() Ownership {
	return Ownership{r.Workspace, r.User, "reservation " + r.Name}
}

// Covers reports whether at falls within the reserved period.
func (r *Reservation) Covers(at time.Time) bool { return !at.Before(r.From) && at.Before(r.Until) }

// Overlaps reports whether the periods of two reservations overlap.
func (r *Reservation) Overlaps(other *Reservation) bool {
	return r.From.Before(other.Until) && other.From.Before(r.Until)
}

// Size formats the reserved GPUs the way `berth admin reservation create` accepts them, such as "8xH100", or "8" for
// GPUs of any type.
func (r *Reservation) Size() string {
	if r.GPUType == "" {
		return strconv.Itoa(r.GPUCount)
	}
	return fmt.Sprintf("%dx%s", r.GPUCount, r.GPUType)
}

// Period formats the start and end times for use in messages.
func (r *Reservation) Period() string {
	return "from " + words.Time(r.From) + " to " + words.Time(r.Until)
}
