package workload

import (
	"os"
	"path/filepath"
	"testing"

	"berth/cmd/berth/local"
)

func TestCopyPaths(t *testing.T) {
	for text, want := range map[string]copyPath{
		"nb:/a": {"nb", "/a"}, "nb:": {"nb", ""}, "nb:a:b": {"nb", "a:b"},
		"./nb:/a": {path: "./nb:/a"}, "/x:/a": {path: "/x:/a"}, "a": {path: "a"}, "-": {path: "-"}, ":/a": {path: ":/a"}, "C:/a": {"C", "/a"},
	} {
		if got := parseCopyPath(local.ProcessEnv(), text); got != want {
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
		dir, name, err := localDestination(local.ProcessEnv(), to, "results")
		if got := [2]string{dir, name}; got != want || (err == nil) != (name != "") {
			t.Errorf("%s: %q, %v; want %q", to, got, err, want)
		}
	}
	if dir, name, err := localDestination(local.ProcessEnv(), "dir", "/"); dir != "dir" || name != "" || err != nil {
		t.Errorf("the whole file system: %q, %q, %v", dir, name, err)
	}
}
