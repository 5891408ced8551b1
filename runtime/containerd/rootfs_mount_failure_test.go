package containerd

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/containerd/containerd/v2/core/mount"
	"github.com/opencontainers/runtime-spec/specs-go"

	"berth/runtime"
	"berth/test/support/need"
)

// TestRootCannotBeMounted checks that a failed mount of a root file system is an error and leaves no directory.
func TestRootCannotBeMounted(t *testing.T) {
	need.Root(t)
	r := &Runtime{cfg: Config{RunDir: t.TempDir()}}
	if _, _, err := r.mountRoot("a", mount.Mount{Type: "no-such-type", Source: "none"}); err == nil {
		t.Fatal("an unknown file system was mounted")
	}
	if left, err := os.ReadDir(r.cfg.tempMountsDir()); err != nil || len(left) > 0 {
		t.Errorf("left: %v, %v", left, err)
	}
}

// TestShareAnswersTooLate checks that the mount of a share may end after mountShares has returned.
func TestShareAnswersTooLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Runtime{cfg: Config{RunDir: t.TempDir()}}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		spec := runtime.Spec{ID: "a", Mounts: []runtime.Mount{{Source: filepath.Join(t.TempDir(), "missing"), Target: "/data", Share: true}}}
		for range 20 { // mountShares may see the end of the mount before the end of ctx
			if _, err := r.mountShares(ctx, spec, specs.User{}, idMapping{}); err == nil {
				t.Error("a missing share was mounted")
			}
			synctest.Wait()
		}
	})
}
