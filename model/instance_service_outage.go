package model

import (
	"time"

	"berth/internal/message"
)

// An Outage says why a service refuses requests, although its owner wants it running. A service that's merely asleep or
// starting has none.
type Outage struct {
	Reason OutageReason
	// Text is the cause, and what the owner can do about it. It never quotes the service's command or output, so any
	// member can see it.
	Text message.Text
}

// OutageReason is the kind of an Outage.
type OutageReason string

// The kinds of outages.
const (
	OutageFailed      OutageReason = "failed"           // it stays off until someone starts it
	OutageCrashLoop   OutageReason = "crash_loop"       // it keeps crashing soon after it starts
	OutageUnreachable OutageReason = "node_unreachable" // its run is on a node that doesn't respond
	OutageGPULost     OutageReason = "gpu_lost"         // it's still running, but without one of its GPUs
	OutageHung        OutageReason = "unresponsive"     // it's still running, but answers nothing
	OutageQueued      OutageReason = "queued"           // it can't get resources any time soon
	OutageDenied      OutageReason = "start_denied"     // a budget or limit keeps it from waking
)

// MaxServiceHold is the longest that a request waits for its service. It's below the 300 seconds after which Node's
// fetch gives up.
const MaxServiceHold = 270 * time.Second

// AnnouncedOutage records what a service's owner was last told. The zero value means nothing yet.
type AnnouncedOutage struct {
	Reason OutageReason `cbor:"1,keyasint"`
	At     time.Time    `cbor:"2,keyasint"`
}

// The minimum time between two announcements, depending on whether they have the same reason.
const (
	sameOutageInterval  = 6 * time.Hour
	otherOutageInterval = 10 * time.Minute
)

// Covers reports whether the announcement is so recent that an outage with the given reason doesn't need another.
func (a AnnouncedOutage) Covers(reason OutageReason, now time.Time) bool {
	interval := otherOutageInterval
	if reason == a.Reason {
		interval = sameOutageInterval
	}
	return now.Before(a.At.Add(interval))
}
