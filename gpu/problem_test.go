package gpu

import "testing"

func TestLostDevices(t *testing.T) {
	for _, c := range []struct {
		device Device
		isLost bool
	}{
		{Device{Health: Healthy}, false}, {Device{Health: Healthy, Missing: true}, true},
		{Device{Health: Unhealthy, Reason: ReasonLost}, true}, {Device{Health: Unhealthy, Reason: "xid_48"}, false},
	} {
		if got := c.device.IsLost(); got != c.isLost {
			t.Errorf("%+v: %v", c.device, got)
		}
	}
}
