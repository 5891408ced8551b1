package state

import (
	"fmt"
	"testing"

	"berth/test/support/tier"
)

func TestSignOutsAreBounded(t *testing.T) {
	tier.Invariant(t)
	w := newWorld(t)
	w.play("init\nsave\nSignOut User=ann Session=lab by=system")
	for i := range maxSignOuts + 1 {
		w.play(fmt.Sprintf("SignOut User=ann Workspace=w0 Session=s%d by=system", i))
	}
	w.play("restore-saved")
	for session, want := range map[string]bool{"lab": true, "s0": false, "s1": true, fmt.Sprint("s", maxSignOuts): true, "": false} {
		expectEqual(t, "signed out of "+session, w.store.View().HasSignedOut("ann", session), want)
	}
}
