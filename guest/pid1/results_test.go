package pid1

import (
	"errors"
	"os"
	"testing"
)

func TestResultsNeverMoveFromAShare(t *testing.T) {
	own, share, results := t.TempDir(), t.TempDir(), t.TempDir()
	t.Chdir(own)
	if err := errors.Join(os.Symlink(share, "data"), os.Mkdir("data/set", 0o700), os.WriteFile("data/set/file", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{"data/set", "data/set/file"} {
		if replaceWithLink(dir, results, own) == nil {
			t.Errorf("%s was replaced", dir)
		}
	}
	if err := replaceWithLink("data", results, own); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(share + "/set/file"); err != nil {
		t.Error(err)
	}
}
