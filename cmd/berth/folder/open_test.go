package folder

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"berth/test/support/tier"
)

// TestOpenInside checks that neither links nor dots lead out of a folder.
func TestOpenInside(t *testing.T) {
	tier.Invariant(t)
	top := makeFolders(t, "project/data/deep", "project2", "home")
	t.Setenv("XDG_STATE_HOME", filepath.Join(top, "home"))
	project := filepath.Join(top, "project")
	for link, target := range map[string]string{"inside": "data/deep", "outside": "../home",
		"absolute": filepath.Join(top, "home"), "data/deep/up": "../../../home", "chain": "data/deep/up"} {
		if err := os.Symlink(target, filepath.Join(project, link)); err != nil {
			t.Fatal(err)
		}
	}
	f := find(t, project)
	for path, inside := range map[string]bool{
		".": true, "data": true, "inside": true, "data/../data": true, "..": false, "../project2": false, "../home": false,
		"outside": false, "absolute": false, "chain": false, "inside/up": false, "/": false,
	} {
		if !filepath.IsAbs(path) {
			path = filepath.Join(project, path)
		}
		root, err := f.OpenDir(path)
		if err == nil {
			root.Close()
		}
		if (err == nil) != inside || err != nil && !errors.Is(err, ErrOutside) {
			t.Errorf("%s: %v, want inside: %t", path, err, inside)
		}
	}
	if _, err := f.OpenFile(filepath.Join(project, "none")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
}
