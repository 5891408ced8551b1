package state

import (
	"fmt"
	"testing"

	"berth/model"
)

// TestPastBoots requires that reports of the last 8 earlier boots are refused.
func TestPastBoots(t *testing.T) {
	w := newPopulatedWorld(t)
	report := func(boot int) Result {
		return w.apply(&Report{Report: model.Report{Node: "host", Stamp: model.BootTimestamp{BootID: fmt.Sprint(boot), BoottimeMS: 1}}},
			Caller{Role: model.RoleNode, Principal: "host"})
	}
	for boot := range maxPastBoots + 2 {
		if res := report(boot); res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	if res := report(1); res.Err == nil {
		t.Error("a report of the oldest stored boot is applied")
	}
	if res := report(0); res.Err != nil {
		t.Errorf("an older boot is still stored: %v", res.Err)
	}
}
