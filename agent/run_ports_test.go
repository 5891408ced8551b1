package agent

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/model"
	"berth/test/support/tier"
)

// An instance keeps its ports over stops, starts and restarts of the daemon.
func TestPortsStay(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		twoPorts := func(a *model.Assignment) {
			a.Instance = "instance-1"
			a.Spec.Ports = []model.Port{{Name: "page", Number: "8888", Protocol: "HTTP", Publish: true}, {Name: "ssh", Number: "22", Protocol: "SSH"}}
		}
		d := h.startRun(t, twoPorts)
		want := c.runState("run-1").access
		if len(want) != 2 || want[0].Port == want[1].Port {
			t.Fatalf("access: %v", want)
		}
		c.stop("run-1", "user_stop")
		advance(time.Second)
		d.stop(t)
		d = h.startDaemon("")
		c.place("run-0", func(a *model.Assignment) { twoPorts(a); a.Instance = "instance-0" }, uuid(1))
		waitIdle()
		c.place("run-2", twoPorts, uuid(0))
		waitIdle()
		if diff := cmp.Diff(want, c.runState("run-2").access); diff != "" {
			t.Errorf("after stop and start: %s", diff)
		}
		for _, other := range c.runState("run-0").access {
			if other.Port == want[0].Port || other.Port == want[1].Port {
				t.Errorf("another instance got %v", other)
			}
		}
		d.stop(t)
		c.check(t)
	})
}

// Only the port that another program uses is replaced.
func TestATakenPortIsReplaced(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		var told []string
		running := ""
		c.reported = func(r model.RunReport) {
			if r.Reason == reasonPortMoved {
				told = append(told, r.Message)
			}
			if r.Phase == model.PhaseRunning {
				running = r.Message
			}
		}
		h.networks.SetPortTaken(30001, true)
		c.reportTakes = time.Millisecond
		d := h.startRun(t, func(a *model.Assignment) {
			a.Spec.Ports = []model.Port{{Name: "page", Number: "8888", Protocol: "HTTP", Publish: true}, {Name: "ssh", Number: "22", Protocol: "SSH"}}
		})
		advance(time.Second)
		access := c.runState("run-1").access
		if len(access) != 2 || access[0].Port != 30000 || access[1].Port == 30001 {
			t.Errorf("access: %v", access)
		}
		if len(told) != 1 || !strings.Contains(told[0], "ssh") {
			t.Errorf("told: %v", told)
		}
		if !strings.Contains(running, fmt.Sprint(access[1].Port)) {
			t.Errorf("once it runs, it says %q", running)
		}
		d.stop(t)
		c.check(t)
	})
}

// A port that isn't published gets no host port, also if the instance had one before, as after an upgrade of berthd.
func TestPortsBehindALogin(t *testing.T) {
	tier.Invariant(t)
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		withPorts := func(publish bool) func(a *model.Assignment) {
			return func(a *model.Assignment) {
				a.Instance = "instance-1"
				a.Spec.Ports = []model.Port{{Name: "page", Number: "8888", Protocol: "HTTP", Publish: publish},
					{Name: "db", Number: "5432", Protocol: "TCP"}, {Name: "ssh", Number: "22", Protocol: "SSH"}}
			}
		}
		names := func(run string) (names []string) {
			for _, i := range c.runState(run).access {
				names = append(names, i.Name)
			}
			return names
		}
		d := h.startRun(t, withPorts(true))
		if got := names("run-1"); !slices.Equal(got, []string{"page", "ssh"}) {
			t.Errorf("published are %v", got)
		}
		c.stop("run-1", "user_stop")
		advance(time.Second)
		c.place("run-2", withPorts(false), uuid(0))
		waitIdle()
		if got := names("run-2"); !slices.Equal(got, []string{"ssh"}) {
			t.Errorf("after the next start, published are %v", got)
		}
		if spec, _ := h.networks.Attached("run-2"); len(spec.Ports) != 1 || spec.Ports[0].Container != 22 {
			t.Errorf("the network publishes %v", spec.Ports)
		}
		d.stop(t)
		c.check(t)
	})
}

// A run keeps the address of its start, also when a restarted daemon reports the run. The next run gets the new address.
func TestPublishAddressChanges(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		var address atomic.Value
		address.Store("127.0.0.1")
		h.conf = func(c *Config) { c.Publish.Address = func() string { return address.Load().(string) } }
		ssh := func(a *model.Assignment) { a.Spec.Ports = []model.Port{{Name: "ssh", Number: "22", Protocol: "SSH"}} }
		d := h.startDaemon(crashAfterStartSaved)
		waitIdle()
		h.cluster.place("run-1", ssh, uuid(0))
		<-d.crashed
		<-d.done
		address.Store("10.0.0.5")
		d = h.startDaemon("")
		waitIdle()
		h.cluster.place("run-2", ssh, uuid(1))
		waitIdle()
		for run, want := range map[string]string{"run-1": "127.0.0.1", "run-2": "10.0.0.5"} {
			if got := h.cluster.runState(run).access; len(got) != 1 || got[0].Host != want {
				t.Errorf("%s has the ports %v, want them on %s", run, got, want)
			}
		}
		d.stop(t)
	})
}
