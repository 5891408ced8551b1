package scheduler

import (
	"testing"

	"berth/state/statetest"
)

func TestClosestNode(t *testing.T) {
	busy := func(id string, devices ...int) NodeInfo { return withHolder(newTestNode(id, t4, 2), 1000, devices...) }
	nodes := nodesOf(busy("a", 0, 1), busy("b", 0), busy("c", 0), busy("d", 0, 1))
	cache := waitCache{closest: map[Request]int{}}
	if n := cache.closestNode(nodes, newDemand(&Request{Resources: gpus(2, "")})); n != &nodes[1] {
		t.Errorf("the closest host is %+v", n)
	}
	if n := cache.closestNode(nodes, newDemand(&Request{Resources: gpus(3, "")})); n != nil {
		t.Errorf("%s is too small", n.info.Name)
	}
}

// A message names neither runs nor owners that the reader may not see.
func TestHiddenHolders(t *testing.T) {
	all := holders{{run: "a", amount: 1000}, {run: "b", amount: 500}}
	for n, want := range []string{"", "1 run in another workspace (1 GPU)", "2 runs in other workspaces (1.5 GPUs)"} {
		if got := describeHolders(statetest.New().View(), all[:n], gpuFilter, nil); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
