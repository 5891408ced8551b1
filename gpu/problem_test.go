package gpu

import (
	"strings"
	"testing"
)

func TestLostDevices(t *testing.T) {
	for _, c := range []struct {
		device Device
		lost   bool
	}{
		{Device{Health: Healthy}, false}, {Device{Health: Healthy, Missing: true}, true},
		{Device{Health: Unhealthy, Reason: ReasonLost}, true}, {Device{Health: Unhealthy, Reason: "xid_48"}, false},
	} {
		if got := c.device.IsLost(); got != c.lost {
			t.Errorf("%+v: %v", c.device, got)
		}
	}
}

// Simulated GPUs go missing when an operator turns off the simulation, for example after installing the driver.
func TestMissingSimulatedGPU(t *testing.T) {
	for _, leftHost := range []bool{false, true} {
		device := Device{Info: Info{UUID: "GPU-0", Simulated: true}, Missing: true, LeftHost: leftHost}
		problem := device.Problem()
		if problem.Severity != Broken || problem.Repair != "" {
			t.Errorf("want a broken GPU without a repair, got %+v", problem)
		}
		if !strings.Contains(problem.Message, "simulates") || !strings.Contains(problem.Advice, "device forget GPU-0") {
			t.Errorf("want advice to forget the simulated GPU, got %+v", problem)
		}
	}
}
