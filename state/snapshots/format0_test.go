package snapshots

import (
	"bytes"
	"testing"

	"berth/model"
	"berth/model/snapshotfile"
	"berth/state"
	"berth/state/format0"
)

// A new snapshot never has the name that marks format 0. For the restore of a real file of format 0, see
// cmd/berthd.TestUpgrade.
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
