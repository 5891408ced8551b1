package agent

import (
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"berth/model"
	"berth/runtime"
	"berth/runtime/runtimetest"
)

func TestARunIsStartingUntilItIsReady(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		d := h.startRun(t, withEverything)
		r := c.runState("run-1")
		if r.Phase != model.PhaseStarting || r.reason != "waiting_for_probe" || !strings.Contains(r.message, "port 8888 to respond to GET /api") {
			t.Errorf("%s (%s: %s)", r.Phase, r.reason, r.message)
		}
		h.networks.Serve("run-1", 8888, answerStatus(503))
		advance(time.Second)
		if r := c.runState("run-1"); r.Phase != model.PhaseStarting {
			t.Errorf("with status 503: %s", r.Phase)
		}
		h.networks.Serve("run-1", 8888, answerStatus(302)) // to the login page
		advance(20 * time.Millisecond)
		if r := c.runState("run-1"); r.Phase != model.PhaseRunning || r.message != model.MessageReady {
			t.Errorf("%s (%s: %s)", r.Phase, r.reason, r.message)
		}
		d.stop(t)
		c.check(t)
	})
}

// Without a path, an accepted connection is enough, and nothing is sent.
func TestAPortThatTakesConnectionsIsEnough(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		var asked atomic.Bool
		h.networks.Serve("run-1", 22, func(conn net.Conn) {
			if n, _ := conn.Read(make([]byte, 1)); n > 0 {
				asked.Store(true)
			}
		})
		d := h.startRun(t, func(a *model.Assignment) { a.Spec.Probe = &model.Probe{Port: "22"} })
		if got := h.cluster.phases("run-1"); got != "pulling, starting, running" || asked.Load() {
			t.Errorf("phases: %s; asked: %v", got, asked.Load())
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

// A run that isn't ready in time fails. Its process gets SIGTERM and the grace.
func TestARunThatIsNotReadyInTimeFails(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		h.networks.Serve("run-1", 8888, answerStatus(500))
		d := h.startRun(t, all(withEverything, command("ignore-term"), func(a *model.Assignment) { a.Spec.StopGrace = 10 }))
		advance(60*time.Second - time.Millisecond)
		if r := c.runState("run-1"); r.Phase != model.PhaseStarting {
			t.Errorf("%s before its time", r.Phase)
		}
		advance(time.Millisecond)
		if r := c.runState("run-1"); r.Phase != model.PhaseStopping || r.reason != "not_ready" {
			t.Errorf("at the end: %s (%s: %s)", r.Phase, r.reason, r.message)
		}
		advance(10 * time.Second)
		r := c.runState("run-1")
		if r.Phase != model.PhaseFailed || r.reason != "not_ready" || !strings.Contains(r.message, "status 500") || r.listed() {
			t.Errorf("%s (%s: %s)", r.Phase, r.reason, r.message)
		}
		if len(h.leftovers()) != 0 || len(h.containers()) != 0 {
			t.Errorf("left: %v, %v", h.leftovers(), h.containers())
		}
		d.stop(t)
		c.check(t)
	})
}

// A restart of the daemon during the grace doesn't save the run.
func TestAnUnreadyRunEndsOverARestart(t *testing.T) {
	for _, point := range []string{"", crashAfterTerm, crashBeforeKill, crashBeforeDelete} {
		inSynctest(t, func(t *testing.T, h *host) {
			c := h.cluster
			d := h.startDaemon(point)
			waitIdle()
			c.place("run-1", all(withEverything, command("ignore-term")), uuid(0))
			advance(61 * time.Second)
			if point == "" {
				d.stop(t)
			} else {
				advance(time.Minute)
				<-d.done
			}
			h.networks.Serve("run-1", 8888, answerStatus(200)) // too late
			d = h.startDaemon("")
			advance(time.Minute)
			r := c.runState("run-1")
			if r.Phase != model.PhaseFailed || r.reason != "not_ready" || r.listed() || len(h.containers())+len(h.leftovers()) > 0 {
				t.Errorf("%s: %s (%s: %s), containers %v", point, r.Phase, r.reason, r.message, h.containers())
			}
			d.stop(t)
			c.check(t)
		})
	}
}

// The timeout of the probe continues over a restart of the daemon.
func TestAnAdoptedContainerIsProbedOn(t *testing.T) {
	for _, ready := range []bool{true, false} {
		inSynctest(t, func(t *testing.T, h *host) {
			c := h.cluster
			h.startRun(t, withEverything).stop(t)
			advance(50 * time.Second)
			d := h.startDaemon("")
			advance(time.Second)
			if r := c.runState("run-1"); r.Phase != model.PhaseStarting || d.Stats().Adoptions != 1 {
				t.Errorf("%s, stats %+v", r.Phase, d.Stats())
			}
			if ready {
				h.networks.Serve("run-1", 8888, answerStatus(200))
			}
			advance(10 * time.Second)
			r := c.runState("run-1")
			if ready && r.Phase != model.PhaseRunning || !ready && r.reason != "not_ready" {
				t.Errorf("ready %v: %s (%s: %s)", ready, r.Phase, r.reason, r.message)
			}
			d.stop(t)
			c.check(t)
		})
	}
}

