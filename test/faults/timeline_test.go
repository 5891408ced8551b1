package faults

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"berth/cluster/gpuhistory"
	"berth/model/timeline"
	"berth/test/support/hosts"
)

// The leader and the worker die. The other servers show the worker as down, with its past. The old leader comes back
// without its history, and gets the history from the other servers: the state lacks the name of a deleted instance.
func TestTimelineSurvivesLeaderFailure(t *testing.T) {
	tr := newFaultTest(t)
	tr.prepare()
	leader := tr.leader()
	other := slices.DeleteFunc(tr.servers(), func(h *hosts.Host) bool { return h == leader })[0]
	await := func(h *hosts.Host, what string, holds func(timeline.NodeLanes) bool) {
		t.Helper()
		if err := hosts.Eventually(t.Context(), func(ctx context.Context) error {
			answer, err := h.Client().Timeline(ctx, timeline.Query{})
			if err == nil && !slices.ContainsFunc(answer.Nodes, holds) {
				err = fmt.Errorf("%+v", answer.Nodes)
			}
			return err
		}); err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	must := func(args ...string) {
		t.Helper()
		if out, err := other.Berth(t.Context(), args...); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	hasEndedRun := func(h timeline.NodeLanes) bool {
		return len(h.Runs) == 1 && h.Runs[0].Name == "gone" && h.Runs[0].Instance == "" && !h.Runs[0].Until.IsZero()
	}
	must("up", "-d", "gone", "-t", "demo", "--gpus", "1")
	await(other, "the run", func(h timeline.NodeLanes) bool { return len(h.Runs) == 1 && h.Runs[0].Name == "gone" })
	if err := other.Client().Instances.Delete(t.Context(), "gone"); err != nil {
		t.Fatal(err)
	}
	await(other, "the end of the run", hasEndedRun)

	leader.Kill()
	tr.worker.Kill()
	await(other, "the outage", func(h timeline.NodeLanes) bool {
		return h.Name == tr.worker.Name && slices.ContainsFunc(h.Outages, func(o timeline.Outage) bool { return o.Kind == timeline.Down && o.Until.IsZero() })
	})
	await(other, "the run after the loss", hasEndedRun)
	if err := os.RemoveAll(filepath.Join(leader.Data(), gpuhistory.FileName)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(leader.Start(), tr.worker.Start()); err != nil {
		t.Fatal(err)
	}
	await(leader, "the copy of the run", hasEndedRun)
}
