package scheduler

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/gpu"
	"berth/gpu/gputest"
	"berth/model"
	"berth/scheduler/score"
	"berth/state"
	"berth/state/fit"
	"berth/state/statetest"
)

// In these tests, each part of a condition decides once.

func hostsOf(nodes ...NodeInfo) []host { return newHosts(clusterInfo{Nodes: nodes}) }

// roundOn returns a round on nodes, with an empty state.
func roundOn(nodes ...NodeInfo) *round {
	return newRound(statetest.New().View(), time.Unix(1000, 0), hostsOf(nodes...), &score.Scorer{})
}

func TestFaultyGPUNeedsTheConsentOfNodeAndRun(t *testing.T) {
	for _, c := range []struct {
		node, run model.FaultPolicy
		severity  gpu.Severity // empty: the GPU is healthy
		fits      bool
	}{
		{model.FaultObserve, "", gpu.Worn, true},
		{model.FaultObserve, model.FaultExclude, gpu.Worn, false},
		{model.FaultObserve, model.FaultExclude, "", true},
		{model.FaultExclude, model.FaultObserve, gpu.Worn, false},
	} {
		n := newTestNode("a", t4, 1)
		if n.OnFault = c.node; c.severity != "" {
			n.Devices[0].Health, n.Devices[0].Severity = gpu.Unhealthy, c.severity
		}
		if got := newDemand(&Request{Resources: gpus(1, ""), OnFault: c.run}).fitsOn(&hostsOf(n)[0]); got != c.fits {
			t.Errorf("%+v: fits %v", c, got)
		}
	}
}

func TestRestartWaitsOnlyForAPlaceThatCanTakeIt(t *testing.T) {
	failed := &state.FailedPlaces{Nodes: []string{"a"}, Devices: []string{"GPU-a-00"}}
	for name, c := range map[string]struct {
		other NodeInfo
		waits bool
	}{
		"busy":         {withHolder(newTestNode("b", t4, 1), 1000, 0), true},
		"cordoned":     {withChange(newTestNode("b", t4, 1), func(n *NodeInfo) { n.Status = fit.NodeCordoned }), false},
		"another kind": {newTestNode("b", a100, 1), false},
	} {
		d := newDemand(&Request{Resources: gpus(1, "t4"), Failed: failed})
		if got := roundOn(newTestNode("a", t4, 1), c.other).fitsElsewhere(d); got != c.waits {
			t.Errorf("the other node is %s: waits %v", name, got)
		}
	}
}

// A start is refused only if the nodes are too small, and not because there are none, or because of a volume.
func TestSingleRunIsNeverATooLargeGang(t *testing.T) {
	for _, hosts := range [][]host{nil, hostsOf(newTestNode("a", t4, 1))} {
		if reason := explainImpossibleRuns(hosts, newDemand(&Request{Resources: gpus(1, ""), Node: "gone"}), 1); reason != nil {
			t.Errorf("%d hosts: %+v", len(hosts), reason)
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
		text := sharedDirsText(names, places)
		if strings.Contains(text, "7 and ") != hasMore || strings.Contains(text, "berth share ls shows") != hasMore {
			t.Errorf("%d: %s", n, text)
		}
	}
}

func TestWarningAdvancesTheLatestEnd(t *testing.T) {
	run := &model.Run{Phase: model.PhaseRunning, Desired: model.RunDesiredRunning, Warnings: model.Warnings{{Reason: model.ReasonAnyBudget, EndsAt: time.Unix(5, 0)}}}
	if got := latestEnd(statetest.New().View(), run); !got.Equal(run.Warnings[0].EndsAt) {
		t.Errorf("the run ends by %v", got)
	}
}

func TestKnownReason(t *testing.T) {
	for _, c := range []struct {
		run        model.Run
		suggestion state.Suggestion
		isKnown    bool
	}{
		{model.Run{}, state.Suggestion{}, true},
		{model.Run{}, state.Suggestion{Reason: "other"}, false},
		{model.Run{}, state.Suggestion{Message: "other"}, false},
		{model.Run{}, state.Suggestion{PlaceReserved: true}, false},
		{model.Run{}, state.Suggestion{Impossible: true}, false},
		{model.Run{Restarts: 1}, state.Suggestion{Impossible: true}, true},
	} {
		if got := isKnownReason(&c.run, &c.suggestion); got != c.isKnown {
			t.Errorf("%d restarts, %+v: known %v", c.run.Restarts, c.suggestion, got)
		}
	}
	for _, other := range []state.Placement{{Run: "r"}, {Suggestion: state.Suggestion{Node: "n"}}, {Suggestion: state.Suggestion{Reason: "r"}}} {
		if isSamePlacement(state.Placement{}, other) || !isSamePlacement(other, other) {
			t.Errorf("%+v is compared wrongly", other)
		}
	}
}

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
		if got != c.want || !decision.HasReservation {
			t.Errorf("%s: %q, %+v", name, got, decision.Reason)
		}
	}
}

