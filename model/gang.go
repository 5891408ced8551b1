package model

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"berth/model/process"
)

// Gang is the position of a job or run in a gang: a group of jobs that start together or not at
// all. The zero value means that the job is in no gang.
type Gang struct {
	Group string `json:"group,omitempty" cbor:"1,keyasint,omitempty" doc:"gang ID"`
	Rank  int    `json:"rank,omitempty" cbor:"2,keyasint,omitempty" doc:"rank within the gang, starting at 0"`
	Size  int    `json:"size,omitempty" cbor:"3,keyasint,omitempty" doc:"number of ranks"`
	// HasLauncher reports that only rank 0, the launcher, runs the command.
	HasLauncher bool `json:"launcher,omitempty" cbor:"340,keyasint,omitempty" doc:"whether only rank 0 runs the command; the other ranks run an SSH server and exit with rank 0"`
}

// ServesLauncher reports whether the rank runs no command, and only serves SSH until the launcher has ended.
func (g Gang) ServesLauncher() bool { return g.HasLauncher && g.Rank > 0 }

// PlacedRank is a rank of a gang at the time of the gang's placement.
type PlacedRank struct {
	Run      string `cbor:"1,keyasint"`
	Name     string `cbor:"2,keyasint"` // of the instance
	Node     string `cbor:"3,keyasint"` // id
	NodeName string `cbor:"4,keyasint"`
	Address  string `cbor:"5,keyasint,omitempty"` // NodeFacts.GangAddress of the node
	VNI      uint32 `cbor:"6,keyasint"`
}

// Bounds of Gang.Size.
const (
	MinGangSize = 2
	MaxGangSize = 64
)

// Env returns the environment variables that tell a process its rank and the size of its gang.
// Frameworks with one process per rank read RANK and WORLD_SIZE; launchers such as torchrun
// overwrite both.
func (g Gang) Env() []process.EnvVar {
	rank, size := strconv.Itoa(g.Rank), strconv.Itoa(g.Size)
	return []process.EnvVar{{Name: "BERTH_GROUP", Value: g.Group}, {Name: "BERTH_RANK", Value: rank},
		{Name: "BERTH_SIZE", Value: size}, {Name: "RANK", Value: rank}, {Name: "WORLD_SIZE", Value: size}}
}

// RankSummary is a rank in the description of a whole gang.
type RankSummary struct {
	ID        string      `json:"id"`
	Name      string      `json:"name"`
	Rank      int         `json:"rank"`
	Status    Status      `json:"status"`
	Reason    string      `json:"reason"`
	Cost      int64       `json:"cost_micro_usd" doc:"cost of all runs so far"`
	LatestRun *RunSummary `json:"latest_run,omitempty"`
}

// gangSuffix ends the id of a whole gang. Such an id can't be mistaken for anything else: no name has an underscore, and
// the id of a task of an array ends with a number.
const gangSuffix = "_all"

// GangID returns the id that stands for all ranks of a gang. group is Gang.Group.
func GangID(group string) string { return group + gangSuffix }

// GroupOf is the inverse of GangID.
func GroupOf(id string) (group string, isGang bool) { return strings.CutSuffix(id, gangSuffix) }

// IsGang reports whether the instance stands for a whole gang.
func (i *Instance) IsGang() bool { return len(i.GangRanks) > 0 }

// HasJobs reports whether the instance stands for several jobs: an array or a whole gang.
func (i *Instance) HasJobs() bool { return i.JobArray != nil || i.IsGang() }

// JobName returns the name under which an instance was submitted: for a rank of a gang, the name of the gang.
func (i *Instance) JobName() string {
	if i.Group == "" || i.IsGang() {
		return i.Name
	}
	return strings.TrimSuffix(i.Name, "-"+strconv.Itoa(i.Rank))
}

// DescribeGang returns an instance that stands for a whole gang. The instance has the settings, the status and the
// latest run of the argument "deciding", which is one of the ranks, and the summed costs of all ranks.
func DescribeGang(ranks []*Instance, deciding *Instance) *Instance {
	g := *deciding
	g.ID, g.Name, g.Rank, g.Volume, g.Access = GangID(g.Group), g.JobName(), 0, "", nil
	g.PastCost, g.Cost, g.CostRate, g.Warnings = 0, 0, 0, nil
	for _, m := range ranks {
		g.GangRanks = append(g.GangRanks, RankSummary{m.ID, m.Name, m.Rank, m.Status, m.Reason, m.Cost, m.LatestRun})
		g.PastCost, g.Cost, g.CostRate = g.PastCost+m.PastCost, g.Cost+m.Cost, g.CostRate+m.CostRate
		g.ModifyIndex, g.InTheWay = max(g.ModifyIndex, m.ModifyIndex), cmp.Or(g.InTheWay, m.InTheWay)
		if len(m.Warnings) > 0 && (len(g.Warnings) == 0 || m.Warnings[0].EndsAt.Before(g.Warnings[0].EndsAt)) {
			g.Warnings = m.Warnings
		}
		if !m.EndsAt.IsZero() && (g.EndsAt.IsZero() || m.EndsAt.Before(g.EndsAt)) {
			g.EndsAt, g.EndsReason = m.EndsAt, m.EndsReason
		}
	}
	// If the message is true only for some ranks, it names the rank that it comes from.
	isAboutAll := g.Message == MessageRunning || g.Message == MessageReady || g.Reason == ReasonWaitingForGang
	if !isAboutAll && slices.ContainsFunc(ranks, func(m *Instance) bool { return m.Message != g.Message }) {
		g.Message = fmt.Sprintf("rank %d: %s", deciding.Rank, g.Message)
		if g.Cause != "" {
			g.Cause = fmt.Sprintf("rank %d: %s", deciding.Rank, g.Cause)
		}
	}
	return &g
}
