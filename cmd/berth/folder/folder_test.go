package folder

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"berth/test/tier"
)

// makeFolders creates directories below a new one and returns its path without links.
func makeFolders(t *testing.T, names ...string) string {
	t.Helper()
	top, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if err := os.MkdirAll(filepath.Join(top, name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	return top
}

func find(t *testing.T, dir string) *Folder {
	t.Helper()
	f, err := Find(dir)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// TestIDs checks which folders have the same ID.
func TestIDs(t *testing.T) {
	top := makeFolders(t, "anna/a/train", "anna/b/train", "ben", "scratch")
	t.Setenv("XDG_STATE_HOME", "")
	t.Setenv("HOME", filepath.Join(top, "anna"))
	if err := os.Symlink("a/train", filepath.Join(top, "anna/link")); err != nil {
		t.Fatal(err)
	}
	a, scratch := find(t, filepath.Join(top, "anna/a/train")), find(t, filepath.Join(top, "scratch"))
	if link := find(t, filepath.Join(top, "anna/link")); *link != *a {
		t.Errorf("a link gives %+v, not %+v", link, a)
	}
	if other := find(t, filepath.Join(top, "anna/b/train")); other.ID == a.ID {
		t.Error("two folders with the same name have the same ID")
	}
	if !strings.HasSuffix(a.Name, ":~/a/train") || !strings.HasSuffix(scratch.Name, ":"+scratch.Path) {
		t.Errorf("the names are %q and %q", a.Name, scratch.Name)
	}

	// Another machine has the same home directory at another path.
	if err := os.Rename(filepath.Join(top, "anna"), filepath.Join(top, "nfs")); err != nil {
		t.Fatal(err)
	}
	t.Setenv("HOME", filepath.Join(top, "nfs"))
	if moved := find(t, filepath.Join(top, "nfs/a/train")); moved.ID != a.ID {
		t.Error("the folder has another ID on another machine with the same home directory")
	}
	t.Setenv("HOME", filepath.Join(top, "ben"))
	if ben := find(t, filepath.Join(top, "scratch")); ben.ID == scratch.ID {
		t.Error("two users of a folder have the same ID")
	}
}

// TestOpenInside checks that neither links nor dots lead out of a folder.
func TestOpenInside(t *testing.T) {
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
	for path, isInside := range map[string]bool{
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
		if (err == nil) != isInside || err != nil && !errors.Is(err, ErrOutside) {
			t.Errorf("%s: %v, want inside: %t", path, err, isInside)
		}
	}
	if _, err := f.OpenFile(filepath.Join(project, "none")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
}

// TestGrants checks that grants belong to one image and one folder, and stay.
func TestGrants(t *testing.T) {
	top := makeFolders(t, "a", "b")
	t.Setenv("XDG_STATE_HOME", filepath.Join(top, "state"))
	a, b := find(t, filepath.Join(top, "a")), find(t, filepath.Join(top, "b"))
	for _, things := range [][]string{{"files"}, {"secret", "files"}} {
		if err := a.Grant("image", things); err != nil {
			t.Fatal(err)
		}
	}
	if got := find(t, filepath.Join(top, "a")).Granted("image"); !slices.Equal(got, []string{"files", "secret"}) {
		t.Errorf("the image may have %q", got)
	}
	if got := slices.Concat(a.Granted("other"), b.Granted("image")); len(got) > 0 {
		t.Errorf("another image, or the image of another folder, may have %q", got)
	}

	// Another repository is cloned to the same path.
	if err := os.Rename(filepath.Join(top, "a"), filepath.Join(top, "old")); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(top, "a"), 0o700); err != nil {
		t.Fatal(err)
	}
	if got := a.Granted("image"); len(got) > 0 {
		t.Errorf("in another directory at the same path, the image may have %q", got)
	}
	if err := a.Grant("image", []string{"files"}); err != nil || len(a.Granted("image")) == 0 {
		t.Fatalf("%v, and the image may have %q", err, a.Granted("image"))
	}
	if err := os.WriteFile(a.grantsFile(), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := a.Granted("image"); len(got) > 0 {
		t.Errorf("with a damaged file, the image may have %q", got)
	}
}

// TestUserBeforeSudo checks that only root trusts the files of the user in SUDO_UID.
func TestUserBeforeSudo(t *testing.T) {
	tier.Gate(t)
	t.Setenv("SUDO_UID", "54321")
	if own := ownUIDs(); slices.Contains(own, 54321) != (os.Geteuid() == 0) {
		t.Errorf("uid %d trusts %v", os.Geteuid(), own)
	}
}

func TestNoGrantsWithoutBirth(t *testing.T) {
	f := &Folder{ID: "id", Path: filepath.Join(t.TempDir(), "missing"), state: t.TempDir()}
	if err := f.Grant("image", []string{"files"}); err != nil || len(f.Granted("image")) > 0 {
		t.Errorf("%v, and the image may have %q", err, f.Granted("image"))
	}
}
