package e2e

import (
	"regexp"
	"slices"
	"testing"

	"berth/test/support/tier"
)

// TestPraisonAIClient runs the guide's example with each kind of key that the guide creates, then checks the rest of
// the guide's section.
func TestPraisonAIClient(t *testing.T) {
	tier.Full(t, "clients")
	t.Parallel()
	u := newSDKUser(t)
	u.pipInstall("praisonai-platform")
	u.Up()

	u.Run("workspace", "create", "research")
	created := u.sh(u.example("berth key create --all"))
	keys := regexp.MustCompile(`berth_\w+`).FindAllString(created, -1)
	keys = slices.Compact(keys) // "berth member add" prints its key several times.
	if len(keys) != 3 {
		t.Fatalf("got %d keys, want 3:\n%s", len(keys), created)
	}

	wantSlugs := []string{"default research", "default research", "research"}
	for i, key := range keys {
		u.key = key
		listed := u.python(u.example("import PlatformClient"))
		wantText(t, listed, "'anna'")

		slugs := u.shWithInput("cut -d ' ' -f 1 | sort | xargs", listed)
		equal(t, "the list of workspaces", slugs, wantSlugs[i]+"\n")
	}

	u.sh(u.example("--workspace-creation anyone"))
	u.Run("member", "add", "bob", "--key")
	u.Run("workspace", "rm", "research", "--yes")
	u.runChecks("praisonai/checks.py", u.remoteURL, keys[1])
}
