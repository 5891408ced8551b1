package containerd

import (
	"testing"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"berth/runtime"
)

// TestOwnerOfWritableShare checks that containers write neither as the user nor as the group root.
func TestOwnerOfWritableShare(t *testing.T) {
	mounted := &mountinfo.Info{Major: -1, Options: "rw,nosuid"}
	for owner, want := range map[runtime.User]bool{{UID: 1, GID: 1}: true, {UID: 1}: false, {GID: 1}: false} {
		if err := new(Runtime).checkWritableShare(mounted, &unix.Stat_t{Uid: owner.UID, Gid: owner.GID}); (err == nil) != want {
			t.Errorf("%+v: %v", owner, err)
		}
	}
}
