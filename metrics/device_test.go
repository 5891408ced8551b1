package metrics

import (
	"testing"
	"time"

	"berth/gpu"
)

func TestHealthyDevices(t *testing.T) {
	for _, d := range []gpu.Device{{Health: gpu.Unhealthy}, {Health: gpu.Healthy, Missing: true}, {Health: gpu.Healthy, RunsFailSince: time.Unix(1, 0)}} {
		if isHealthy(&d) {
			t.Errorf("%+v is healthy", d)
		}
	}
}
