package gpu

import (
	"strings"
	"time"

	"berth/internal/words"
)

// ReasonDrained is the fault reason for a device that has a Drain.
const ReasonDrained = "drained"

// Drain takes a GPU and its MIG slices out of service. No new runs (containers) start on them, and any runs that are
// still there at Deadline are stopped.
//
// A drain's owner is the combination of By and Source. A GPU has one drain per owner, so that a monitoring tool and an
// operator don't cancel each other's drains.
type Drain struct {
	By       string    `json:"by" cbor:"1,keyasint" doc:"user who drained the GPU"`
	Source   string    `json:"source,omitempty" cbor:"2,keyasint,omitempty" doc:"tool or check that drained the GPU"`
	Reason   string    `json:"reason,omitempty" cbor:"3,keyasint,omitempty" text:"prose,if=RepairOf"`
	Since    time.Time `json:"since" cbor:"4,keyasint"`
	Until    time.Time `json:"until,omitzero" cbor:"5,keyasint,omitzero" doc:"when the drain expires; absent if it doesn't"`
	Deadline time.Time `json:"deadline,omitzero" cbor:"6,keyasint,omitzero" doc:"deadline for stopping any runs still on the GPU; absent if there's no deadline"`

	// DeadlinePassed reports that the deadline was reached and the runs were stopped.
	DeadlinePassed bool `json:"deadline_passed,omitempty" cbor:"7,keyasint,omitempty"`
	// DeadlineSeconds is the grace period that the owner gave the runs.
	// Repeating the request with the same grace period doesn't move Deadline.
	DeadlineSeconds int64 `json:"-" cbor:"8,keyasint,omitempty"`
	// IsRateLimited is set on drains from automated tools. Stopping the runs may be postponed past Deadline if the
	// cluster has recently stopped runs on too many GPUs.
	IsRateLimited bool   `json:"-" cbor:"9,keyasint,omitempty"`
	RepairOf      string `json:"repair_of,omitempty" cbor:"460,keyasint,omitempty" doc:"UUID of the GPU being repaired, if a repair created this drain"`
}

// HasOwner reports whether the drain belongs to the given user and source. Drains created by a repair have no owner.
func (d *Drain) HasOwner(user, source string) bool {
	return d.By == user && d.Source == source && d.RepairOf == ""
}

// HasEnded reports whether the drain has expired at the given time.
func (d *Drain) HasEnded(at time.Time) bool { return !d.Until.IsZero() && !d.Until.After(at) }

// Owner returns the drain's user and source, such as "anna" or "root (dcgm)".
func (d *Drain) Owner() string {
	if d.Source == "" {
		return d.By
	}
	return d.By + " (" + d.Source + ")"
}

// Describe returns the drain's owner, period and reason, as in "by anna since …".
func (d *Drain) Describe() string {
	text := "by " + d.Owner() + " since " + words.Time(d.Since)
	if !d.Until.IsZero() {
		text += " until " + words.Time(d.Until)
	}
	if d.Reason != "" {
		text += ` ("` + d.Reason + `")`
	}
	return text
}

// IsDrained reports whether the device is drained. A MIG slice is drained if its GPU is.
func (d *Device) IsDrained() bool { return len(d.Drains) > 0 }

// DescribeDrains returns a phrase such as "drained by anna since …", or "" if the device isn't drained.
func (d *Device) DescribeDrains() string {
	if !d.IsDrained() {
		return ""
	}

	texts := make([]string, len(d.Drains))
	for i := range d.Drains {
		texts[i] = d.Drains[i].Describe()
	}
	return "drained " + strings.Join(texts, ", and ")
}

// DrainDeadline returns the earliest time at which a drain will stop the device's runs, or zero if none will.
func (d *Device) DrainDeadline() (earliest time.Time) {
	for _, drain := range d.Drains {
		expiredByDeadline := drain.HasEnded(drain.Deadline)
		if drain.Deadline.IsZero() || drain.DeadlinePassed || expiredByDeadline {
			continue
		}
		if earliest.IsZero() || drain.Deadline.Before(earliest) {
			earliest = drain.Deadline
		}
	}
	return earliest
}

// DrainEnd returns when the last of the device's drains expires.
// It returns zero if one of them never expires, or if the device isn't drained.
func (d *Device) DrainEnd() (latest time.Time) {
	for _, drain := range d.Drains {
		if drain.Until.IsZero() {
			return time.Time{}
		}
		if drain.Until.After(latest) {
			latest = drain.Until
		}
	}
	return latest
}
