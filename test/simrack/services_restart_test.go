package simrack

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/daemon"
	"berth/internal/retry"
	"berth/runtime"
	"berth/test/support/tier"
)

// streamLab has a service "chat" on a worker. A caller's requests pass through three berthds: those of forwarder (a
// worker), gateway (the only server) and node.
type streamLab struct {
	*Rack
	anna                     *User
	gateway, forwarder, node *Host

	// restarted is the host that the test restarts, and caller is a user whose requests pass through it.
	restarted *Host
	caller    *User
}

// withEachBerthd runs test once for each berthd that a response passes through.
func withEachBerthd(t *testing.T, test func(*testing.T, *streamLab)) {
	for i, role := range []string{"gateway", "forwarder", "node"} {
		t.Run(role, func(t *testing.T) {
			l := &streamLab{}
			config := Config{Servers: 1, Workers: 2, Programs: map[string]Program{"chat": l.serve}}
			Run(t, config, func(t *testing.T, r *Rack) {
				l.Rack = r
				l.gateway = r.Hosts[0]
				l.forwarder = r.Hosts[1]
				l.node = r.Hosts[2]
				l.restarted = r.Hosts[i]
				l.anna = l.gateway.AddMember("anna")
				l.caller = l.anna
				if l.restarted == l.forwarder {
					l.caller = l.forwarder.newUser(apiPort, l.anna.options.Token)
				}

				// The shortest failover time shows that the node's leases are renewed while it waits.
				l.anna.Berth("up", "chat", "--serve", "8000", "--on", l.node.Name, "--image", Image,
					"--restart", "on-unreachable:30s", "--", "chat")
				test(t, l)
			})
		})
	}
}

func (l *streamLab) serve(ctx context.Context, spec runtime.Spec) int {
	for _, h := range l.Hosts {
		defer h.Networks.Serve(spec.ID, 8000, func(conn net.Conn) { streamEvents(ctx, conn) })()
	}
	<-ctx.Done()
	return 1
}

// streamEvents sends as many events as the query's count says, each after the pause that it gives, and then "done".
func streamEvents(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	r, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil {
		return
	}
	count, _ := strconv.Atoi(r.URL.Query().Get("count"))
	pause, _ := time.ParseDuration(r.URL.Query().Get("pause"))

	if r.Header.Get("Upgrade") != "" {
		fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	} else {
		fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Type: text/event-stream\r\n\r\n")
	}
	for i := range count {
		retry.Sleep(ctx, pause, nil)
		if _, err := fmt.Fprintf(conn, "data: %d\n\n", i); err != nil || ctx.Err() != nil {
			return
		}
	}
	fmt.Fprint(conn, "data: done\n\n")
}

// restart restarts berthd in an orderly way, and returns how long it took to stop.
func (l *streamLab) restart() time.Duration {
	began := time.Now()
	l.restarted.Stop()
	took := time.Since(began)
	l.restarted.Start()
	return took
}

func TestRestartLetsResponsesFinish(t *testing.T) {
	tier.Gate(t)
	withEachBerthd(t, func(t *testing.T, l *streamLab) {
		var calls sync.WaitGroup
		for _, request := range []string{
			"POST /services/chat/?count=25&pause=1s",
			"POST /services/chat/?count=2&pause=12s",
			"GET /services/chat/?count=25&pause=1s",
		} {
			calls.Go(func() { wantResponse(t, l.caller.call(request, ""), `^200.*data: done.*<nil>$`) })
		}

		time.Sleep(time.Second)
		if took := l.restart(); took > 25*time.Second {
			t.Errorf("berthd took %s to stop, but the last response ended after 24s", took)
		}
		calls.Wait()

		time.Sleep(time.Minute)
		l.anna.AwaitRunning("chat", 1)
		wantResponse(t, l.caller.call("POST /services/chat/", ""), `^200`)
	})
}

// Gradio's page receives the result of a call on a request that looks like a poll.
func TestRestartLetsAPagesStreamFinish(t *testing.T) {
	tier.Gate(t)
	withEachBerthd(t, func(t *testing.T, l *streamLab) {
		var call sync.WaitGroup
		call.Go(func() {
			got := l.caller.call("GET chat.localhost/?count=10&pause=1s", "",
				"Sec-Fetch-Site", "same-origin", "Sec-Fetch-Mode", "cors")
			wantResponse(t, got, `^200.*data: done.*<nil>$`)
		})

		time.Sleep(time.Second)
		l.restart()
		call.Wait()
	})
}

