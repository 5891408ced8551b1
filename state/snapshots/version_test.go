package snapshots

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"berth/model"
	"berth/state"
)

// A snapshot names a berthd that can read it. An older berthd says so before the snapshot enters the log.
func TestNewerSnapshot(t *testing.T) {
	c := newFakeCluster(t, "c1")
	for node, version := range map[string]uint64{"n1": state.Version, "n2": state.Version + 1} {
		facts := &model.NodeFacts{Name: node, BootID: "b", Version: fmt.Sprintf("v0.%d.0", version), ClusterVersion: version}
		c.mustPropose(t, &state.Report{Report: model.Report{Node: node, Stamp: model.BootTimestamp{BootID: "b"}, Facts: facts}},
			state.Caller{Role: model.RoleNode, Principal: node})
	}
	lines := bytes.SplitAfterN(c.save(t), []byte("\n"), 4)
	header := bytes.Replace(bytes.Join(lines[:2], nil), fmt.Appendf(nil, `"version":%d,`, state.Version), []byte(`"version":99,"added_later":true,`), 1)
	file := append(fmt.Appendf(header, "%x\n", sha256.Sum256(header)), lines[3]...)
	before := c.store.View().Index()
	_, err := Restore(t.Context(), c, admin, bytes.NewReader(file))
	want := fmt.Sprintf("the snapshot was written by berthd v0.%d.0 (cluster version 99), but this berthd only supports up to cluster version %d",
		state.Version, state.Version)
	if err == nil || !strings.Contains(err.Error(), want) || c.store.View().Index() != before {
		t.Errorf("%v; index %d after %d", err, c.store.View().Index(), before)
	}
}

// A cluster that's lost in the middle of a held upgrade is still held after its restore. But a cluster that restores
// its own snapshot keeps its admin's latest decision.
func TestRestoreKeepsVersionHold(t *testing.T) {
	held := newFakeCluster(t, "c1")
	held.mustPropose(t, &state.UpdateCluster{HoldsVersion: new(true)}, system)
	file := held.save(t)
	held.mustPropose(t, &state.UpdateCluster{HoldsVersion: new(false)}, system)

	for name, test := range map[string]struct {
		target   *fakeCluster
		wantHold bool
	}{
		"a new cluster":    {newFakeCluster(t, "c2"), true},
		"the same cluster": {held, false},
	} {
		if _, err := Restore(t.Context(), test.target, admin, bytes.NewReader(file)); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := test.target.store.View().Cluster().HoldsVersion; got != test.wantHold {
			t.Errorf("%s: the hold is %t after the restore", name, got)
		}
	}
}
