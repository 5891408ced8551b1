package containerd

import (
	"testing"

	"github.com/google/uuid"
)

// TestNamesOfExecDirs checks that berthd takes no other directory for the directory of an abandoned process.
func TestNamesOfExecDirs(t *testing.T) {
	id := uuid.NewString()
	for name, want := range map[string]bool{"a-" + id: true, "-" + id: false, id: false, "a_" + id: false, "a+-" + id: false, "a-x" + id[1:]: false} {
		if _, ok := parseExecDir("/run", name); ok != want {
			t.Errorf("%s: %t", name, ok)
		}
	}
}
