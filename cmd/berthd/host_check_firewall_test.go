package main

import (
	"testing"

	"berth/model"
)

// TestFirewallWarningKeepsItsCause checks that a harmless finding doesn't hide why the check is a warning.
func TestFirewallWarningKeepsItsCause(t *testing.T) {
	untested := finding{untested: "can't check ufw"}
	restricted := finding{restricted: "firewalld allows only some addresses"}

	for _, findings := range [][]finding{{untested, restricted}, {restricted, untested}} {
		check := opening{}.summarize(findings)
		if check.Status != model.CheckWarn || check.Message != untested.untested {
			t.Errorf("%+v: got %+v, want a warning that says %q", findings, check, untested.untested)
		}
	}

	check := opening{}.summarize([]finding{restricted})
	if check.Status != model.CheckOK || check.Message != restricted.restricted {
		t.Errorf("got %+v, want a passed check that says %q", check, restricted.restricted)
	}
}
