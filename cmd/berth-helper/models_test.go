package main

import (
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"berth/test/support/need"
	"berth/test/support/tier"
)

// The links belong to the owner of the home directory, are made without the helper's capabilities, and never prevent the start.
func TestModelsAreLinkedAsUser(t *testing.T) {
	tier.Gate(t)
	need.Root(t)
	share := t.TempDir()
	noErrors(t, os.MkdirAll(share+"/models--a/blobs", 0o755), os.WriteFile(share+"/models--a/blobs/1", nil, 0o644))
	for _, c := range []struct {
		user, homeOwner int
		want            string
	}{{65534, 65534, "65534\nstarted\n"}, {0, 65534, "65534\nstarted\n"}, {65534, 0, "permission denied\nstarted\n"}} {
		home := t.TempDir()
		noErrors(t, os.Chown(home, c.homeOwner, c.homeOwner))
		cmd := userHelper(t, "models", share, "--", "sh", "-c", "stat -c %u $HF_HUB_CACHE/models--a/blobs/1 2>/dev/null; echo started")
		cmd.Env = append(cmd.Env, "HF_HUB_CACHE="+home+"/cache/hub")
		cmd.SysProcAttr.Credential.Uid, cmd.SysProcAttr.AmbientCaps = uint32(c.user), []uintptr{unix.CAP_KILL, unix.CAP_DAC_OVERRIDE}
		if out, err := cmd.CombinedOutput(); err != nil || !strings.HasSuffix(string(out), c.want) {
			t.Errorf("%+v: %v, %s", c, err, out)
		}
	}
}
