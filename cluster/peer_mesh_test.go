package cluster

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"berth/cluster/link"
	"berth/cluster/trust"
)

// A node connects again although a request of the last session hasn't ended, for example because a disk
// hangs.
func TestSessionAfterHangingRequest(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		c := startFirstServer(t)
		dir, i := t.TempDir(), c.invite(trust.Worker, 1)
		if _, err := joinWithLeader(JoinConfig{Dir: dir, Server: i.Address, Token: i.Token, Name: "worker"}); err != nil {
			t.Fatal(err)
		}
		w, err := OpenWorker(dir, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		sessions, asked, disk := make(chan *link.Session, 8), make(chan struct{}), make(chan struct{})
		hang := sync.OnceFunc(func() {
			close(asked)
			<-disk
		})
		w.mesh.handlerFor = func(s *link.Session) http.Handler {
			sessions <- s
			return http.HandlerFunc(func(http.ResponseWriter, *http.Request) { hang() })
		}
		node := w.identity.Load().Peer().Node
		connected := func() bool { return c.network.mesh.newest(node) != nil }
		ctx, cancel := context.WithCancel(t.Context())
		var tasks sync.WaitGroup
		defer tasks.Wait()
		defer cancel()
		defer close(disk)
		tasks.Go(func() { _ = w.Run(ctx) })
		eventually(t, "the worker is connected", connected)
		tasks.Go(func() { _ = link.Call(ctx, c.network.mesh.client(node), "/agent/", struct{}{}, nil) })
		<-asked
		first := <-sessions
		tasks.Go(func() { _ = first.Close() })
		eventually(t, "the next session", func() bool { return len(sessions) > 0 })
	})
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
