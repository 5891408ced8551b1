package snapshots

import (
	"bytes"
	"os"
	"testing"

	"berth/model"
	"berth/model/snapshotfile"
	"berth/state"
	"berth/state/format0"
)

// A new snapshot never has the name that marks format 0.
func TestNewSnapshotIsNotFormat0(t *testing.T) {
	c := newFakeCluster(t, "c1")
	facts := &model.NodeFacts{Name: "n1", BootID: "b", Version: format0.Commit, ClusterVersion: state.Version}
	c.mustPropose(t, &state.Report{Report: model.Report{Node: "n1", Stamp: model.BootTimestamp{BootID: "b"}, Facts: facts}},
		state.Caller{Role: model.RoleNode, Principal: "n1"})

	// A server that has been down since the upgrade still has the old name.
	file, err := snapshotfile.Open(bytes.NewReader(c.save(t)))
	if err != nil {
		t.Fatal(err)
	}
	if format0.IsRelease(file.Header.Release) {
		t.Errorf("a new snapshot names berthd %s", file.Header.Release)
	}
}

// A real file of format 0 can be previewed and restored, and only converted bytes enter the log.
func TestRestoreFormat0(t *testing.T) {
	file, err := os.ReadFile("testdata/format0.snapshot")
	if err != nil {
		t.Fatal(err)
	}
	header, err := snapshotfile.Verify(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}

	c := newFakeCluster(t, "c1")
	c.keys = header.Keys
	var logged []byte
	c.refuse = func(cmd state.Command) error {
		if part, ok := cmd.(*state.LoadSnapshot); ok {
			logged = append(logged, part.Data...)
		}
		return nil
	}

	if _, err := PlanRestore(t.Context(), c, bytes.NewReader(file)); err != nil {
		t.Fatalf("preview: %v", err)
	}
	if _, err := Restore(t.Context(), c, admin, bytes.NewReader(file)); err != nil {
		t.Fatalf("restore: %v", err)
	}

	if len(logged) == 0 || format0.IsState(bytes.NewReader(logged)) {
		t.Errorf("the %d bytes in the log aren't a converted state", len(logged))
	}
	if got := c.store.View().Contents(); got != header.Contents {
		t.Errorf("the cluster has %+v, but the snapshot has %+v", got, header.Contents)
	}

	for d := range c.store.View().Devices() {
		if d.Serial == "" {
			t.Errorf("GPU %s has lost its serial number", d.UUID)
		}
	}

	// The snapshot has the old default retention, which the leader lifts next.
	if !c.store.View().CanLiftRetention() {
		t.Fatal("the leader wouldn't lift the retention")
	}
	c.mustPropose(t, &state.LiftRetention{}, system)
	if w := c.store.View().DefaultWorkspace(); !w.KeepsJobFiles {
		t.Errorf("the default workspace deletes all jobs after %+v", w.Retention)
	}
}
