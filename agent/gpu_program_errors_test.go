package agent

import (
	"strings"
	"testing"
	"time"

	"berth/gpu"
	"berth/model"
)

// A run gets the first of many errors of its program. The GPU stays healthy.
func TestErrorsOfAProgram(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		d := h.startRun(t, command("ignore-term")) // on GPU 0
		xid := func(device string, codes ...uint64) string {
			for _, code := range codes {
				h.gpus.Emit(gpu.Event{UUID: device, Kind: gpu.EventError, Code: code})
				waitIdle()
			}
			return strings.Join(c.programErrors(), ", ")
		}
		many := make([]uint64, 500)
		for i := range many {
			many[i] = []uint64{13, 31, 43, 45}[i%4]
		}
		if got := xid(uuid(0), many...); got != "run-1 xid_13" {
			t.Errorf("500 errors: %s", got)
		}
		if got := xid(uuid(1), 31); got != "" {
			t.Errorf("an error on a GPU without a run: %s", got)
		}
		advance(model.ProgramErrorInterval)
		if got := xid(uuid(0), 31); got != "run-1 xid_31" {
			t.Errorf("a later error: %s", got)
		}
		advance(model.ProgramErrorInterval)
		c.stop("run-1", "user_stop")
		waitIdle()
		if got := xid(uuid(0), 45); got != "" {
			t.Errorf("a program that berth has ended: %s", got)
		}
		if _, health := c.volumeAndHealthReports(); len(health) > 0 {
			t.Errorf("health: %+v", health)
		}
		d.stop(t)
		c.check(t)
	})
}

// If runs share a GPU, each gets the error and the hint that the cause may be another run.
func TestErrorsOnASharedGPU(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		half := func(a *model.Assignment) { a.Devices[0].Milli = 500 }
		c.place("run-1", half, uuid(0))
		c.place("run-2", half, uuid(0))
		d := h.startDaemon("")
		advance(time.Second)
		h.gpus.Emit(gpu.Event{UUID: uuid(0), Kind: gpu.EventError, Code: 31})
		waitIdle()
		if got := strings.Join(c.programErrors(), ", "); got != "run-1 xid_31 shared, run-2 xid_31 shared" {
			t.Errorf("errors: %s", got)
		}
		d.stop(t)
		c.check(t)
	})
}

// An old driver reports an error on a MIG device as an error of the GPU.
func TestErrorsOnAMIGDevice(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.addSlice()
		d := h.startDaemon("")
		waitIdle()
		h.cluster.place("run-1", nil, "MIG-1")
		advance(time.Second)
		h.gpus.Emit(gpu.Event{UUID: uuid(0), Kind: gpu.EventError, Code: 31})
		waitIdle()
		if got := strings.Join(h.cluster.programErrors(), ", "); got != "run-1 xid_31" {
			t.Errorf("errors: %s", got)
		}
		d.stop(t)
		h.cluster.check(t)
	})
}
