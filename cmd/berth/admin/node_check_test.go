package admin

import (
	"fmt"
	"strings"
	"testing"

	"berth/gpu"
	"berth/model"
)

func TestHealthCheckTotalsLeaveOutSkippedGPUs(t *testing.T) {
	got := fmt.Sprint(healthCheckErrors([]model.DeviceHealthCheck{
		{Result: &gpu.HealthCheck{}}, {Result: &gpu.HealthCheck{Failure: "wrong value"}}, {Skipped: "in use"},
	}))
	if !strings.Contains(got, "1 of 2 GPUs failed") {
		t.Errorf("got %s", got)
	}
}
