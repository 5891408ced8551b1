package agent

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/model"
	"berth/runtime"
	"berth/test/support/tier"
)

// The daemon crashes at each point of a start and a stop. The next daemon reaches
// the wanted state, and the cluster gets each report at most once and in order.
func TestACrashAtAnyPoint(t *testing.T) {
	for _, point := range CrashPoints() {
		t.Run(point, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) { crashAt(t, h, point) })
		})
	}
}

func crashAt(t *testing.T, h *host, point string) {
	c := h.cluster
	first := h.startDaemon(point)
	waitIdle()
	h.networks.Serve("run-1", 8888, answerStatus(200))
	c.place("run-1", all(command("ignore-term"), withEverything), uuid(0))
	waitIdle()
	stopping := !isClosed(first.crashed)
	if stopping {
		c.stop("run-1", "user_stop")
		advance(time.Minute)
	}
	if !isClosed(first.crashed) {
		t.Fatal("the point was never met")
	}
	if err := <-first.done; err != nil {
		t.Errorf("Run: %v", err)
	}
	advance(3 * time.Second) // all go-aheads have expired

	second := h.startDaemon("")
	advance(time.Minute)
	if !stopping {
		want := map[string]runtime.State{"run-1": runtime.StateRunning}
		if diff := cmp.Diff(want, h.containers()); diff != "" {
			t.Error(diff)
		}
		if got := c.phases("run-1"); got != "pulling, starting, running" && got != "pulling, running" && got != "starting, running" && got != "running" {
			t.Errorf("phases: %s", got)
		}
		if diff := cmp.Diff([]string{"network run-1", "volume volume-1"}, h.leftovers()); diff != "" {
			t.Error(diff)
		}
		c.stop("run-1", "user_stop")
		advance(time.Minute)
	}
	if left := h.containers(); len(left) != 0 {
		t.Errorf("left: %v", left)
	}
	if left := h.leftovers(); len(left) != 0 {
		t.Errorf("left: %v", left)
	}
	got := c.phases("run-1")
	if !strings.HasSuffix(got, "running, stopping, stopped, release "+uuid(0)) && !strings.HasSuffix(got, "running, stopped, release "+uuid(0)) {
		t.Errorf("phases: %s", got)
	}
	if r := c.runState("run-1"); r.listed() || len(r.starts) != 1 {
		t.Errorf("%d starts, held %v", len(r.starts), r.held)
	}
	second.stop(t)
	c.check(t)
}

// withEverything adds a volume, a port and a probe to a run.
func withEverything(a *model.Assignment) {
	a.Volume = &model.AssignedVolume{ID: "volume-1", SizeMiB: 64}
	a.Spec.VolumePath = "/home/user"
	a.Spec.Ports = []model.Port{{Name: "page", Number: "8888", Protocol: "HTTP", Path: "/lab?token=${token}", Publish: true}}
	a.Spec.Probe = &model.Probe{HTTPPath: "/api", Port: "8888", Timeout: 60}
}

func all(edits ...func(*model.Assignment)) func(*model.Assignment) {
	return func(a *model.Assignment) {
		for _, edit := range edits {
			edit(a)
		}
	}
}

// answerStatus answers one HTTP request with a status.
func answerStatus(status int) func(net.Conn) {
	return func(conn net.Conn) {
		defer conn.Close()
		if _, err := http.ReadRequest(bufio.NewReader(conn)); err == nil {
			fmt.Fprintf(conn, "HTTP/1.1 %d answer\r\nContent-Length: 0\r\nConnection: close\r\n\r\n", status)
		}
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// A restarted daemon adopts the running container, whatever happened to it
// meanwhile.
func TestARestartAdopts(t *testing.T) {
	for _, test := range []struct {
		name  string
		while func(h *host)
		want  string
	}{
		{"still running", func(*host) {}, "pulling, starting, running"},
		{"exited meanwhile", func(h *host) { h.Exit("run-1", 3) }, "pulling, starting, running, failed, release " + uuid(0)},
		{"stopped meanwhile", func(h *host) { h.cluster.stop("run-1", "user_stop") },
			"pulling, starting, running, stopping, stopped, release " + uuid(0)},
	} {
		t.Run(test.name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				h.startRun(t, nil).stop(t)
				before, _ := h.Inspect(t.Context(), "run-1")
				advance(time.Hour)
				if after, _ := h.Inspect(t.Context(), "run-1"); after.State != runtime.StateRunning || after.Pid != before.Pid {
					t.Errorf("without a daemon: %+v", after)
				}
				test.while(h)
				second := h.startDaemon("")
				advance(time.Minute)
				if got := h.cluster.phases("run-1"); got != test.want {
					t.Errorf("phases: %s, want %s", got, test.want)
				}
				if test.name == "still running" && second.Stats().Adoptions != 1 {
					t.Errorf("stats: %+v", second.Stats())
				}
				second.stop(t)
				h.cluster.check(t)
			})
		})
	}
}

