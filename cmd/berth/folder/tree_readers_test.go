package folder

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"berth/cmd/berth/local"
	"berth/runtime/archive"
)

func TestReadersFollowLinksOnlyWithinTheUpload(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	outside := filepath.Join(t.TempDir(), "private.txt")
	err = errors.Join(err,
		os.WriteFile(filepath.Join(dir, "cpu.txt"), []byte("torch"), 0o600),
		os.WriteFile(outside, []byte("private"), 0o600),
		os.Symlink("cpu.txt", filepath.Join(dir, "requirements.txt")),
		os.Symlink(outside, filepath.Join(dir, "outside.txt")))
	if err != nil {
		t.Fatal(err)
	}

	selection := Select(local.ProcessEnv(), archive.Source{Path: dir, Name: "project"}, nil)
	readers := selection.Readers()
	if read := readers["requirements.txt"]; read == nil || string(read()) != "torch" {
		t.Error("the link isn't followed")
	}
	if readers["outside.txt"] != nil {
		t.Error("a file outside the upload can be read")
	}
}
