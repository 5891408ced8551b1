package archive

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestResultsKeepTheUsersFiles(t *testing.T) {
	top := t.TempDir()
	download := func(archive io.Reader) (backups string, err error) {
		_, err = Unpack(archive, top, Options{Name: ".", IsResult: true, OnBackup: func(_, backup string) { backups += backup }})
		return backups, err
	}
	for _, step := range []struct{ what, edit, result, backup string }{
		{"the user's file has the same content", "mine", "mine", ""},
		{"it's still the user's", "", "epoch 1", "log.~1~"},
		{"a result has grown", "", "epoch 1, 2", ""},
		{"the user edited the result", "notes", "again", "log.~2~"},
	} {
		if step.edit != "" {
			if err := os.WriteFile(filepath.Join(top, "log"), []byte(step.edit), 0o600); err != nil {
				t.Fatal(err)
			}
			cut := io.LimitReader(tarOf(t, dir("results"), file("results/log", "never arrives")), 2*tarBlock+1)
			if backups, err := download(cut); err == nil || backups != "" {
				t.Errorf("%s: an interrupted download made backups %q and returned %v", step.what, backups, err)
			}
		}
		if backups, err := download(tarOf(t, dir("results"), file("results/log", step.result))); err != nil || backups != step.backup {
			t.Errorf("%s: backups %q, want %q; error %v", step.what, backups, step.backup, err)
		}
	}
	contents := map[string]string{}
	for name, text := range listing(t, top) {
		_, contents[name], _ = strings.Cut(text, " ")
	}
	delete(contents, ResultListName)
	if diff := cmp.Diff(map[string]string{"log": "again", "log.~1~": "mine", "log.~2~": "notes"}, contents); diff != "" {
		t.Error(diff)
	}
}

func TestResultsCannotReplaceABackup(t *testing.T) {
	top := t.TempDir()
	if err := os.WriteFile(filepath.Join(top, "notes"), []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}

	results := tarOf(t, dir("results"), file("results/notes", "theirs"), file("results/notes.~1~", "theirs"))
	if _, err := Unpack(results, top, Options{Name: ".", IsResult: true, OnBackup: func(_, _ string) {}}); err != nil {
		t.Fatal(err)
	}

	if text, err := os.ReadFile(filepath.Join(top, "notes.~1~.~1~")); string(text) != "mine" {
		t.Errorf("the user's file is lost: %q, %v", text, err)
	}
}

func TestBackupWithoutHardLinks(t *testing.T) {
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	if err := root.WriteFile("a", []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := copyToNewFile(root, "a", "b"); err != nil || !hasSameContent(root, "a", "b") {
		t.Errorf("no copy: %v", err)
	}
	if err := copyToNewFile(root, "a", "b"); !os.IsExist(err) {
		t.Errorf("copy over an earlier backup: %v", err)
	}
}