func TestRestartWaitsForABoundedTime(t *testing.T) {
	tier.Gate(t)
	withEachBerthd(t, func(t *testing.T, l *streamLab) {
		var calls sync.WaitGroup
		calls.Go(func() {
			if got := l.caller.call("POST /services/chat/?count=600&pause=1s", ""); strings.Contains(got, "done") {
				t.Errorf("the response outlived berthd:\n%s", got)
			}
		})
		calls.Go(func() {
			time.Sleep(2 * time.Second)
			wantResponse(t, l.restarted.call("GET /readyz", ""), `^503.*berthd is restarting`)
		})

		time.Sleep(time.Second)
		if took := l.restart(); took < daemon.MaxFinishTime || took > daemon.MaxFinishTime+time.Second {
			t.Errorf("berthd took %s to stop, want %s", took, daemon.MaxFinishTime)
		}
		calls.Wait()

		time.Sleep(time.Minute)
		l.anna.AwaitRunning("chat", 1)
	})
}

func TestRestartDoesNotWaitForIdleStreams(t *testing.T) {
	tier.Gate(t)
	withEachBerthd(t, func(t *testing.T, l *streamLab) {
		ctx, cancel := context.WithCancel(t.Context())
		var calls sync.WaitGroup
		calls.Go(func() { _, _ = l.caller.TryBerth(ctx, "logs", "-f", "chat") })
		calls.Go(func() { l.openWebSocket(ctx, "/services/chat/?count=600&pause=100ms") })

		// Between them, these streams get a heartbeat every second.
		for i := range 15 {
			accept := []string{"*/*", "text/event-stream"}[i%2]
			calls.Go(func() { l.caller.call("GET /services/chat/?count=99&pause=15s", "", "Accept", accept) })
			time.Sleep(time.Second)
		}

		if took := l.restart(); took > 6*time.Second {
			t.Errorf("berthd took %s to stop", took)
		}
		cancel()
		calls.Wait()
	})
}

// openWebSocket reads from a WebSocket until it's closed.
func (l *streamLab) openWebSocket(ctx context.Context, path string) {
	conn, err := l.caller.options.DialSocket(ctx)
	if err != nil {
		l.t.Error(err)
		return
	}
	defer conn.Close()

	fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer %s\r\n"+
		"Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n", path, l.caller.options.Token)
	received, _ := io.ReadAll(conn)
	wantResponse(l.t, string(received), `^HTTP/1.1 101.*data: 100\n`)
}

// Each request is either answered in full, or refused in a way that tells the client to try again.
func TestRestartIsNotHeldUpByNewRequests(t *testing.T) {
	tier.Gate(t)
	withEachBerthd(t, func(t *testing.T, l *streamLab) {
		var calls sync.WaitGroup
		for i := range 19 { // the last one is sent just before berthd exits
			calls.Go(func() {
				time.Sleep(time.Duration(i) * time.Second)
				got := l.caller.call("POST /services/chat/?count=10&pause=1s", "")
				wantResponse(t, got, `^200.*data: done.*<nil>$|^503.*(restarting|shutting down)`)
				if strings.Contains(got, "X-Should-Retry: false") {
					t.Errorf("the client is told not to retry:\n%s", got)
				}
			})
		}

		time.Sleep(9500 * time.Millisecond)
		if took := l.restart(); took > 11*time.Second {
			t.Errorf("berthd took %s to stop", took)
		}
		calls.Wait()
	})
}

func TestRestartRefusesHeldRequests(t *testing.T) {
	tier.Gate(t)
	withModelServers(t, Config{Servers: 1}, func(t *testing.T, m *modelServers) {
		h := m.Hosts[0]
		anna := h.AddMember("anna")
		upService(anna, "qwen")
		awaitSleep(anna, "qwen")

		var got string
		var call sync.WaitGroup
		call.Go(func() { got = anna.ask("qwen", "") })
		time.Sleep(time.Second)
		began := time.Now()
		h.Stop()
		call.Wait()

		wantResponse(t, got, `^503.*Retry-After.*shutting down`)
		if took := time.Since(began); took > time.Second || strings.Contains(got, "X-Should-Retry: false") {
			t.Errorf("want a retryable error at once, got this after %s:\n%s", took, got)
		}
	})
}

// The leader keeps leading until its responses have finished. Meanwhile, the other servers take new requests.
func TestRestartOfTheLeaderLetsResponsesFinish(t *testing.T) {
	tier.Gate(t)
	withModelServers(t, Config{Servers: 3, Workers: 1}, func(t *testing.T, m *modelServers) {
		leader := m.Leader()
		anna := leader.AddMember("anna")
		elsewhere := Without(m.Servers(), leader)[0].newUser(apiPort, anna.options.Token)
		upService(anna, "qwen", "--on", m.Workers()[0].Name)

		var calls sync.WaitGroup
		calls.Go(func() { wantResponse(t, anna.ask("qwen", "takes=20s"), `^200`) })
		for i := range 30 {
			calls.Go(func() {
				time.Sleep(time.Duration(i) * time.Second)
				wantResponse(t, elsewhere.ask("qwen", "takes=3s"), `^200`)
			})
		}

		time.Sleep(time.Second)
		leader.Stop()
		calls.Wait()
		elsewhere.do("stop qwen")
	})
}
