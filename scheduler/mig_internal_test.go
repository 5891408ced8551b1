package scheduler

import (
	"testing"
	"time"

	"berth/gpu"
	"berth/gpu/gputest"
)

func slicedTestNode(id string) NodeInfo {
	return withChange(newTestNode(id, a100, 1), func(n *NodeInfo) {
		n.Devices[0].Unusable, n.Devices[0].MIGProfiles = "MIG is enabled", gputest.A100Profiles()
	})
}

func TestPlaceOfANewSlice(t *testing.T) {
	ordered := func(profile string) NodeInfo {
		return withChange(slicedTestNode("a"), func(n *NodeInfo) {
			n.Devices[0].SliceOrder = &gpu.SliceOrder{Profile: profile, Ordered: time.Unix(1000, 0)}
		})
	}
	for name, c := range map[string]struct {
		first        NodeInfo
		kind, volume string
		want         string // node and profile of the order; empty: the run waits for an earlier order
	}{
		"on the node of the volume":     {slicedTestNode("a"), "mig-3g.40gb", "b", "b 3g.40gb"},
		"the smallest profile":          {slicedTestNode("a"), "mig-3g.40gb|mig-1g.10gb", "", "a 1g.10gb"},
		"the same slice is ordered":     {ordered("3g.40gb"), "mig-3g.40gb", "", ""},
		"a different slice is ordered ": {ordered("1g.10gb"), "mig-3g.40gb", "", "b 3g.40gb"},
	} {
		decision := roundOn(c.first, slicedTestNode("b")).place(&Request{Resources: gpus(1, c.kind), Node: c.volume})
		got := ""
		if p := decision.Preparation; p.Slice != nil {
			got = p.Node + " " + p.Slice.Profile
		}
		if got != c.want || !decision.HasReservedPlace {
			t.Errorf("%s: %q, %+v", name, got, decision.Reason)
		}
	}
}