func TestSlotsAreFreeNow(t *testing.T) {
	r := roundOn()
	for start, want := range map[time.Time]bool{{}: false, r.now: true, r.now.Add(1): false} {
		slots := []gangSlot{{earliest: &earliestStart{start: start, byPreemption: true}, demand: &demand{}}}
		if got := r.areFreeNow(slots); got != want {
			t.Errorf("a start at %v: %v", start, got)
		}
		if got := roundOn(newTestNode("a", t4, 1)).placesForSlots(slots)[0].earliest.byPreemption; got != want {
			t.Errorf("a start at %v: by preemption %v", start, got)
		}
	}
	if r.areFreeNow(nil) {
		t.Error("no slots are free")
	}
}

// A gang that doesn't fit leaves a reserved host as it was.
func TestFailedGangKeepsReservations(t *testing.T) {
	r := roundOn(newTestNode("a", t4, 2))
	res := &reservedPlace{unreserved: r.hosts[0].clone(), earliest: &earliestStart{reserved: []int{0}}, milli: 1000, spare: r.hosts[0].free}
	r.reservedPlaces = []*reservedPlace{res}
	r.applyReservation(res)
	spare, member := res.spare, &model.Run{Resources: gpus(1, "")}
	if failure := r.placeMembers([]*model.Run{member, member}, make([]Decision, 2)); failure.fitting != 1 {
		t.Fatalf("%+v", failure)
	}
	if r.hosts[0].idleDevices != 1 || res.unreserved.idleDevices != 2 || res.spare != spare {
		t.Errorf("%d idle GPUs, %d with the reserved GPU, spare %+v", r.hosts[0].idleDevices, res.unreserved.idleDevices, res.spare)
	}
}

func TestClosestHost(t *testing.T) {
	busy := func(id string, devices ...int) NodeInfo { return withHolder(newTestNode(id, t4, 2), 1000, devices...) }
	hosts := hostsOf(busy("a", 0, 1), busy("b", 0), busy("c", 0), busy("d", 0, 1))
	cache := waitCache{closest: map[Request]int{}}
	if h := cache.closestHost(hosts, newDemand(&Request{Resources: gpus(2, "")})); h != &hosts[1] {
		t.Errorf("the closest host is %+v", h)
	}
	if h := cache.closestHost(hosts, newDemand(&Request{Resources: gpus(3, "")})); h != nil {
		t.Errorf("%s is too small", h.node.Name)
	}
}

// A message names neither runs nor owners that the reader may not see.
func TestHiddenHolders(t *testing.T) {
	all := holders{{run: "a", amount: 1000}, {run: "b", amount: 500}}
	for n, want := range []string{"", "1 run of another workspace (1 GPU)", "2 runs of other workspaces (1.5 GPUs)"} {
		if got := describeHolders(statetest.New().View(), all[:n], gpuFilter, nil); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestTimeUntilRetry(t *testing.T) {
	now := time.Unix(1000, 0)
	waits := map[string]time.Time{"over": now.Add(-time.Second), "now": now, "next": now.Add(time.Second), "later": now.Add(time.Minute)}
	for range 20 { // the order of a map is random
		if got := timeUntilRetry(&state.FailedPlaces{WaitUntil: waits}, now); got != time.Second {
			t.Fatalf("the next wait ends in %s", got)
		}
	}
	if got := timeUntilRetry(nil, now); got != 0 {
		t.Errorf("a run without failures waits for %s", got)
	}
}

func TestExclusiveGPUIsNotShared(t *testing.T) {
	for _, c := range []struct {
		notice string
		held   int
		fits   bool
	}{{gpu.ReasonExclusiveProcess, 0, true}, {gpu.ReasonExclusiveProcess, 250, false}, {gpu.ReasonPCIeNarrow, 250, true}} {
		n, share := newTestNode("a", t4, 1), gpus(1, "")
		n.Devices[0].Notices, share.GPUShare = []gpu.Notice{{Reason: c.notice}}, 250
		if c.held > 0 {
			n.Devices[0].Holders = []gpu.Holder{{Run: "other", Milli: c.held}}
		}
		if got := newDemand(&Request{Resources: share}).fitsOn(&hostsOf(n)[0]); got != c.fits {
			t.Errorf("%+v: fits %v", c, got)
		}
	}
}
