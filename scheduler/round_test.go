package scheduler

import (
	"time"

	"berth/scheduler/score"
	"berth/state/statetest"
)

// In these tests, each part of a condition decides once.

func nodesOf(nodes ...NodeInfo) []nodeState { return newNodes(clusterInfo{Nodes: nodes}) }

// roundOn returns a round on nodes, with an empty state.
func roundOn(nodes ...NodeInfo) *round {
	return newRound(statetest.New().View(), time.Unix(1000, 0), nodesOf(nodes...), &score.Scorer{})
}
