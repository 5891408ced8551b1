package model

import (
	"strconv"

	"berth/model/process"
)

// Gang describes a group of containers, called ranks, that start together or not at all, as in distributed training.
// Group and Rank are only set on ranks and their runs. The zero value means that the job isn't a gang.
type Gang struct {
	Group string `json:"group,omitempty" cbor:"1,keyasint,omitempty" doc:"for a rank, the ID of its gang"`
	Rank  int    `json:"rank,omitempty" cbor:"2,keyasint,omitempty" doc:"rank within the gang, starting at 0"`
	Size  int    `json:"size,omitempty" cbor:"3,keyasint,omitempty" doc:"number of ranks per task, if more than one"`
	// HasLauncher is set if only rank 0, the launcher, runs the command.
	HasLauncher bool `json:"launcher,omitempty" cbor:"340,keyasint,omitempty" doc:"whether only rank 0 runs the command; the other ranks run an SSH server and exit with rank 0"`
}

// ServesLauncher reports whether the rank only serves SSH until the launcher exits, instead of running the command.
func (g Gang) ServesLauncher() bool { return g.HasLauncher && g.Rank > 0 }

// PlacedRank records where one rank was placed when its gang was scheduled.
type PlacedRank struct {
	Run      string `cbor:"1,keyasint"`
	Name     string `cbor:"2,keyasint"` // the rank's hostname
	Node     string `cbor:"3,keyasint"` // node ID
	NodeName string `cbor:"4,keyasint"`
	Address  string `cbor:"5,keyasint,omitempty"` // the node's NodeFacts.GangAddress
	VNI      uint32 `cbor:"6,keyasint"`           // VXLAN network identifier of the rank's run
	MTU      int    `cbor:"7,keyasint,omitempty"` // MTU of the node's NodeFacts.GangInterface, or 0 if unknown
}

// Limits on Gang.Size.
const (
	MinGangSize = 2
	MaxGangSize = 64
)

// Env returns the environment variables that tell a process its rank and the size of its gang.
// Frameworks with one process per rank read RANK and WORLD_SIZE; launchers such as torchrun
// overwrite both.
func (g Gang) Env() []process.EnvVar {
	rank := strconv.Itoa(g.Rank)
	size := strconv.Itoa(g.Size)
	return []process.EnvVar{
		{Name: "BERTH_GROUP", Value: g.Group},
		{Name: "BERTH_RANK", Value: rank},
		{Name: "BERTH_SIZE", Value: size},
		{Name: "RANK", Value: rank},
		{Name: "WORLD_SIZE", Value: size},
	}
}

// RankSummary summarizes one rank in the description of a gang.
type RankSummary struct {
	ID        string      `json:"id"`
	Name      string      `json:"name"`
	Rank      int         `json:"rank"`
	Status    Status      `json:"status"`
	Reason    string      `json:"reason"`
	Cost      int64       `json:"cost_micro_usd" doc:"cost of all runs so far"`
	LatestRun *RunSummary `json:"latest_run,omitempty"`
}

// RankRef returns the name or ID of a rank, given the name or ID of its gang.
func RankRef(gang string, rank int) string { return gang + "-" + strconv.Itoa(rank) }

// NewRank returns the Instance for one of gang i's ranks. The new Instance has no run yet.
func (i *Instance) NewRank(rank int) *Instance {
	part := i.newPart(RankRef(i.ID, rank), RankRef(i.Name, rank))
	part.Group = i.ID
	part.Rank = rank
	part.Template = i.Template
	part.ToBeDeletedAt = i.ToBeDeletedAt
	part.Warning = i.Warning
	part.EndedAt = i.EndedAt

	// Start with the variables from Gang.Env, and let the job's own variables override them.
	merged := Spec{Env: part.Gang.Env()}
	Overlay(&merged, &Spec{Env: i.Spec.Env})
	part.Spec.Env = merged.Env

	return part
}
