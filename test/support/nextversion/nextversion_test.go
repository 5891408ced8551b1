package nextversion

import "testing"

// TestOverlay requires that the source has all places that the overlay changes. TestRollingUpgrade compiles the result.
func TestOverlay(t *testing.T) {
	if _, err := writeOverlay("../../..", t.TempDir(), insertions); err != nil {
		t.Error(err)
	}
	for _, bad := range []insertion{{file: "missing.go"}, {file: "go.mod", anchor: "a missing text"}, {file: "go.mod", anchor: "github.com"}} {
		if _, err := writeOverlay("../../..", t.TempDir(), []insertion{bad}); err == nil {
			t.Errorf("%+v is accepted", bad)
		}
	}
}
