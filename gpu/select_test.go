package gpu

import "testing"

func TestSelectNamesAnUnknownGPUOnce(t *testing.T) {
	i := Inventory{Message: "first", Devices: []Info{{UUID: "a"}, {UUID: "b"}}}
	i.Select(nil, []string{"b", "c", "c"})
	if i.Message != "first; ignoring unknown GPUs in [gpu] include or exclude: c" {
		t.Errorf("message %q", i.Message)
	}
}
