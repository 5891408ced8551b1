package model

import (
	"iter"
	"time"
)

// QueueEntry is the position of a waiting run in the queue. The API computes an entry for each answer; the state stores none.
type QueueEntry struct {
	Position  int       `json:"position,omitempty" doc:"position across all workspaces, starting at 1; omitted while the run is held back by a limit, volume or delay"`
	Run       string    `json:"run"`
	Instance  string    `json:"instance"`
	Name      string    `json:"name" doc:"instance name"`
	Array     string    `json:"array,omitempty" doc:"name of the array the task belongs to; suggested fixes apply to the whole array"`
	Gang      string    `json:"gang,omitempty" doc:"for a rank, the ID of its gang"`
	Workspace string    `json:"workspace"`
	User      string    `json:"user"`
	Resources Resources `json:"resources"`
	Since     time.Time `json:"since" doc:"when the run started waiting"`
	Reason    string    `json:"reason" doc:"why the run is waiting, e.g. waiting_for_gpu"`
	MaxRate   int64     `json:"max_rate_micro_usd_per_hour,omitempty" doc:"highest hourly price the run or its gang could be charged, wherever it's scheduled; omitted in lists"`

	StartsAt       time.Time `json:"starts_at,omitzero" doc:"expected start, assuming all runs reach their time limits and no newer run is scheduled ahead of this one; omitted if unknown"`
	UnknownBecause string    `json:"unknown_because,omitempty" doc:"why the start time is unknown, e.g. a blocking run has no time limit"`
	Why            string    `json:"why,omitempty" doc:"what the expected start time depends on, e.g. another run finishing; same as unknown_because if the start time is unknown"`
	// The expected place and end are absent without an expected start.
	Node     string    `json:"node,omitempty" doc:"ID of the expected node"`
	NodeName string    `json:"node_name,omitempty"`
	GPUs     []int     `json:"gpus,omitempty" doc:"expected GPU indexes, ascending; omitted if the run needs no GPUs"`
	EndsAt   time.Time `json:"ends_at,omitzero" doc:"expected end time, if known"`
	IsHidden bool      `json:"hidden,omitempty" doc:"whether the run is in a workspace you can't see; if so, only its position, GPU count, placement and times are included"`
	// Devices has the expected GPUs for the price of the run.
	Devices []DeviceAllocation `json:"-"`
	// Only the explanation of an instance has the following fields.
	InTheWay []Blocker `json:"in_the_way,omitempty" doc:"active runs that must finish first; omitted in lists"`
	Advice   []Advice  `json:"advice,omitempty" doc:"changes that would let the run start sooner; omitted in lists"`
}

// Blocker is an active run that must end before a waiting run can start, or another waiting run for which resources are
// kept free.
type Blocker struct {
	Name   string    `json:"name,omitempty" doc:"instance name; omitted if the caller can't see its workspace"`
	Owner  string    `json:"owner,omitempty"`
	Node   string    `json:"node" doc:"node name"`
	Holds  string    `json:"holds" doc:"resources the run is using, e.g. 2 GPUs"`
	EndsBy time.Time `json:"ends_by,omitzero" doc:"time by which the run will end, if known"`
	Idle   string    `json:"idle,omitempty" doc:"for a run with idle GPUs, why it hasn't been stopped"`
	Run    string    `json:"-"`
}

// Advice is a change of a waiting run that makes the run start sooner.
type Advice struct {
	Flags    string    `json:"flags" doc:"flags to pass to berth set, e.g. --max-duration 2h"`
	StartsAt time.Time `json:"starts_at,omitzero" doc:"expected start time with these flags; omitted if the run would start immediately"`
}

// Notice is the latest message to the owner of a run that is in the way of a waiting run.
type Notice struct {
	Run  string    `cbor:"1,keyasint"` // id of the waiting run; can change without a new message
	User string    `cbor:"2,keyasint"` // of the run that the message was about
	At   time.Time `cbor:"3,keyasint"`
}

// StartTimeout is the time after which an interactive run that waits because of a limit is
// given up.
const StartTimeout = time.Hour

// QueueRow is a waiting run whose QueueEntry isn't made yet. A page needs the entries of few runs of a long queue.
type QueueRow struct {
	Run      *Run
	Position int // counts from 1; 0: the run isn't in the queue yet
	IsHidden bool
	Describe func(run *Run, position int) *QueueEntry
}

// QueueEntries makes the entries of some rows.
func QueueEntries(rows iter.Seq[*QueueRow]) []*QueueEntry {
	entries := []*QueueEntry{}
	for r := range rows {
		entries = append(entries, r.Describe(r.Run, r.Position))
	}
	return entries
}
