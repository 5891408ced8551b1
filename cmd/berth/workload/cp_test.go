package workload

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/prompt"
)

func TestCopyPaths(t *testing.T) {
	for text, want := range map[string]copyPath{
		"nb:/a": {"nb", "/a"}, "nb:": {"nb", ""}, "nb:a:b": {"nb", "a:b"},
		"./nb:/a": {path: "./nb:/a"}, "/x:/a": {path: "/x:/a"}, "a": {path: "a"}, "-": {path: "-"}, ":/a": {path: ":/a"}, "C:/a": {"C", "/a"},
	} {
		if got := parseCopyPath(text); got != want {
			t.Errorf("%s: %+v, want %+v", text, got, want)
		}
	}
}

func TestLocalDestination(t *testing.T) {
	top := t.TempDir()
	for _, err := range []error{
		os.Mkdir(filepath.Join(top, "dir"), 0o755),
		os.WriteFile(filepath.Join(top, "dir/file"), nil, 0o644),
		os.Symlink("dir", filepath.Join(top, "to-dir")),
		os.Symlink("dir/file", filepath.Join(top, "to-file")),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(top)
	for to, want := range map[string][2]string{ // directory and name; none: refused
		"dir": {"dir", "results"}, "to-dir/": {"to-dir/", "results"}, "new": {".", "new"}, "dir/new": {"dir/", "new"},
		"dir/file": {"dir/", "file"}, "to-file": {"dir/", "file"},
		"new/": {}, "none/new": {}, "/dev/null": {},
	} {
		dir, name, err := localDestination(to, "results")
		if got := [2]string{dir, name}; got != want || (err == nil) != (name != "") {
			t.Errorf("%s: %q, %v; want %q", to, got, err, want)
		}
	}
	if dir, name, err := localDestination("dir", "/"); dir != "dir" || name != "" || err != nil {
		t.Errorf("the whole file system: %q, %q, %v", dir, name, err)
	}
}

// TestTransferNotes checks that the notes are limited, and that only a missing file makes a copy fail.
func TestTransferNotes(t *testing.T) {
	for _, c := range []struct {
		first        byte // type of the first skipped entry; the others are links
		count, lines int
	}{{tar.TypeSymlink, maxCopyNotes, maxCopyNotes}, {tar.TypeReg, maxCopyNotes + 1, maxCopyNotes + 1}, {tar.TypeReg, 100, maxCopyNotes + 1}} {
		var notes strings.Builder
		copying := newTransfer(&cli.App{Printer: &output.Printer{Stdout: io.Discard}, Console: prompt.Console{Stderr: &notes}})
		copying.skip(&tar.Header{Typeflag: c.first}, "reason")
		for range c.count - 1 {
			copying.skip(&tar.Header{Typeflag: tar.TypeSymlink}, "reason")
		}
		err := copying.finish(nil, "here")
		if (err != nil) != (c.first == tar.TypeReg) || strings.Count(notes.String(), "\n") != c.lines {
			t.Errorf("%+v: %v\n%s", c, err, &notes)
		}
	}
}

func TestPipeReturnsTheCause(t *testing.T) {
	cause := errors.New("cause")
	fill := func(w io.Writer) error { _, err := w.Write([]byte("x")); return err }
	if err := pipe(fill, func(io.Reader) error { return cause }); err != cause {
		t.Errorf("the reader fails: %v", err)
	}
	drain := func(r io.Reader) error { _, err := io.ReadAll(r); return fmt.Errorf("effect of %v", err) }
	if err := pipe(func(io.Writer) error { return cause }, drain); err != cause {
		t.Errorf("the writer fails: %v", err)
	}
}
