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
