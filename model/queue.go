package model

import (
	"iter"
	"time"
)

// QueueEntry is the position of a waiting run in the queue. The API computes an entry for each answer; the state stores none.
type QueueEntry struct {
	Position  int       `json:"position,omitempty" doc:"from 1, among the runs of all workspaces; absent: a limit, a volume or a delay keeps the run out of the queue"`
	Run       string    `json:"run"`
	Instance  string    `json:"instance"`
	Name      string    `json:"name" doc:"of the instance"`
	Array     string    `json:"array,omitempty" doc:"name of the array that the job belongs to; advice is for the whole array"`
	Workspace string    `json:"workspace"`
	User      string    `json:"user"`
	Resources Resources `json:"resources"`
	Since     time.Time `json:"since" doc:"start of the wait"`
	Reason    string    `json:"reason" doc:"such as waiting_for_gpu"`
	MaxRate   int64     `json:"max_rate_micro_usd_per_hour,omitempty" doc:"price at the most expensive place that the run or its gang could get; absent in lists"`

	StartsAt       time.Time `json:"starts_at,omitzero" doc:"expected start, if all runs use their whole time and no new run goes first; absent: unknown"`
	UnknownBecause string    `json:"unknown_because,omitempty" doc:"why no start is known, such as: nb (anna) has no end"`
	Why            string    `json:"why,omitempty" doc:"the cause of the expected start, such as: when train ends on gpu-1; without a start, the same as unknown_because"`
	// The expected place and end are absent without an expected start.
	Node     string    `json:"node,omitempty" doc:"id of the expected node"`
	NodeName string    `json:"node_name,omitempty"`
	GPUs     []int     `json:"gpus,omitempty" doc:"indexes of the expected GPUs, ascending; absent: no GPUs, or a MIG slice that doesn't exist yet"`
	EndsAt   time.Time `json:"ends_at,omitzero" doc:"expected end; absent: unknown"`
	IsHidden bool      `json:"hidden,omitempty" doc:"the run is in a workspace that you may not see, so the entry has only the position, the number of GPUs, the place and the times"`
	// Devices has the expected GPUs for the price of the run.
	Devices []DeviceAllocation `json:"-"`
	// Only the explanation of an instance has the following fields.
	InTheWay []Blocker `json:"in_the_way,omitempty" doc:"active runs that must end first; absent in lists"`
	Advice   []Advice  `json:"advice,omitempty" doc:"changes with which the run would start sooner; absent in lists"`
}

// Blocker is an active run that must end before a waiting run can start, or another waiting run for which resources are
// kept free.
type Blocker struct {
	Name   string    `json:"name,omitempty" doc:"of the instance; absent: the caller may not see the workspace"`
	Owner  string    `json:"owner,omitempty"`
	Node   string    `json:"node" doc:"name of the node"`
	Holds  string    `json:"holds" doc:"such as: 2 GPUs"`
	EndsBy time.Time `json:"ends_by,omitzero" doc:"latest end; absent: unknown"`
	Idle   string    `json:"idle,omitempty" doc:"if its GPUs are idle: what keeps the run from being stopped"`
	Run    string    `json:"-"`
}

// Advice is a change of a waiting run that makes the run start sooner.
type Advice struct {
	Flags    string    `json:"flags" doc:"of berth set, such as: --max-duration 2h"`
	StartsAt time.Time `json:"starts_at,omitzero" doc:"expected start after the change; absent: now"`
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
