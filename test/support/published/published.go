// Package published locates other products' API specs for tests. They aren't in this repository; see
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

// Path returns the path of a document. The test is left out if BERTH_SPECS is not set, and
// fails if BERTH_SPECS is set but the document is missing.
func Path(t *testing.T, name string) string {
	t.Helper()
	path := filepath.Join(need.Data(t, "BERTH_SPECS"), name)
	if _, err := os.Stat(path); err != nil {
		t.Fatalf("%v: see %s", err, need.DataHelp)
	}
	return path
}

// Copy copies a document to a file.
func Copy(t *testing.T, name, to string) {
	t.Helper()
	document, err := os.ReadFile(Path(t, name))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(to, document, 0o600); err != nil {
		t.Fatal(err)
	}
}
