package agent

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"berth/gpu"
	"berth/model"
)

// noAnswer is the status of a healthServer that accepts a request and never answers.
const noAnswer = -1

// healthServer is the server of the service run-1. Its health path has the status that the test sets. /stream sends a
// byte every minute, /hang sends nothing, and /fail returns an error.
type healthServer struct {
	*host
	daemon *daemon
	status atomic.Int64
	delay  atomic.Int64 // of the health path's answer
	close  func()
}

func asService(a *model.Assignment) {
	a.Spec.Serve = 80
	a.Spec.Probe = &model.Probe{HTTPPath: "/health", Port: "80", Timeout: 1800}
}

// withHealthServer starts a service whose health path has the given status.
func withHealthServer(t *testing.T, status int64, edit func(*model.Assignment), test func(*testing.T, *healthServer)) {
	inSynctest(t, func(t *testing.T, h *host) {
		s := startHealthServer(t, h, status, edit)
		test(t, s)
		s.daemon.stop(t)
		h.cluster.check(t)
	})
}

func startHealthServer(t *testing.T, h *host, status int64, edit func(*model.Assignment)) *healthServer {
	s := &healthServer{host: h}
	s.status.Store(status)
	s.listen()
	s.daemon = h.startRun(t, edit)
	return s
}

func (s *healthServer) listen() { s.close = s.networks.Serve("run-1", 80, s.respond) }

func (s *healthServer) respond(conn net.Conn) {
	defer conn.Close()
	r, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil {
		return
	}

	closed := make(chan struct{})
	go func() {
		defer close(closed)
		_, _ = io.Copy(io.Discard, conn)
	}()
	staysOpenFor := func(span time.Duration) bool {
		select {
		case <-closed:
			return false
		case <-time.After(span):
			return true
		}
	}

	status := s.status.Load()
	switch {
	case r.URL.Path == "/stream":
		fmt.Fprint(conn, "HTTP/1.1 200 OK\r\n\r\n")
		for staysOpenFor(time.Minute) {
			fmt.Fprint(conn, "x")
		}
	case r.URL.Path == "/fail":
		fmt.Fprint(conn, "HTTP/1.1 500 Internal Server Error\r\n\r\n")
	case r.URL.Path == "/hang" || status == noAnswer:
		<-closed
	case staysOpenFor(time.Duration(s.delay.Load())):
		fmt.Fprintf(conn, "HTTP/1.1 %d answer\r\nContent-Length: 0\r\n\r\n", status)
	}
}

// request sends a caller's request, which stays open until the server or the test closes it.
func (s *healthServer) request(t *testing.T, path string) io.Closer {
	t.Helper()
	conn, err := s.daemon.Dial(t.Context(), "run-1", 80, model.PortRequest)
	if err != nil {
		t.Fatal(err)
	}

	fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: service\r\n\r\n", path)
	go func() {
		defer conn.Close()
		_, _ = io.Copy(io.Discard, conn)
	}()
	return conn
}

func (s *healthServer) wantAfter(t *testing.T, span time.Duration, phase model.Phase, reason, text string) {
	t.Helper()
	advance(span)
	r := s.cluster.runState("run-1")
	if r.Phase != phase || r.reason != reason || !strings.Contains(r.message, text) {
		t.Errorf("want %s (%s: %s), got %s (%s: %s)", phase, reason, text, r.Phase, r.reason, r.message)
	}
}

func (s *healthServer) wantRunningAfter(t *testing.T, span time.Duration) {
	t.Helper()
	s.wantAfter(t, span, model.PhaseRunning, reasonRunning, "")
}

func (s *healthServer) wantUnhealthyAfter(t *testing.T, span time.Duration, text string) {
	t.Helper()
	s.wantAfter(t, span, model.PhaseFailed, model.ReasonUnhealthy, text)
}

func TestUnhealthyServiceFailsAfterItsGracePeriod(t *testing.T) {
	slowToStop := all(asService, command("ignore-term"), func(a *model.Assignment) { a.Spec.StopGrace = 10 })
	withHealthServer(t, 200, slowToStop, func(t *testing.T, s *healthServer) {
		s.status.Store(503)
		s.wantRunningAfter(t, healthInterval+3*time.Minute-time.Second)
		s.wantAfter(t, 2*time.Second, model.PhaseStopping, model.ReasonUnhealthy, "")
		s.wantUnhealthyAfter(t, 10*time.Second, "failed for 3m (GET /health returns HTTP status 503)")
	})
}

func TestUnhealthyServiceThatIsSlowToSaySo(t *testing.T) {
	withHealthServer(t, 200, asService, func(t *testing.T, s *healthServer) {
		s.status.Store(503)
		s.delay.Store(int64(20 * time.Second))
		s.wantUnhealthyAfter(t, 7*time.Minute, "503")
	})
}

