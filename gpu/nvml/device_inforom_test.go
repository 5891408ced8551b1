package nvml

import (
	"strings"
	"testing"
	"time"

	"github.com/NVIDIA/go-nvml/pkg/nvml"

	"berth/gpu"
)

// slowInfoROM is a GPU whose validation takes two seconds on a clock of the test.
type slowInfoROM struct {
	nvml.Device
	now   *time.Time
	calls *int
	ret   nvml.Return
}

func (g slowInfoROM) ValidateInforom() nvml.Return {
	*g.now, *g.calls = g.now.Add(2*time.Second), *g.calls+1
	return g.ret
}

func TestInfoROMIsValidatedRarely(t *testing.T) {
	now, calls := time.Unix(1, 0), 0
	s := serverWith("nvmlDeviceValidateInforom")
	s.out = new(strings.Builder)
	devices := []*device{
		{Device: slowInfoROM{now: &now, calls: &calls}, info: gpu.Info{UUID: "good"}},
		{Device: slowInfoROM{now: &now, calls: &calls, ret: nvml.ERROR_CORRUPTED_INFOROM}, info: gpu.Info{UUID: "corrupt"}},
	}
	for i, step := range []struct {
		wait time.Duration
		want int
	}{{0, 1}, {0, 2}, {0, 2}, {corruptInfoROMInterval, 3}, {0, 3}, {infoROMInterval, 4}, {0, 5}} {
		now = now.Add(step.wait)
		p := &progress{server: s}
		s.validateInfoROMs(devices, p, func() time.Time { return now })
		p.endGPUCalls()
		if calls != step.want {
			t.Fatalf("request %d: %d validations, want %d", i, calls, step.want)
		}
	}
}
