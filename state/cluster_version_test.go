package state

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/state/memdb"
)

var systemCaller = Caller{Role: model.RoleSystem}

// reportVersion applies a report in which a node supports a cluster version.
func (w *world) reportVersion(node string, version uint64) {
	w.t.Helper()
	w.play("report " + node + " facts ready")
	facts := w.store.View().Node(node).Facts
	facts.ClusterVersion, facts.Version = version, fmt.Sprintf("v0.%d.0", version)
	if res := w.apply(&Report{model.Report{Node: node, Stamp: w.boots[node], Facts: &facts}}, Caller{Role: model.RoleNode, Principal: node}); res.Err != nil {
		w.t.Fatal(res.Err)
	}
}

func wantText(t *testing.T, got any, want string) {
	t.Helper()
	if text := fmt.Sprint(got); !strings.Contains(text, want) {
		t.Errorf("got %q, want %q", text, want)
	}
}

// TestRaiseVersion checks each obstacle of a new cluster version. A server that lacks the version continues after a
// refused RaiseVersion, and ends at an accepted RaiseVersion.
func TestRaiseVersion(t *testing.T) {
	w := newWorld(t)
	w.play("init")
	raise, admin := &RaiseVersion{To: Version + 1, Release: "v7.0.0"}, Caller{Role: model.RoleClusterAdmin, Principal: "root"}
	wantObstacle := func(want string) {
		t.Helper()
		wantText(t, w.apply(raise, systemCaller).Err, "yet. First, "+want)
		wantText(t, w.store.View().DescribeUpgrade(), want)
	}
	w.reportVersion("n1", Version)
	w.reportVersion("n2", Version)
	expectEqual(t, "no upgrade", w.store.View().DescribeUpgrade(), "")
	w.reportVersion("n1", Version+1)
	wantObstacle("upgrade berthd on " + w.store.View().Node("n2").Name)
	w.reportVersion("n2", Version+1)
	w.play("unreachable n2")
	wantObstacle("start or remove " + w.store.View().Node("n2").Name)
	w.play("reachable n2\nsave")
	w.apply(&UpdateCluster{HoldsVersion: new(true), ServerAddresses: &[]string{"new.lab"}}, admin)
	wantObstacle("release the version hold")
	w.play("restore-saved")
	expectEqual(t, "hold after a restore", w.store.View().Cluster().HoldsVersion, true)
	expectEqual(t, "server addresses after a restore", len(w.store.View().Cluster().ServerAddresses), 1)
	w.apply(&UpdateCluster{HoldsVersion: new(false)}, admin)
	w.reportVersion("n1", Version+1)
	w.reportVersion("n2", Version+1)
	_, err := w.store.Apply(w.index+1, must(Encode(raise, systemCaller, time.Unix(0, 0))))
	wantText(t, err, fmt.Sprintf("the Raft log was written by berthd v7.0.0 (cluster version %d), "+
		"but this berthd only supports up to cluster version %d. Install berthd v7.0.0 or later", Version+1, Version))
	expectEqual(t, "version", w.store.View().Cluster().Version, Version)
}

func TestVersionNeverFalls(t *testing.T) {
	w := newWorld(t)
	w.play("init")
	w.apply(&RaiseVersion{To: Version - 1}, systemCaller)
	expectEqual(t, "version", w.store.View().Cluster().Version, Version)
}

// A restore must not raise the cluster version, because only RaiseVersion checks the nodes.
func TestRestoreRaisesNoVersion(t *testing.T) {
	w := newWorld(t)
	w.play("init")
	saved := *w.store.View().Cluster()
	saved.Version++
	wantText(t, w.store.View().CheckRestorable(&saved), fmt.Sprintf("the snapshot requires cluster version %d, but this cluster is at version %d", Version+1, Version))
}

// The restore of a snapshot from before an upgrade doesn't lower the cluster version.
func TestRestoreLowersNoVersion(t *testing.T) {
	w := newWorld(t)
	w.play("init\nsave")
	db, upgraded := w.store.db.Load(), *w.store.View().Cluster()
	upgraded.Version++ // RaiseVersion would end this binary
	txn := db.Begin()
	clusters.Put(txn, &upgraded)
	db.Commit(txn)
	w.play("restore-saved")
	expectEqual(t, "incarnation", w.store.View().Cluster().Incarnation, upgraded.Incarnation+1)
	expectEqual(t, "version", w.store.View().Cluster().Version, upgraded.Version)
}

// TestNewerFirstEntry requires that a server ends at the first entry of a cluster that a newer berthd has created.
func TestNewerFirstEntry(t *testing.T) {
	_, err := New().Apply(1, must(Encode(&InitCluster{ID: "c", Workspace: "w", Version: Version + 1}, systemCaller, sampleTime)))
	wantText(t, err, "Install the same berthd version")
}