func TestHealthErrorsWithBreaksProveNothing(t *testing.T) {
	for _, between := range []int64{200, 429, noAnswer} {
		withHealthServer(t, 200, asService, func(t *testing.T, s *healthServer) {
			for range 5 {
				s.status.Store(503)
				advance(150 * time.Second)
				s.status.Store(between)
				s.wantRunningAfter(t, 5*time.Minute)
			}
		})
	}
}

// A container that's frozen looks the same.
func TestHealthTimeoutsProveNothing(t *testing.T) {
	withHealthServer(t, 200, asService, func(t *testing.T, s *healthServer) {
		s.status.Store(noAnswer)
		s.wantRunningAfter(t, maxSilence-time.Minute)
		s.wantAfter(t, time.Hour, model.PhaseRunning, model.ReasonUnresponsive, "berth restart")
	})
}

func TestHealthPathThatNeverWorked(t *testing.T) {
	withHealthServer(t, 404, asService, func(t *testing.T, s *healthServer) {
		s.status.Store(500)
		s.wantRunningAfter(t, 10*time.Minute)

		s.close()
		s.wantUnhealthyAfter(t, 4*time.Minute, "port 80 refuses connections")
	})
}

func TestHealthOfABusyServer(t *testing.T) {
	withHealthServer(t, 200, asService, func(t *testing.T, s *healthServer) {
		stream := s.request(t, "/stream")
		s.status.Store(503)
		s.wantRunningAfter(t, 2*maxSilentWork)

		stream.Close()
		s.wantUnhealthyAfter(t, 4*time.Minute, "503")
	})
}

func TestHealthOfAServerThatHangsOrFailsItsRequests(t *testing.T) {
	withHealthServer(t, 200, asService, func(t *testing.T, s *healthServer) {
		defer s.request(t, "/hang").Close()
		s.status.Store(503)
		for range maxSilentWork / time.Minute {
			s.request(t, "/fail")
			s.wantRunningAfter(t, time.Minute)
		}
		s.wantUnhealthyAfter(t, 4*time.Minute, "503")
	})
}

func TestHealthOfAnAdoptedService(t *testing.T) {
	withHealthServer(t, 200, asService, func(t *testing.T, s *healthServer) {
		s.daemon.stop(t)
		s.status.Store(503)
		s.daemon = s.startDaemon("")
		s.wantRunningAfter(t, 2*time.Minute)
		s.wantUnhealthyAfter(t, 2*time.Minute, "503")
	})
}

// After a local restart, the run stays in the running phase while the new process loads.
func TestHealthAfterALocalRestart(t *testing.T) {
	restarts := func(a *model.Assignment) { a.RestartPolicy = &model.RestartPolicy{Mode: model.RestartAlways} }
	inSynctest(t, func(t *testing.T, h *host) {
		s := startHealthServer(t, h, 200, all(asService, restarts))
		defer s.daemon.stop(t)

		s.cluster.configure(func() { s.cluster.deaf = true })
		s.close()
		s.Exit("run-1", 1)
		advance(time.Minute)
		s.cluster.configure(func() { s.cluster.deaf = false })
		s.wantAfter(t, 10*time.Minute, model.PhaseRunning, model.ReasonUnresponsive, "")

		s.status.Store(503)
		s.listen()
		s.wantRunningAfter(t, 10*time.Minute)
	})
}

func TestHealthChecksAreNotUse(t *testing.T) {
	withHealthServer(t, 200, asService, func(t *testing.T, s *healthServer) {
		// Each check takes long enough for a measurement to see that it keeps the GPU busy.
		setLoad := func(load float64) {
			values := map[gpu.Quantity]float64{gpu.Utilization: load}
			s.gpus.SetSamples(gpu.Sample{UUID: uuid(0), At: time.Now(), Values: values})
		}
		setLoad(0)
		s.delay.Store(int64(15 * time.Second))
		s.networks.Serve("run-1", 80, func(conn net.Conn) {
			setLoad(0.9)
			defer setLoad(0)
			s.respond(conn)
		})

		advance(10 * time.Minute)
		idle := s.daemon.idleSampleOf("run-1")
		if idle == nil || time.Since(idle.UnusedSince) < 9*time.Minute {
			t.Errorf("want a service that has been idle all along, got %+v", idle)
		}
	})
}

func TestOwnHealthPathMustSucceed(t *testing.T) {
	withPath := all(asService, func(a *model.Assignment) { a.Spec.HealthPath = "/redy" })
	const refused = "GET /redy (timeout 30m), but it returns HTTP status 404. Check --health-path"

	withHealthServer(t, 404, withPath, func(t *testing.T, s *healthServer) {
		s.wantAfter(t, time.Second, model.PhaseStarting, reasonAwaitingProbe, refused)
		s.status.Store(302)
		s.wantAfter(t, time.Second, model.PhaseStarting, reasonAwaitingProbe, refused)
		s.status.Store(204)
		s.wantRunningAfter(t, time.Second)
	})
	withHealthServer(t, 404, withPath, func(t *testing.T, s *healthServer) {
		s.wantAfter(t, 31*time.Minute, model.PhaseFailed, reasonNotReady, "HTTP status 404). Check --health-path")
	})
}
