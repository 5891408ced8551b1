package cluster

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"berth/cluster/link"
	"berth/cluster/nodeapi"
	"berth/cluster/trust"
)

// steppedClock is a wall clock that can be set.
type steppedClock struct{ step atomic.Int64 }

func (c *steppedClock) now() time.Time { return time.Now().Add(time.Duration(c.step.Load())) }

// testRenewal sets the clock of a host forward and back. The host must have a valid certificate soon after
// each step. The time is simulated.
func testRenewal(t *testing.T, authority *trust.Authority, clock *steppedClock, identity *atomic.Pointer[trust.Identity]) {
	t.Helper()
	for _, step := range []time.Duration{25 * time.Hour, -48 * time.Hour} {
		clock.step.Add(int64(step))
		time.Sleep(renewalInterval + 1)
		synctest.Wait()
		if _, err := trust.VerifyCertificate(identity.Load().Certificate(), authority.Certificate(), clock.now()); err != nil {
			t.Errorf("after a step of %s: %v", step, err)
		}
	}
}

func oldAuthority(t *testing.T) *trust.Authority {
	t.Helper()
	authority, err := trust.NewAuthority(time.Now().AddDate(-1, 0, 0))
	if err != nil {
		t.Fatal(err)
	}
	return authority
}

func TestServerRenewsAfterClockStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock, authority := &steppedClock{}, oldAuthority(t)
		n := &network{lifecycle: newLifecycle(), cfg: Config{Dir: t.TempDir(), NodeID: testNode, Now: clock.now}.withDefaults(), authority: authority}
		if err := n.renewIdentity(t.Context()); err != nil {
			t.Fatal(err)
		}
		m := &mesh{notifier: &notifier{}, log: slog.New(slog.DiscardHandler)}
		n.tasks.Go(func() { m.renewIdentity(n.ctx, &n.identity, clock.now, n.renewIdentity) })
		testRenewal(t, authority, clock, &n.identity)
		n.cancel()
		n.tasks.Wait()
	})
}

func TestWorkerRenewsAfterClockStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock, authority := &steppedClock{}, oldAuthority(t)
		identity, err := issueIdentity(authority, nil, trust.Peer{Node: "node-9", Role: trust.Worker}, clock.now())
		if err != nil {
			t.Fatal(err)
		}
		joinState, err := openJoinState(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		w := &Worker{dir: t.TempDir(), log: slog.New(slog.DiscardHandler),
			mesh: &mesh{notifier: &notifier{}, log: slog.New(slog.DiscardHandler)}, joinState: joinState}
		w.identity.Store(identity)
		w.updateJoinState(nodeapi.ClusterInfo{Servers: []nodeapi.ServerAddress{{Node: testNode}}})
		server := link.Handle(func(context.Context, struct{}) (certificateAnswer, error) {
			chain, err := authority.Issue(identity.Key().Public(), identity.Peer(), clock.now())
			return certificateAnswer{Chain: chain}, err
		})
		w.mesh.add(testNode, &peerConn{client: &http.Client{Transport: transportFunc(func(r *http.Request) (*http.Response, error) {
			answer := httptest.NewRecorder()
			server.ServeHTTP(answer, r)
			return answer.Result(), nil
		})}})
		ctx, cancel := context.WithCancel(t.Context())
		go w.mesh.renewIdentity(ctx, &w.identity, clock.now, w.renewIdentity)
		testRenewal(t, authority, clock, &w.identity)
		cancel()
	})
}

// A server replaces a certificate of another authority or of another node, although the certificate isn't due.
func TestServerReplacesWrongCertificate(t *testing.T) {
	authority, self := oldAuthority(t), trust.Peer{Node: testNode, Role: trust.Server}
	for _, test := range []struct {
		issuer *trust.Authority
		peer   trust.Peer
		kept   bool
	}{{authority, self, true}, {oldAuthority(t), self, false}, {authority, trust.Peer{Node: "other", Role: trust.Server}, false}} {
		n := &network{cfg: Config{Dir: t.TempDir(), NodeID: testNode, Now: time.Now, Log: slog.New(slog.DiscardHandler)}, authority: authority}
		old, err := issueIdentity(test.issuer, nil, test.peer, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		if err := old.Save(filepath.Join(n.cfg.Dir, identityFile)); err != nil {
			t.Fatal(err)
		}
		if err := n.renewIdentity(t.Context()); err != nil || n.identity.Load().Certificate().Equal(old.Certificate()) != test.kept {
			t.Errorf("the certificate of %s, kept %t: %v", test.peer, test.kept, err)
		}
	}
}
