package model

import (
	"iter"
	"time"
)

// QueueEntry describes a pending run's place in the queue. Entries are computed for each API response and never stored.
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
	// Node, NodeName, GPUs and EndsAt are set only if there is an expected start time.
	Node     string    `json:"node,omitempty" doc:"ID of the expected node"`
	NodeName string    `json:"node_name,omitempty"`
	GPUs     []int     `json:"gpus,omitempty" doc:"expected GPU indexes, ascending; omitted if the run needs no GPUs"`
	EndsAt   time.Time `json:"ends_at,omitzero" doc:"expected end time, if known"`
	IsHidden bool      `json:"hidden,omitempty" doc:"whether the run is in a workspace you can't see; if so, only its position, GPU count, placement and times are included"`
	// Devices holds the expected GPUs, which are used to price the run.
	Devices []DeviceAllocation `json:"-"`

	// InTheWay and Advice are set only in an instance's Explanation.
	InTheWay []Blocker `json:"in_the_way,omitempty" doc:"active runs that must finish first; omitted in lists"`
	Advice   []Advice  `json:"advice,omitempty" doc:"changes that would let the run start sooner; omitted in lists"`
}

// Blocker is a run that keeps a queued run from starting. It's either an active run that must finish first, or another
// queued run that the scheduler is keeping resources free for.
type Blocker struct {
	Name   string    `json:"name,omitempty" doc:"instance name; omitted if the caller can't see its workspace"`
	Owner  string    `json:"owner,omitempty"`
	Node   string    `json:"node" doc:"node name"`
	Holds  string    `json:"holds" doc:"resources the run is using, e.g. 2 GPUs"`
	EndsBy time.Time `json:"ends_by,omitzero" doc:"time by which the run will end, if known"`
	Idle   string    `json:"idle,omitempty" doc:"for a run with idle GPUs, why it hasn't been stopped"`
	Run    string    `json:"-"`
}

// Advice suggests a change that would let a queued run start sooner.
type Advice struct {
	Flags    string    `json:"flags" doc:"flags to pass to berth set, e.g. --max-duration 2h"`
	StartsAt time.Time `json:"starts_at,omitzero" doc:"expected start time with these flags; omitted if the run would start immediately"`
}

// Notice records the last time that a run's owner was told that the run is blocking a queued run.
type Notice struct {
	Run  string    `cbor:"1,keyasint"` // ID of the queued run that is blocked now; can change without a new message
	User string    `cbor:"2,keyasint"` // owner of the queued run that the last message was about
	At   time.Time `cbor:"3,keyasint"`
}

// StartTimeout is how long an interactive run that's held back by a limit stays queued before it fails.
const StartTimeout = time.Hour

// QueueRow is a queued run whose QueueEntry hasn't been built yet. Entries are built on demand, because one page shows
// only a small part of a long queue.
type QueueRow struct {
	Run      *Run
	Position int // starts at 1, and is 0 if the run hasn't entered the queue yet
	IsHidden bool
	Describe func(run *Run, position int) *QueueEntry
}

// QueueEntries builds the entries for rows.
func QueueEntries(rows iter.Seq[*QueueRow]) []*QueueEntry {
	entries := []*QueueEntry{}
	for r := range rows {
		entries = append(entries, r.Describe(r.Run, r.Position))
	}
	return entries
}
