// Package published locates the API specs that other products have published, for compatibility tests. The specs aren't
// in this repository. The environment variable BERTH_SPECS names their directory; see
// docs/internals/testing.md#external-test-data.
package published

import (
	"os"
	"path/filepath"
	"testing"

	"berth/test/support/need"
)

// Available reports whether BERTH_SPECS is set.
func Available() bool { return os.Getenv("BERTH_SPECS") != "" }

// Path returns the path of the named spec. It skips the test if BERTH_SPECS isn't set, and fails it if the variable is
// set but the spec is missing.
func Path(t *testing.T, name string) string {
	t.Helper()
	path := filepath.Join(need.Data(t, "BERTH_SPECS"), name)
	if _, err := os.Stat(path); err != nil {
		t.Fatalf("%v: see %s", err, need.DataHelp)
	}
	return path
}

// Copy copies the named spec to the file dst. It skips or fails the test as Path does.
func Copy(t *testing.T, name, dst string) {
	t.Helper()
	document, err := os.ReadFile(Path(t, name))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(dst, document, 0o600); err != nil {
		t.Fatal(err)
	}
}
