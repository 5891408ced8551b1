package packaging_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"berth/test/support/need"
	"berth/test/support/tier"
)

// TestLicenses checks that the package gets the licences of Go and of linked modules,
// also those of code that a module has copied from elsewhere.
func TestLicenses(t *testing.T) {
	tier.Gate(t)
	need.Programs(t, "npm")
	_, err := os.Stat("../web/node_modules")
	need.That(t, err == nil, `the web UI's libraries are missing: run "make build"`)

	dir := filepath.Join(t.TempDir(), "licenses")
	if out, err := exec.Command("package/licenses.sh", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, pattern := range []string{"go/LICENSE",
		"github.com/caddyserver/certmagic@*/LICENSE*", "github.com/hashicorp/raft@*/LICENSE",
		"github.com/klauspost/compress@*/zstd/internal/xxhash/LICENSE*", "npm/@preact/signals/LICENSE*"} {
		if found, err := filepath.Glob(filepath.Join(dir, pattern)); err != nil || len(found) == 0 {
			t.Errorf("the package has no %s: %v", pattern, err)
		}
	}
}
