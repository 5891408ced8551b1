package agent

import (
	"errors"
	"testing"
	"time"

	"berth/internal/retry"
	"berth/model"
)

// TestHostWithoutNetworkOrDisk breaks the networks or the disks of a host before and after the start of its agent. The
// host isn't ready, and gives its runs back to the queue, until a test shows that containers can start.
func TestHostWithoutNetworkOrDisk(t *testing.T) {
	odd := errors.New("input/output error")
	for _, test := range []struct {
		reason string
		fail   func(h *host)
	}{
		{"network_failed", func(h *host) { h.networks.FailNext("Attach", odd) }},
		{"volume_failed", func(h *host) { h.volumes.FailNext("Mount", odd) }},
	} {
		for _, early := range []bool{true, false} {
			inSynctest(t, func(t *testing.T, h *host) {
				const tries = 40
				if early {
					repeat(tries, func() { test.fail(h) })
				}
				d := h.startDaemon("")
				advance(time.Second)
				if r := h.cluster.nodeReports().ready; early == r.Ready || early && r.Reason != test.reason {
					t.Errorf("%s, early %v: at first: %+v", test.reason, early, r)
				}
				if !early {
					repeat(tries, func() { test.fail(h) })
				}
				h.cluster.place("run-1", withEverything)
				advance(5 * time.Second)
				run := h.cluster.runState("run-1")
				if run.Phase != model.PhaseStopped || run.reason != model.ReasonNodeNotReady || run.listed() || len(h.createdSpecs()) != 0 {
					t.Errorf("%s, early %v: %s (%s: %s), %d containers made", test.reason, early, run.Phase, run.reason, run.message, len(h.createdSpecs()))
				}
				if r := h.cluster.nodeReports().ready; r.Ready || r.Reason != test.reason {
					t.Errorf("%s, early %v: the host is %+v", test.reason, early, r)
				}
				advance(tries * retry.MaxBackoff)
				if r := h.cluster.nodeReports().ready; !r.Ready || len(h.leftovers()) != 0 {
					t.Errorf("%s, early %v: after the repair: %+v, left: %v", test.reason, early, r, h.leftovers())
				}
				d.stop(t)
				h.cluster.check(t)
			})
		}
	}
}
