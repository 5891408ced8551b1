package agent

import (
	"io"
	"net"
	"testing"
	"time"

	"berth/model"
)

func TestServiceDrainsBeforeSleep(t *testing.T) {
	for name, c := range map[string]struct {
		reason        string
		use           model.PortUse
		delayed, ends bool
	}{
		"request finishes":   {model.ReasonIdle, model.PortRequest, true, true},
		"request never ends": {model.ReasonIdle, model.PortRequest, true, false},
		"poll":               {model.ReasonIdle, model.PortPoll, false, false},
		"kill switch":        {model.ReasonKillSwitch, model.PortRequest, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				h.networks.Serve("run-1", 80, func(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) })
				d := h.startRun(t, func(a *model.Assignment) { a.Spec.Serve = 80 })
				open, err := d.Dial(t.Context(), "run-1", 80, c.use)
				if err != nil {
					t.Fatal(err)
				}
				defer open.Close()
				h.cluster.stop("run-1", c.reason)
				advance(time.Minute)
				if running := len(h.Running()) > 0; running != c.delayed {
					t.Errorf("running a minute after the stop: %t", running)
				}
				if late, err := d.Dial(t.Context(), "run-1", 80, model.PortRequest); err == nil {
					late.Close()
					t.Error("a stopping service accepted a request")
				}
				if c.ends {
					open.Close()
				} else if c.delayed {
					advance(9 * time.Minute)
				}
				advance(time.Second)
				h.cluster.checkPhase(t, "run-1", model.PhaseStopped, c.reason)
				d.stop(t)
				h.cluster.check(t)
			})
		})
	}
}
