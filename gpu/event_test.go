package gpu

import "testing"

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
