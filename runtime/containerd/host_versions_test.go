package containerd

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"berth/runtime"
)

func TestBreakouts(t *testing.T) {
	for _, test := range []struct{ containerd, runc, want string }{
		{"2.4.3", "1.5.3", ""}, {"2.4.3", "1.2.7", "runc 1.2.7: CVE-2025-31133"}, {"2.4.3", "1.2.8", ""},
		{"2.1.0", "1.5.3", "containerd 2.1.0: CVE-2025-47290"}, {"2.1.1", "1.5.3", ""},
		// CVE-2026-53488 affects containerd 2.1.1, but lets no container break out.
	} {
		if got := breakouts(test.containerd, test.runc); !strings.HasPrefix(got, test.want) || (got == "") != (test.want == "") {
			t.Errorf("containerd %s with runc %s: %q, want %q", test.containerd, test.runc, got, test.want)
		}
	}
}

// TestInsecureRunc checks that no container starts with a runc from which containers can break out,
// unless the configuration allows this runc.
func TestInsecureRunc(t *testing.T) {
	shared.open(t)
	programs := writeProgram(t, "runc",
		`if [ "$1" = features ]; then echo '{"annotations": {"org.opencontainers.runc.version": "1.1.5"}}'; else exec `+
			lookPath(t, "runc")+` "$@"; fi`)
	for _, name := range []string{"containerd", "containerd-shim-runc-v2"} {
		if err := os.Symlink(lookPath(t, name), filepath.Join(programs, name)); err != nil {
			t.Fatal(err)
		}
	}
	own := testHost{dir: filepath.Join(shared.dir, "i"), cgroupParent: shared.cgroupParent}
	spawn := own.spawnConfig()
	spawn.Programs = programs
	address, err := Spawn(t.Context(), spawn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(Clear(context.Background(), spawn.Dir, own.cgroupParent), os.RemoveAll(own.dir)); err != nil {
			t.Error(err)
		}
	})
	r := shared.openWith(t, func(c *Config) { c.Address = address })
	_, infoErr := r.Info(t.Context())
	_, createErr := r.Create(t.Context(), shellSpec("insecure", "true"))
	for what, err := range map[string]error{"Info": infoErr, "Create": createErr} {
		if !errors.Is(err, runtime.ErrInsecure) || !strings.Contains(err.Error(), "CVE-2024-21626") || !strings.Contains(err.Error(), "allow_insecure_runtime") {
			t.Errorf("%s: %v, want ErrInsecure with the vulnerability and the setting", what, err)
		}
	}
	allowed := shared.openWith(t, func(c *Config) { c.Address, c.AllowInsecure = address, true })
	if info, err := allowed.Info(t.Context()); err != nil || info.Runc != "1.1.5" || !strings.Contains(info.Weakness, "CVE-2024-21626") {
		t.Errorf("when the configuration allows it: %+v, %v", info, err)
	}
	// The image doesn't exist in this containerd.
	if _, err := allowed.Create(t.Context(), shellSpec("insecure", "true")); !errors.Is(err, runtime.ErrNotFound) {
		t.Errorf("Create: %v", err)
	}
}

func lookPath(t *testing.T, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		t.Fatal(err)
	}
	return path
}
