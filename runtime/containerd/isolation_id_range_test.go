package containerd

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/containerd/containerd/v2/core/containers"

	"berth/test/support/tier"
)

// TestIDsOfTwoDaemons checks that two berthd on one host give different ids to their containers, also
// after a restart, and that deleted containers free their ids.
func TestIDsOfTwoDaemons(t *testing.T) {
	tier.Invariant(t)
	dir := t.TempDir()
	type daemon struct {
		*idTable
		existing []containers.Container
	}
	start := func(owner string, existing ...containers.Container) *daemon {
		table, err := newIDTable(IDRange{First: 1 << 20, Last: 1<<20 + 3*idsPerContainer - 1}, owner)
		if err != nil {
			t.Fatal(err)
		}
		table.claimDir = dir
		return &daemon{table, existing}
	}
	reserve := func(d *daemon, id string) int64 {
		t.Helper()
		ids, _, err := d.reserve(t.Context(), id, func(context.Context, ...string) ([]containers.Container, error) { return d.existing, nil })
		if err != nil {
			return 0
		}
		return (ids.first - d.ids.First) / idsPerContainer
	}
	one, two := start("one"), start("two")
	for i, got := range []int64{reserve(one, "a"), reserve(two, "a"), reserve(one, "b")} {
		if got != int64(i) {
			t.Errorf("container %d has the block %d", i, got)
		}
	}
	if _, _, err := two.reserve(t.Context(), "c", nil); err == nil {
		t.Error("the fourth container got ids from a range for three")
	}
	one.release("a")
	if got := reserve(two, "c"); got != 0 {
		t.Errorf("after a deletion, the next container has the block %d", got)
	}
	two.release("c")
	// The new process finds container b, and a claim of a container that was never created.
	if got := reserve(one, "lost"); got != 0 {
		t.Errorf("block %d", got)
	}
	one = start("one", containers.Container{ID: "b", Labels: map[string]string{idLabel: "1179648"}})
	if got := []int64{reserve(one, "b"), reserve(one, "d")}; got[0] != 2 || got[1] != 0 {
		t.Errorf("after a restart, the containers have the blocks %d, want 2 and 0", got)
	}
	if claims, _ := filepath.Glob(filepath.Join(dir, "*")); len(claims) != 3 {
		t.Errorf("claims: %q", claims)
	}
}

func TestLimitsOfIDRanges(t *testing.T) {
	for text, want := range map[string]bool{
		"65536-131071": true, "65535-131071": false, "65536-131070": false, "65536-4294967294": true, "65536-4294967295": false,
	} {
		if _, err := ParseIDRange(text); (err == nil) != want {
			t.Errorf("%s: %v", text, err)
		}
	}
}
