package cluster

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"berth/cluster/autopilot"
	"berth/cluster/digest"
	"berth/cluster/trust"
	"berth/model"
	"berth/state"
	"berth/state/statetest"
)

// A valid certificate isn't enough: the state must have the node with the same role, and a worker with the same key.
func TestCheckMember(t *testing.T) {
	store, key, otherKey := statetest.New(), strings.Repeat("a", 64), strings.Repeat("b", 64)
	store.MustPropose(t, initCluster(), system, time.Now())
	for _, role := range []string{trust.Server, trust.Worker} {
		store.MustPropose(t, &state.IdentifyNode{Node: role, Name: role, Role: role, Key: key}, system, time.Now())
	}
	for _, test := range []struct {
		node, role, key string
		isReady         bool
		want            string // in the error
	}{
		{"worker", trust.Worker, key, true, ""},
		{"worker", trust.Worker, otherKey, true, "uses another key"},
		{"worker", trust.Worker, otherKey, false, "uses another key"},
		{"worker", trust.Server, key, true, "now has the role worker"},
		{"server", trust.Server, otherKey, true, ""},
		{"server", trust.Worker, key, true, "now has the role server"},
		{"unknown", trust.Server, key, false, ""},
		{"unknown", trust.Server, key, true, "isn't a member"},
		{"unknown", trust.Worker, key, false, "doesn't know its cluster yet"},
		{"unknown", trust.Worker, key, true, "isn't a member"},
	} {
		c := &Cluster{lifecycle: newLifecycle(), fsm: &fsm{store: store.Store}}
		if test.isReady {
			c.setReady()
		}
		err := c.checkMember(trust.Peer{Node: test.node, Role: test.role}, test.key)
		if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
			t.Errorf("%+v: %v", test, err)
		}
	}
	if admitServers(trust.Peer{Role: trust.Server}, "") != nil || admitServers(trust.Peer{Role: trust.Worker}, "") == nil {
		t.Error("a worker must accept servers, and only servers")
	}
}

// The version of the state rises only as far as each server in Raft's configuration supports.
func TestSupportedVersion(t *testing.T) {
	a := &autopilotLoop{health: map[string]*serverHealth{
		"old": {report: serverReport{Supports: state.Version - 1}}, "new": {report: serverReport{Supports: state.Version + 1}},
	}}
	for _, test := range []struct {
		server autopilot.Server
		want   uint64
	}{
		{autopilot.Server{ID: "new", RaftAddress: "a"}, state.Version},
		{autopilot.Server{ID: "old", RaftAddress: "a"}, state.Version - 1},
		{autopilot.Server{ID: "silent", RaftAddress: "a"}, 0},
		{autopilot.Server{ID: "silent", RaftAddress: "a", IsLeader: true}, state.Version},
		{autopilot.Server{ID: "silent", RaftAddress: "a", IsReplaced: true}, state.Version},
		{autopilot.Server{ID: "silent"}, state.Version},
	} {
		if got := a.supportedVersion([]autopilot.Server{test.server}); got != test.want {
			t.Errorf("%+v: version %d, want %d", test.server, got, test.want)
		}
	}
}

// A server stops only if it has another digest at the index of the majority's digest.
func TestEqualStateIsNotDiverged(t *testing.T) {
	store, digests := statetest.New(), digest.NewDigester(time.Second, nil)
	store.MustPropose(t, initCluster(), system, time.Now())
	digests.Start(store.Store)
	digests.Wait()
	c, own := &Cluster{fsm: &fsm{digests: digests}}, digests.Latest()[0]
	for _, majority := range []digest.Digest{own, {Index: own.Index + 1, Sum: "other"}} {
		_, err := c.handleDiverged(t.Context(), majority)
		wantCode(t, err, model.CodeConflict)
	}
}

func TestMembershipIsWrittenWhenNeeded(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	membership, err := openMembership(dir)
	if err != nil {
		t.Fatal(err)
	}
	keep := func(*Membership) {}
	if err := membership.update(keep); err != nil {
		t.Errorf("without a change, the missing directory matters: %v", err)
	}
	if membership.update(func(m *Membership) { m.InQuorum = true }) == nil {
		t.Error("a change was written to a missing directory")
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := membership.update(keep); err != nil {
		t.Fatal(err)
	}
	if m, err := LoadMembership(dir); err != nil || !m.InQuorum {
		t.Errorf("the next update hasn't written the change: %+v, %v", m, err)
	}
	membership.value.Role = "guest"
	if err := membership.value.save(dir); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadMembership(dir); err == nil {
		t.Error("an unknown role was accepted")
	}
}

func TestWasConnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &mesh{notifier: &notifier{}}
		check := func(when string, want bool) {
			if m.wasConnected("n", time.Minute) != want {
				t.Errorf("%s: %t", when, !want)
			}
		}
		check("before the session", false)
		remove := m.add("n", &peerConn{})
		check("during the session", true)
		remove()
		time.Sleep(time.Minute - 1)
		check("within the time", true)
		time.Sleep(time.Nanosecond)
		check("after the time", false)
	})
}

// A server replaces a certificate of another authority or of another node, although the certificate isn't due.
func TestServerReplacesWrongCertificate(t *testing.T) {
	authority, self := oldAuthority(t), trust.Peer{Node: testNode, Role: trust.Server}
	for _, test := range []struct {
		issuer *trust.Authority
		peer   trust.Peer
		isKept bool
	}{{authority, self, true}, {oldAuthority(t), self, false}, {authority, trust.Peer{Node: "other", Role: trust.Server}, false}} {
		n := &network{cfg: Config{Dir: t.TempDir(), NodeID: testNode, Now: time.Now, Log: slog.New(slog.DiscardHandler)}, authority: authority}
		old, err := issueIdentity(test.issuer, nil, test.peer, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		if err := old.Save(filepath.Join(n.cfg.Dir, identityFile)); err != nil {
			t.Fatal(err)
		}
		if err := n.renewIdentity(t.Context()); err != nil || n.identity.Load().Certificate().Equal(old.Certificate()) != test.isKept {
			t.Errorf("the certificate of %s, kept %t: %v", test.peer, test.isKept, err)
		}
	}
}

func TestVotersOf(t *testing.T) {
	got := votersOf(raft.Configuration{Servers: []raft.Server{{ID: "a", Suffrage: raft.Nonvoter}, {ID: "b", Suffrage: raft.Voter}}})
	if len(got) != 1 || got[0] != "b" {
		t.Errorf("the voters are %v", got)
	}
}
