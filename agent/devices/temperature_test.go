package devices

import (
	"strings"
	"testing"

	"berth/gpu"
)

func TestCauseOfLowerClocks(t *testing.T) {
	for mask, want := range map[float64]string{
		gpu.ThrottledByPowerCap: "", gpu.ThrottledByHeat: "cooling", gpu.ThrottledByHardwareHeat: "cooling", gpu.ThrottledByPowerSupply: "power supply",
	} {
		note := joinNotes("", thermals{}.with(map[gpu.Quantity]float64{gpu.ThrottleReasons: mask}).slowdown)
		if _, advice, _ := strings.Cut(note, "check the "); strings.TrimSuffix(advice, ")") != want || strings.HasPrefix(note, ";") {
			t.Errorf("mask %v: %q", mask, note)
		}
	}
}
