package scheduler

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"berth/model"
)

// A start is refused only if the nodes are too small, and not because there are none, or because of a volume.
func TestSingleRunIsNeverATooLargeGang(t *testing.T) {
	for _, nodes := range [][]nodeState{nil, nodesOf(newTestNode("a", t4, 1))} {
		if reason := explainImpossibleRuns(nodes, newDemand(&Request{Resources: gpus(1, ""), Node: "gone"}), 1); reason != nil {
			t.Errorf("%d hosts: %+v", len(nodes), reason)
		}
	}
}

func TestNumberOfPlacesInAMessage(t *testing.T) {
	for n, hasMore := range map[int]bool{maxListedNames: false, maxListedNames + 1: true} {
		var names []string
		places := map[string][]string{}
		for i := range n {
			names = append(names, fmt.Sprint(i))
		}
		places["0"] = slices.Clone(names)
		text := sharesText(names, places)
		if strings.Contains(text, "7 and ") != hasMore || strings.Contains(text, "berth share ls") != hasMore {
			t.Errorf("%d: %s", n, text)
		}
	}
}

// A gang can never start if the idle nodes have room for one rank too few.
func TestGangAtTheSizeOfTheCluster(t *testing.T) {
	nodes := newNodes(clusterInfo{Nodes: []NodeInfo{newTestNode("a", t4, 2)}})
	for _, c := range []struct {
		each model.Resources
		runs int
		want Code // empty: the gang can start
	}{
		{gpus(1, ""), 2, ""}, {gpus(1, ""), 3, CodeCountImpossible},
		{model.Resources{CPUMilli: 32_000}, 2, ""}, {model.Resources{CPUMilli: 32_000}, 3, CodeResourcesImpossible},
	} {
		reason := explainImpossibleRuns(nodes, newDemand(&Request{Resources: c.each}), c.runs)
		if c.want == "" && reason != nil || c.want != "" && (reason == nil || reason.Code != c.want) {
			t.Errorf("%d × %+v: %+v, want %q", c.runs, c.each, reason, c.want)
		}
	}
}
