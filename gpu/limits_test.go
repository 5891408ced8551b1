package gpu

import "testing"

func TestHasMemory(t *testing.T) {
	for memory, want := range map[int64]bool{minMemoryPercent: true, minMemoryPercent - 1: false} {
		info := Info{MemoryMiB: memory}
		if got := info.HasMemory(100); got != want {
			t.Errorf("%d MiB for a request of 100 MiB: %v", memory, got)
		}
	}
}

func TestHardwareErrors(t *testing.T) {
	for event, want := range map[Event]bool{
		{Kind: EventDoubleBitECC}: true, {Kind: EventError}: true,
		{Kind: EventSingleBitECC}: false, {Kind: EventError, ProgramError: Fault{Reason: "xid_13"}}: false,
	} {
		if got := event.IsHardwareError(); got != want {
			t.Errorf("%+v: %v", event, got)
		}
	}
}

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

// Only the excluded GPU gets no slices any more, and an unknown UUID is named once.
func TestSelectKeepsOtherSliceableGPUs(t *testing.T) {
	i := Inventory{Message: "first", Devices: []Info{{UUID: "a"}, {UUID: "b"}}, Sliceable: []SliceableGPU{{UUID: "a"}, {UUID: "b"}}}
	i.Select(nil, []string{"b", "c", "c"})
	if len(i.Sliceable) != 1 || i.Sliceable[0].UUID != "a" || i.Message != "first; [gpu] include or exclude has c, which doesn't exist on this host" {
		t.Errorf("%+v, %q", i.Sliceable, i.Message)
	}
}

func TestLayoutRefusesAnUnknownProfile(t *testing.T) {
	l := NewMIGLayout([]MIGProfile{{Name: "3g.40gb"}})
	if l.Add(&Info{Profile: "1c.3g.40gb"}) || !l.Add(&Info{Profile: "3g.40gb"}) || len(l.Slices) != 1 {
		t.Errorf("%+v", l.Slices)
	}
}
