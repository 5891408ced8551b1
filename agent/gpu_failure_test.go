package agent

import (
	"testing"
	"time"

	"berth/gpu"
	"berth/gpu/gputest"
	"berth/model"
)

// The cluster knows the faults of the GPUs of a failed run before the end of the run: of a GPU that the driver has lost
// without an event, and of an error about which the driver decides a moment later.
func TestFaultsAreReportedBeforeTheEnd(t *testing.T) {
	for name, breakGPU := range map[string]func(h *host){
		"lost": func(h *host) {
			inventory, _ := h.gpus.Inventory(t.Context())
			inventory.Faults = map[string]gpu.Fault{uuid(0): gputest.LostFault(0)}
			h.gpus.Set(inventory)
		},
		"recovery action": func(h *host) {
			h.gpus.SetSamples(gpu.Sample{UUID: uuid(0), Values: map[gpu.Quantity]float64{gpu.RecoveryAction: 1}})
		},
		"undecided": func(h *host) {
			h.gpus.SetSamples(gpu.Sample{UUID: uuid(0), Values: map[gpu.Quantity]float64{gpu.RecoveryAction: 0}})
			advance(hardwareInterval + reconcileInterval)
			h.gpus.Emit(gpu.Event{UUID: uuid(0), Kind: gpu.EventError, Code: 79})
			time.AfterFunc(4*time.Second, func() {
				h.gpus.SetSamples(gpu.Sample{UUID: uuid(0), Values: map[gpu.Quantity]float64{gpu.RecoveryAction: 2}})
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				c := h.cluster
				d := h.startRun(t, nil)
				known := gpu.Severity("none")
				c.reported = func(r model.RunReport) {
					if r.Phase == model.PhaseFailed && len(c.health) > 0 {
						known = c.health[len(c.health)-1].Severity
					}
				}
				breakGPU(h)
				waitIdle() // until the agent has handled an event
				h.Exit("run-1", 3)
				advance(10 * time.Second)
				if r := c.runState("run-1"); r.Phase != model.PhaseFailed || !known.IsBroken() {
					t.Errorf("the run is %s, and the cluster knew the severity %q", r.Phase, known)
				}
				d.stop(t)
				c.check(t)
			})
		})
	}
}
