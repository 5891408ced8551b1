package checkpoint

import (
	"testing"

	"berth/gpu"
)

// The error that comes with a permanent defect doesn't hide the defect. A lost GPU stays lost.
func TestDefectIsReported(t *testing.T) {
	h := DeviceHealth{Event: gpu.Fault{Reason: "xid_64", Severity: gpu.Broken}, Sample: gpu.Fault{Reason: gpu.ReasonRemapFailed, Severity: gpu.Broken}}
	if got := h.WorstFault(); got != h.Sample {
		t.Errorf("with an event: %+v", got)
	}
	h.Driver = gpu.Fault{Reason: gpu.ReasonLost, Severity: gpu.Broken}
	if got := h.WorstFault(); got != h.Driver {
		t.Errorf("of a lost GPU: %+v", got)
	}
}
