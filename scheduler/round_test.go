package scheduler

import (
	"time"

	"berth/scheduler/score"
	"berth/state/statetest"
)

// In these tests, each part of a condition decides once.

func hostsOf(nodes ...NodeInfo) []host { return newHosts(clusterInfo{Nodes: nodes}) }

// roundOn returns a round on nodes, with an empty state.
func roundOn(nodes ...NodeInfo) *round {
	return newRound(statetest.New().View(), time.Unix(1000, 0), hostsOf(nodes...), &score.Scorer{})
}
