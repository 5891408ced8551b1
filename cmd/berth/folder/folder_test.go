package folder

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"berth/cmd/berth/local"
	"berth/test/support/tier"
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
	f, err := Find(local.ProcessEnv(), dir)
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

// TestApprovals checks that approvals belong to one image and one folder, and stay.
func TestApprovals(t *testing.T) {
	tier.Invariant(t)
	top := makeFolders(t, "a", "b")
	t.Setenv("XDG_STATE_HOME", filepath.Join(top, "state"))
	a, b := find(t, filepath.Join(top, "a")), find(t, filepath.Join(top, "b"))
	for _, things := range [][]string{{"files"}, {"secret", "files"}} {
		if err := a.Approve("image", things); err != nil {
			t.Fatal(err)
		}
	}
	if got := find(t, filepath.Join(top, "a")).Approved("image"); !slices.Equal(got, []string{"files", "secret"}) {
		t.Errorf("the image may have %q", got)
	}
	if got := slices.Concat(a.Approved("other"), b.Approved("image")); len(got) > 0 {
		t.Errorf("another image, or the image of another folder, may have %q", got)
	}

	// Another repository is cloned to the same path.
	if err := os.Rename(filepath.Join(top, "a"), filepath.Join(top, "old")); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(top, "a"), 0o700); err != nil {
		t.Fatal(err)
	}
	if got := a.Approved("image"); len(got) > 0 {
		t.Errorf("in another directory at the same path, the image may have %q", got)
	}
	if err := a.Approve("image", []string{"files"}); err != nil || len(a.Approved("image")) == 0 {
		t.Fatalf("%v, and the image may have %q", err, a.Approved("image"))
	}
	if err := os.WriteFile(a.approvalsFile(), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := a.Approved("image"); len(got) > 0 {
		t.Errorf("with a damaged file, the image may have %q", got)
	}
}

func TestNoApprovalsWithoutBirth(t *testing.T) {
	f := &Folder{ID: "id", Path: filepath.Join(t.TempDir(), "missing"), state: t.TempDir()}
	if err := f.Approve("image", []string{"files"}); err != nil || len(f.Approved("image")) > 0 {
		t.Errorf("%v, and the image may have %q", err, f.Approved("image"))
	}
}
