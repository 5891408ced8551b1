package gpu

import (
	"strings"
	"testing"
)

func TestResetGroup(t *testing.T) {
	links := []Link{{A: "a", B: "b", NVLink: 2}, {A: "a", B: "c", NVLink: 1}, {A: "b", B: "d"}, {A: "d", B: "e", NVLink: 2}}
	for capability, want := range map[string]string{"7.0": "b a c", "8.0": "b", "10.0": "b", "": "b"} {
		if got := strings.Join(ResetGroup(&Info{UUID: "b", Capability: capability}, links), " "); got != want {
			t.Errorf("capability %q: %s, want %s", capability, got, want)
		}
	}
}

// An operator's "berth admin device clear" during the test of a repair requests another test, which is no fault.
func TestAwaitedTestCausesNoReboot(t *testing.T) {
	for reason, want := range map[string]RepairStep{ReasonChecking: RepairSucceeded, "xid_119": RepairDraining} {
		d := Device{Health: Unhealthy, Reason: reason, RepairOrder: &RepairOrder{Step: RepairTesting, MayReboot: true}}
		if got := d.RepairOrderAfter(RepairResult{}).Step; got != want {
			t.Errorf("with the reason %s, the next step is %s, want %s", reason, got, want)
		}
	}
}