// A container without a task, lost before the start, is created again. Errors
// during the removal of the old container don't affect the new container.
func TestACreatedContainerWithoutATaskIsCreatedAgain(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		first := h.startDaemon(crashBeforeStart)
		waitIdle()
		c.place("run-1", command("ignore-term"), uuid(0))
		waitIdle()
		<-first.done
		h.taskless = true
		repeat(9, func() { h.FailNext("Delete", runtime.ErrInUse) })
		second := h.startDaemon("")
		advance(2 * killTimeout)
		if r := c.runState("run-1"); r.Phase.IsTerminal() || r.reason != "container_left" || !strings.Contains(r.message, runtime.ErrInUse.Error()) {
			t.Errorf("while it can't be removed: %s (%s: %s)", r.Phase, r.reason, r.message)
		}
		advance(time.Minute)
		if len(h.createdSpecs()) != 2 || h.containers()["run-1"] != runtime.StateRunning {
			t.Errorf("made %d, there: %v", len(h.createdSpecs()), h.containers())
		}
		repeat(2, func() { h.FailNext("Delete", runtime.ErrInUse) })
		c.stop("run-1", "user_stop")
		advance(time.Minute)
		if got := c.phases("run-1"); got != "pulling, starting, running, stopping, stopped, release "+uuid(0) {
			t.Errorf("phases: %s", got)
		}
		second.stop(t)
		c.check(t)
	})
}

// A restart of the daemon doesn't restart the grace of a run. Only a new boot does.
func TestRestartDoesNotExtendTheGrace(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		d := h.startRun(t, command("ignore-term"))
		c.stop("run-1", "user_stop")
		for range 5 {
			advance(5 * time.Second)
			d.stop(t)
			d = h.startDaemon("")
		}
		advance(5*time.Second - time.Millisecond)
		if r := c.runState("run-1"); r.Phase != model.PhaseStopping {
			t.Errorf("%s before its grace ended", r.Phase)
		}
		advance(time.Millisecond)
		if r := c.runState("run-1"); r.Phase != model.PhaseStopped || *r.end.ExitCode != 137 || r.listed() {
			t.Errorf("%s (%s) after it", r.Phase, r.message)
		}
		d.stop(t)
		c.check(t)
	})
}

// The end of a run without a container is still reported after a crash, and the run
// doesn't start again.
func TestAnEndOutlivesTheDaemon(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		first := h.startRun(t, nil)
		c.configure(func() { c.deaf = true })
		h.Exit("run-1", 3)
		advance(time.Minute)
		if left := h.containers(); len(left) != 0 {
			t.Errorf("left: %v", left)
		}
		first.stop(t)
		c.applyEntry(func() { c.deaf = false })
		second := h.startDaemon("")
		advance(time.Minute)
		r := c.runState("run-1")
		if r.Phase != model.PhaseFailed || r.end.ExitCode == nil || *r.end.ExitCode != 3 || r.listed() {
			t.Errorf("end: %+v", r.end)
		}
		second.stop(t)
		c.check(t)
	})
}

// Reports wait while the cluster refuses them. No report is lost, repeated or out
// of order.
func TestReportsOverAFlakyCluster(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		c.reportTakes = 100 * time.Millisecond // more reports arrive while a batch is being sent
		d := h.startDaemon("")
		waitIdle()
		runs := []string{"run-1", "run-2", "run-3", "run-4"}
		for i, run := range runs {
			c.configure(func() { c.failures = 3 })
			c.place(run, command("exit", itoa(uint64(i))), uuid(i%2))
			advance(5 * time.Second)
		}
		advance(time.Minute)
		for i, run := range runs {
			end := map[bool]string{true: "succeeded", false: "failed"}[i == 0]
			if got := c.phases(run); got != "pulling, starting, running, "+end+", release "+uuid(i%2) {
				t.Errorf("%s: %s", run, got)
			}
		}
		if s := d.Stats(); s.ReportFailures < 8 {
			t.Errorf("only %d reports failed: the test tests nothing", s.ReportFailures)
		}
		if unique := slices.Compact(slices.Sorted(slices.Values(c.history))); len(unique) != len(c.history) {
			t.Errorf("recorded twice: %v", c.history)
		}
		d.stop(t)
		c.check(t)
	})
}

// The daemon crashes at each point and stays down for a while. The run starts once,
// only with a stored deadline, and the reported lifetime is exact.
func TestACrashAtAnyPointOfALimitedRun(t *testing.T) {
	tier.Gate(t)
	points := slices.DeleteFunc(append(CrashPoints(), crashAfterDeadlineSet, crashAfterDeadlineSaved, crashBeforeExpiry), func(point string) bool {
		return point == crashBeforeKill || point == crashAfterKill // the guard does that
	})
	for _, point := range points {
		for _, away := range []time.Duration{0, 3 * time.Second, time.Hour} {
			t.Run(fmt.Sprintf("%s, away for %s", point, away), func(t *testing.T) {
				inSynctest(t, func(t *testing.T, h *host) { crashLimited(t, h, point, away) })
			})
		}
	}
}
