package gpu

import "testing"

func TestNames(t *testing.T) {
	onHost := []*Device{
		{Info: Info{UUID: "GPU-a", Index: 0, PCIBusID: "00000000:3B:00.0"}},
		{Info: Info{UUID: "GPU-b", Index: 1, PCIBusID: "00000009:3B:00.0"}},
		{Info: Info{UUID: "MIG-c", Index: 0, PCIBusID: "00000009:3B:00.0", Parent: "GPU-b"}},
		{Info: Info{UUID: "GPU-old", Index: 0}, Missing: true},
		{Info: Info{UUID: "GPU-lost", Index: 2}, Missing: true},
		{Info: Info{UUID: "GPU-x", Index: 3}, Missing: true},
		{Info: Info{UUID: "GPU-y", Index: 3}, Missing: true},
	}
	for i, want := range []string{"h/0", "h/1", "h/1:0", "GPU-old", "h/2", "GPU-x", "GPU-y"} {
		if got := ShortName(onHost[i], "h", onHost); got != want {
			t.Errorf("%s has the name %s, want %s", onHost[i].UUID, got, want)
		}
	}
	for place, want := range map[string]string{
		"0": "GPU-a", "1:0": "MIG-c", "2": "GPU-lost", "3": "", "4": "", "": "",
		"00000000:3B:00.0": "GPU-a", "0000:3b:00.0": "GPU-a", "3b:00.0": "GPU-a", "0000:3b:00": "GPU-a", "0009:3b:00.0": "GPU-b", "0000:3b:00.1": "",
	} {
		got := ""
		if d := FindOnNode(place, onHost); d != nil {
			got = d.UUID
		}
		if got != want {
			t.Errorf("%q finds %q, want %q", place, got, want)
		}
	}
}
