package main

import "slices"

// goalID is a row's number in docs/performance.md.
type goalID int

const (
	goalRun goalID = iota + 1
	goalRerun
	goalIdleGPU
	goalSweep
	goalContainers
	goalOldNode
	goalResults
	goalStart
	goalExec
	goalPull
	goalMove
	goalAllReduce
	goalFailover
	goalLists
	goalThroughput
	goalWake
)

type unit int

const (
	seconds unit = iota
	pieces
	perSecond // the only unit where more is better
)

// goal limits the ratio of berth's median to the baseline's.
type goal struct {
	what, baseline string
	limit          float64
	unit           unit
}

var goals = map[goalID]goal{
	goalRun:        {"`berth run` of a trivial job", "`ctr run`", 1.5, seconds},
	goalRerun:      {"Rerun after editing 1 of 5,000 files", "rsync + `ctr run`", 2, seconds},
	goalIdleGPU:    {"GPU idle between two such jobs", "`ctr run`", 2, seconds},
	goalSweep:      {"200 one-second jobs on 8 GPUs", "Nomad", 0.9, seconds},
	goalContainers: {"Containers per job", "minimum", 1, pieces},
	goalOldNode:    {"CPU time of a job after 10,000 others", "new node", 1.2, seconds},
	goalResults:    {"Download the results of 200 jobs", "one `ctr run`", 10, seconds},
	goalStart:      {"Start a stopped instance", "containerd", 1.15, seconds},
	goalExec:       {"`berth exec`", "`ctr task exec`", 1.2, seconds},
	goalPull:       {"Pull a 440 MiB image", "containerd", 1.2, seconds},
	goalMove:       {"Move a 1 GiB volume", "rsync", 1.2, seconds},
	goalAllReduce:  {"All-reduce in a multi-node job", "host network", 1.2, seconds},
	goalFailover:   {"First write after the leader dies", "Nomad", 0.2, seconds},
	goalLists:      {"Slowest listing with 100,000 jobs", "feels instant", 1, seconds},
	goalThroughput: {"Start throughput with 3 servers", "berth " + baselineCommit, 0.9, perSecond},
	goalWake:       {"Wake a sleeping service", "containerd", 1.5, seconds},
}

// samples are repeated measurements in a goal's unit.
type samples []float64

func (s samples) median() float64 {
	sorted := slices.Sorted(slices.Values(s))
	return (sorted[(len(s)-1)/2] + sorted[len(s)/2]) / 2
}

// result is a row of the table. A peer without samples couldn't be installed.
type result struct {
	Goal     goalID  `json:"goal"`
	Berth    samples `json:"berth"`
	Baseline samples `json:"baseline"`
	Others   []peer  `json:"others,omitempty"` // shown, but not part of the goal
}

type peer struct {
	Name    string  `json:"name"`
	Samples samples `json:"samples"`
}

func (r result) peers() []peer {
	return append([]peer{{goals[r.Goal].baseline, r.Baseline}}, r.Others...)
}

func (r result) ratio() float64 { return r.Berth.median() / r.Baseline.median() }

func (r result) isMet() bool {
	g := goals[r.Goal]
	if g.unit == perSecond {
		return r.ratio() >= g.limit
	}
	return r.ratio() <= g.limit
}