// futureFields is a known command and a known row, with fields of a later version.
type futureFields struct {
	StoreAnswer
	Old   string
	Asked string `json:"asked_for" since:"99"`
	Hint  string `since:"99,optional"`
}

// futureCommand is a command and a row of a later version.
type futureCommand struct{ StoreAnswer }

func (*futureCommand) SinceVersion() uint64 { return 99 }

func TestFitToVersion(t *testing.T) {
	w := newWorld(t)
	w.play("init")
	w.reportVersion("n1", Version)
	view, user, node := w.store.View(), Caller{Role: model.RoleClusterAdmin}, Caller{Role: model.RoleNode}
	refusal := fmt.Sprintf(" requires cluster version 99, but this cluster is at version %d. First, upgrade berthd on %s", Version, view.Node("n1").Name)
	for name, c := range map[string]struct {
		cmd     Command
		by      Caller
		wantErr string
	}{
		"user without new fields":  {&futureFields{Old: "a"}, user, ""},
		"user with optional field": {&futureFields{Old: "a", Hint: "b"}, user, ""},
		"user with new field":      {&futureFields{Old: "a", Asked: "b"}, user, "asked_for" + refusal},
		"node with new field":      {&futureFields{Old: "a", Asked: "b"}, node, ""},
		"system with new field":    {&futureFields{Old: "a", Asked: "b"}, systemCaller, ""},
		"user with new command":    {&futureCommand{}, user, "futureCommand" + refusal},
		"system with new command":  {&futureCommand{}, systemCaller, "futureCommand" + refusal},
	} {
		got, _, err := view.FitToVersion(c.cmd, c.by)
		if c.wantErr != "" {
			wantText(t, err, c.wantErr)
		} else if err != nil || *got.(*futureFields) != (futureFields{Old: "a"}) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

// TestRowsFitVersion requires that Apply writes no field and no table that the cluster version lacks.
func TestRowsFitVersion(t *testing.T) {
	known := memdb.NewTable("known", func(*futureFields) []byte { return memdb.Key("row") })
	future := memdb.NewTable("future", func(*futureCommand) []byte { return memdb.Key("row") })
	for version, kept := range map[uint64]bool{98: false, 99: true} {
		// The cluster has the same place among the tables as in the real schema.
		tx := withRules(&entryTx{Txn: memdb.NewSchema([]memdb.AnyTable{meta, clusters, known, future}, nil).NewDB().Begin()})
		clusters.Put(tx.Txn, &model.Cluster{Version: version})
		known.Put(tx, &futureFields{Old: "a", Asked: "b"})
		future.Put(tx, &futureCommand{})
		expectEqual(t, "old field", known.Get(tx, "id", "row").Old, "a")
		expectEqual(t, "new field", known.Get(tx, "id", "row").Asked != "", kept)
		expectEqual(t, "new table", future.Get(tx, "id", "row") != nil, kept)
	}
}

// A report without facts still updates the versions of a node, also to an older version after a rollback.
func TestVersionsWithoutFacts(t *testing.T) {
	w := newWorld(t)
	w.play("init\nreport n1 facts ready\ntoken t1 uses=1 ttl=86400\nadmit n2")
	w.reportVersion("n1", Version+1)
	w.reportVersion("n2", Version+1)
	for _, version := range []uint64{Version, Version + 1} {
		report := &Report{model.Report{Node: "n2", Stamp: w.boots["n2"], BasicFacts: &model.BasicFacts{Version: "v9", ClusterVersion: version}}}
		if res := w.apply(report, Caller{Role: model.RoleNode, Principal: "n2"}); res.Err != nil {
			t.Fatal(res.Err)
		}
		expectEqual(t, "version", w.store.View().Node("n2").Facts.Version, "v9")
		expectEqual(t, "obstacle", w.store.View().VersionObstacles(Version+1) != "", version == Version)
	}
}

// The first server has a name although its container runtime has never answered.
func TestNameWithoutFacts(t *testing.T) {
	w := newWorld(t)
	w.play("init")
	report := model.Report{Node: "n1", Stamp: model.BootTimestamp{BootID: "b", BoottimeMS: 1},
		BasicFacts: &model.BasicFacts{Name: "gpu-1", ClusterVersion: Version}}
	if res := w.apply(&Report{report}, Caller{Role: model.RoleNode, Principal: "n1"}); res.Err != nil {
		t.Fatal(res.Err)
	}
	expectEqual(t, "name", w.store.View().Node("n1").Name, "gpu-1")
}
