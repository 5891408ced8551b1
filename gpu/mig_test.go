package gpu

import "testing"

// Only the excluded GPU gets no slices any more, and an unknown UUID is named once.
func TestSelectKeepsOtherSliceableGPUs(t *testing.T) {
	i := Inventory{Message: "first", Devices: []Info{{UUID: "a"}, {UUID: "b"}}, Sliceable: []SliceableGPU{{UUID: "a"}, {UUID: "b"}}}
	i.Select(nil, []string{"b", "c", "c"})
	if len(i.Sliceable) != 1 || i.Sliceable[0].UUID != "a" || i.Message != "first; ignoring unknown GPUs in [gpu] include or exclude: c" {
		t.Errorf("%+v, %q", i.Sliceable, i.Message)
	}
}

func TestLayoutRefusesAnUnknownProfile(t *testing.T) {
	l := NewMIGLayout([]MIGProfile{{Name: "3g.40gb"}})
	if l.Add(&Info{Profile: "1c.3g.40gb"}) || !l.Add(&Info{Profile: "3g.40gb"}) || len(l.Slices) != 1 {
		t.Errorf("%+v", l.Slices)
	}
}
