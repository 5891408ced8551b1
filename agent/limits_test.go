package agent

import (
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/agent/checkpoint"
	"berth/agent/guard"
	"berth/gpu"
	"berth/model"
	"berth/runtime"
	"berth/runtime/runtimetest"
)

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
	for status, isReady := range map[int]bool{http.StatusInternalServerError - 1: true, http.StatusInternalServerError: false} {
		stop := networks.Serve("run-1", 80, func(conn net.Conn) {
			defer conn.Close()
			_, _ = conn.Read(make([]byte, 4096))
			fmt.Fprintf(conn, "HTTP/1.1 %d x\r\nContent-Length: 0\r\n\r\n", status)
		})
		if err := p.once(t.Context()); (err == nil) != isReady {
			t.Errorf("status %d: %v", status, err)
		}
		stop()
	}
}

func TestRestoredView(t *testing.T) {
	a := &Agent{view: clusterView{isReceived: true, clusterID: "c", at: gpu.Epoch{Incarnation: 2, Index: 9}}}
	for _, test := range []struct {
		cluster     string
		incarnation uint64
		want        bool
	}{{"c", 2, false}, {"c", 3, true}, {"other", 2, true}} {
		if got := a.isRestored(&model.AssignmentView{Cluster: test.cluster, At: gpu.Epoch{Incarnation: test.incarnation}}); got != test.want {
			t.Errorf("cluster %s, incarnation %d: %v", test.cluster, test.incarnation, got)
		}
	}
}

// A process that ended up to 100 ms before the deadline counts as ended by the guard.
func TestEndAtTheDeadline(t *testing.T) {
	for _, entry := range []*guard.Entry{nil, {Termed: 1000}, {Killed: 1000}} {
		for exited, want := range map[int64]bool{899: false, 900: true} {
			in := &input{progress: progress{exitedMS: exited, guard: guardProgress{entry: entry}}}
			in.progress.lifecycle.Lease = checkpoint.Deadline{Term: 1000, Kill: 2000}
			if got := in.wasEndedByGuard(); got != want {
				t.Errorf("entry %+v, exit at %d ms: %v", entry, exited, got)
			}
		}
	}
}

// Before the start, the stored end of max_duration is replaced only if the process
// could live past it.
func TestMaxDurationBeforeTheStart(t *testing.T) {
	latest := hourMS + actionTimeout.Milliseconds() + 60_000
	for stored, want := range map[int64]int64{latest: latest, latest - 1: hourMS + startSlack.Milliseconds() + 60_000} {
		in := &input{assignment: withMaxDuration(60), now: tableNow}
		in.progress.lifecycle.Max.Kill = stored
		if _, got := in.wantedDeadlines(); got.Kill != want {
			t.Errorf("stored %d: %d, want %d", stored, got.Kill, want)
		}
	}
}

// While the guard is in back-off, step doesn't ask it again.
func TestBackoffOfTheGuard(t *testing.T) {
	a := limited(stampIn(60))
	for name, c := range map[string]struct {
		container *runtime.Container
		progress  progress
		want      verb
	}{
		"query":        {containerIn(runtime.StateRunning), runningProgress(func(p *progress) { withDeadline(30, 60)(p); p.guard.isQueried = false }), doQueryGuard},
		"set":          {containerIn(runtime.StateRunning), runningProgress(func(p *progress) { withDeadline(30, 60)(p); p.guard.deadlineUnknown = true }), doSetDeadline},
		"after exit":   {exited(runtime.Exit{Known: true}), changed(progress{}, func(p *progress) { withDeadline(30, 60)(p); p.guard.isQueried = false }), doQueryGuard},
		"no container": {nil, runningProgress(func(p *progress) { withDeadline(30, 60)(p); p.guard.isQueried = false }), doQueryGuard},
	} {
		for retryAt, want := range map[time.Duration]verb{tableNow: c.want, tableNow + 1: doNothing} {
			p := reported(a, c.progress)
			p.guard.retryAt = retryAt
			in := input{assignment: a, container: c.container, clusterID: "cluster-1", bootID: "boot-1", progress: p, now: tableNow}
			if got := step(in); got.do != want {
				t.Errorf("%s, retry in %s: %s, want %s", name, retryAt-tableNow, got.do, want)
			}
		}
	}
}

// The notice for the guard drops its warnings if it would be too long.
func TestSizeOfTheNotice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &worker{agent: &Agent{cfg: Config{Boottime: func() time.Duration { return tableNow }}}}
		encode := func(padding int) string {
			a := limited(stampIn(60))
			a.Warnings = []model.Warning{{Message: strings.Repeat("x", padding)}}
			in := input{assignment: a, now: tableNow}
			return w.expiryNotice(&in, checkpoint.Deadline{Kill: hourMS})
		}
		padding := guard.MaxNotice - len(encode(0))
		if got := encode(padding); len(got) != guard.MaxNotice || !strings.Contains(got, "xxx") {
			t.Errorf("at the limit: %d bytes", len(got))
		}
		if got := encode(padding + 1); strings.Contains(got, "xxx") {
			t.Errorf("one byte beyond: %d bytes", len(got))
		}
	})
}
