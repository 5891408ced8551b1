package platform

import (
	"os"
	"slices"
	"testing"

	"berth/test/support/tier"
)

// TestUserBeforeSudo checks that only root trusts the files of the user in SUDO_UID.
func TestUserBeforeSudo(t *testing.T) {
	tier.Gate(t)
	t.Setenv("SUDO_UID", "54321")
	if own := ownUIDs(os.Getenv("SUDO_UID")); slices.Contains(own, 54321) != (os.Geteuid() == 0) {
		t.Errorf("uid %d trusts %v", os.Geteuid(), own)
	}
}
