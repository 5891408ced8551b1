package nodeapi

import (
	"context"
	"io"
	"testing"

	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

func TestOnlyTheNodeOfARunGetsItsInputs(t *testing.T) {
	tier.Invariant(t)
	c := newCluster(t, 1)
	c.start(testNode, createInstance("inst-0", nil), admin)
	read := func(node, run string) error {
		s := c.server(node)
		s.WriteInputs = func(context.Context, state.View, *model.Run, io.Writer) error { return nil }
		return s.ReadInputs(t.Context(), run, io.Discard)
	}
	if err := read(testNode, "run-inst-0"); err != nil {
		t.Error(err)
	}
	wantCode(t, read(testNode, "none"), model.CodeNotFound)
	wantCode(t, read("node-2", "run-inst-0"), model.CodeNotFound)
	c.report("run-inst-0", model.PhaseRunning)
	wantCode(t, read(testNode, "run-inst-0"), model.CodeNotFound)
}