func TestEndsWhileItIsNotReady(t *testing.T) {
	for _, test := range []struct {
		name string
		end  func(*host)
		want string
	}{
		{"stop", func(h *host) { h.cluster.stop("run-1", "user_stop") }, "pulling, starting, stopping, stopped"},
		{"exit", func(h *host) { h.Exit("run-1", 1) }, "pulling, starting, failed"},
		{"deleted by others", func(h *host) { h.Vanish("run-1"); _ = h.Delete(h.t.Context(), "run-1") }, "pulling, starting, failed"},
	} {
		inSynctest(t, func(t *testing.T, h *host) {
			d := h.startRun(t, withEverything)
			test.end(h)
			advance(time.Minute)
			if got := h.cluster.phases("run-1"); got != test.want+", release "+uuid(0) || len(h.createdSpecs()) != 1 {
				t.Errorf("%s: phases: %s; made %d", test.name, got, len(h.createdSpecs()))
			}
			d.stop(t)
			h.cluster.check(t)
		})
	}
}

// Secrets in the path of a probe reach only the container.
func TestAProbesSecretIsNotTold(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		var path atomic.Value
		h.networks.Serve("run-1", 8888, func(conn net.Conn) {
			line := make([]byte, 64)
			n, _ := conn.Read(line)
			path.Store(strings.Fields(string(line[:n]))[1])
			conn.Close()
		})
		d := h.startRun(t, all(withEverything, func(a *model.Assignment) {
			a.Spec.Probe.HTTPPath, a.Spec.Probe.Timeout = "/api?token=${token}", 1
			a.Secrets = map[string]model.Secret{"token": model.NewSecret("s3cret &x")}
		}))
		if message := c.runState("run-1").message; strings.Contains(message, "s3cret") {
			t.Errorf("while it waits: %s", message)
		}
		advance(time.Minute)
		if r := c.runState("run-1"); r.reason != "not_ready" || strings.Contains(r.message, "s3cret") || path.Load() != "/api?token=s3cret%20%26x" {
			t.Errorf("asked %v; %s (%s: %s)", path.Load(), r.Phase, r.reason, r.message)
		}
		d.stop(t)
		c.check(t)
	})
}

func TestSchemeOfTheProbe(t *testing.T) {
	a := probed(model.PhaseStarting)
	for port, want := range map[model.Port]string{
		{Number: "80", Protocol: "HTTPS"}: "https", {Number: "81", Protocol: "HTTPS"}: "http", {Number: "80", Protocol: "HTTP"}: "http",
	} {
		a.Spec.Ports = []model.Port{port}
		if got := probeURL(a, nil); got != want+"://127.0.0.1:80" {
			t.Errorf("%+v: %s", port, got)
		}
	}
}

// Each limit is tested at its value and one beyond.

func TestProbeInterval(t *testing.T) {
	for waited, want := range map[time.Duration]time.Duration{
		2*time.Second - 1: 10 * time.Millisecond, 2 * time.Second: 50 * time.Millisecond,
		20*time.Second - 1: 50 * time.Millisecond, 20 * time.Second: 250 * time.Millisecond,
		time.Minute - 1: 250 * time.Millisecond, time.Minute: time.Second,
	} {
		if got := probeInterval(waited); got != want {
			t.Errorf("after %s: %s, want %s", waited, got, want)
		}
	}
}

func TestProbeStatus(t *testing.T) {
	networks := runtimetest.NewFakeNetworks(t.TempDir())
	if _, err := networks.Attach(t.Context(), runtime.NetworkSpec{ID: "run-1"}); err != nil {
		t.Fatal(err)
	}
	a := &model.Assignment{Run: "run-1", Spec: model.RunSpec{Probe: &model.Probe{Port: "80", HTTPPath: "/"}}}
	p := prober{networks: networks, assignment: a}
	for status, ready := range map[int]bool{http.StatusInternalServerError - 1: true, http.StatusInternalServerError: false} {
		stop := networks.Serve("run-1", 80, func(conn net.Conn) {
			defer conn.Close()
			_, _ = conn.Read(make([]byte, 4096))
			fmt.Fprintf(conn, "HTTP/1.1 %d x\r\nContent-Length: 0\r\n\r\n", status)
		})
		if _, err := p.once(t.Context()); (err == nil) != ready {
			t.Errorf("status %d: %v", status, err)
		}
		stop()
	}
}
