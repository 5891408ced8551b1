package networkcheck

import (
	"context"
	"strings"
	"testing"
	"time"

	"berth/model"
)

// fakeNode gives the same answer in each step.
type fakeNode struct {
	model.NodeService
	row         model.Node
	answer      model.PathTestAnswer
	failingStep model.PathStep
	onFailure   func()
	steps       []string
}

func (n *fakeNode) TestPath(ctx context.Context, r model.PathTestRequest) (model.PathTestAnswer, error) {
	if ctx.Err() != nil {
		return model.PathTestAnswer{}, ctx.Err()
	}
	n.steps = append(n.steps, string(r.Step))
	if r.Step == n.failingStep {
		n.onFailure()
		return model.PathTestAnswer{}, model.Errorf(model.CodeUnavailable, "broken")
	}
	return n.answer, nil
}

func newNode(name, address string, mtu int) *fakeNode {
	return &fakeNode{
		row: model.Node{ID: name, Name: name, Reachable: true, Facts: model.NodeFacts{GangAddress: address}},
		answer: model.PathTestAnswer{
			Interface: model.NetworkInterface{Name: "eth-" + name, MTU: mtu}, GangPort: 7182, PacketBytes: mtu - 50,
			RoundTrip: time.Millisecond, HasFullEcho: true, BitsPerSecond: int64(mtu), HasReceived: true,
		},
		onFailure: func() {},
	}
}

func newNodes() (a, b *fakeNode) {
	return newNode("a", "10.0.0.1", 9000), newNode("b", "10.0.0.2", 4000)
}

func run(ctx context.Context, a, b *fakeNode) (*model.NetworkCheck, error) {
	return Run(ctx, [2]*model.Node{&a.row, &b.row}, func(id string) (model.NodeService, error) {
		return map[string]*fakeNode{"a": a, "b": b}[id], nil
	})
}

func TestWorkingPath(t *testing.T) {
	a, b := newNodes()
	result, err := run(t.Context(), a, b)
	if err != nil {
		t.Fatal(err)
	}
	want := model.PathDirection{From: "b", To: "a", FromInterface: b.answer.Interface, ToInterface: a.answer.Interface,
		Port: 7182, PacketBytes: 3950, BitsPerSecond: 4000, RoundTripMicros: 1000}
	if got := result.Directions[1]; got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestFailuresAreExplained(t *testing.T) {
	const all, noData = "open probe send close", "open probe close"
	for name, test := range map[string]struct {
		change func(a, b *fakeNode)
		want   string // part of the error, or of the failures of both directions
		steps  string // of node a
	}{
		"same node":          {func(a, b *fakeNode) { b.row = a.row }, "different node than a", ""},
		"node is down":       {func(_, b *fakeNode) { b.row.Reachable = false }, "node b is unreachable", ""},
		"no address":         {func(_, b *fakeNode) { b.row.Facts.GangAddress = "" }, "node b has no gang address", ""},
		"multicast address":  {func(_, b *fakeNode) { b.row.Facts.GangAddress = "224.0.0.1" }, "node b has no gang address", ""},
		"same address":       {func(_, b *fakeNode) { b.row.Facts.GangAddress = "10.0.0.1" }, "same gang address (10.0.0.1)", ""},
		"different ports":    {func(_, b *fakeNode) { b.answer.GangPort = 7000 }, "same network.gang_port", "open close"},
		"a node can't open":  {func(_, b *fakeNode) { b.failingStep = model.PathStepOpen }, "node b: broken", "open close"},
		"a node can't close": {func(_, b *fakeNode) { b.failingStep = model.PathStepClose }, "node b: broken", all},
		"TCP fails one way":  {func(_, b *fakeNode) { b.failingStep = model.PathStepSend }, "[] [node b: broken]", all},
		"large packets are lost": {func(a, _ *fakeNode) { a.answer.HasFullEcho = false },
			"[full-size packets are dropped, so training jobs will hang. Allow an MTU of 4000 ", noData},
		"port is blocked one way": {func(a, b *fakeNode) {
			a.answer.RoundTrip, a.answer.HasFullEcho, b.answer.RoundTrip, b.answer.HasFullEcho, b.answer.HasReceived = 0, false, 0, false, false
		}, "UDP port 7182 from 10.0.0.1 to 10.0.0.2 in all firewalls on and between the nodes] [packets reach a, but its replies are lost]", noData},
	} {
		a, b := newNodes()
		test.change(a, b)
		var got string
		if result, err := run(t.Context(), a, b); err != nil {
			got = err.Error()
		} else {
			got = "[" + result.Directions[0].Failure + "] [" + result.Directions[1].Failure + "]"
		}
		if steps := strings.Join(a.steps, " "); !strings.Contains(got, test.want) || steps != test.steps {
			t.Errorf("%s: %q after the steps %q, want %q after %q", name, got, steps, test.want, test.steps)
		}
	}
}

func TestCanceledTestIsClosed(t *testing.T) {
	for _, step := range []model.PathStep{model.PathStepProbe, model.PathStepSend} {
		ctx, cancel := context.WithCancel(t.Context())
		a, b := newNodes()
		a.failingStep, a.onFailure = step, cancel
		if _, err := run(ctx, a, b); err == nil || a.steps[len(a.steps)-1] != "close" || b.steps[len(b.steps)-1] != "close" {
			t.Errorf("%s: error %v, steps %v and %v", step, err, a.steps, b.steps)
		}
		cancel()
	}
}
