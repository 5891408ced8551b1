package guard

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"berth/test/support/tier"
)

// Directories that can't be a run's cgroup are neither accepted nor killed.
func TestNoRunsCgroup(t *testing.T) {
	tier.Gate(t)
	h := hostProcesses{}
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		t.Fatal(err)
	}
	refused := map[string]string{"a directory": t.TempDir(), "the file system": "/sys/fs/cgroup", "a file": "/etc/passwd"}
	for name, root := range hierarchies(t) {
		refused["the root of "+name] = root
	}
	mounts, err := mountinfo.GetMounts(onlyCgroups)
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range cgroupDirs(string(own), "", mounts) {
		refused["the guard's own "+dir] = dir
	}
	for name, dir := range refused {
		if err := h.checkCgroup(dir); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: check of %s: %v", name, dir, err)
		}
		if left, err := h.killCgroups([]string{dir}); !errors.Is(err, ErrInvalid) || left != processesRemain {
			t.Errorf("%s: kill of %s: %v, %v", name, dir, left, err)
		}
	}
	const gone = "/sys/fs/cgroup/gone/by/now"
	if left, err := h.killCgroups([]string{gone}); h.checkCgroup(gone) != nil || left != cgroupsGone || err != nil {
		t.Errorf("one that is gone: %v, %v", left, err)
	}
}

// A frozen run with a nested cgroup is killed.
func TestFrozenRun(t *testing.T) {
	tier.Gate(t)
	here := hierarchies(t)
	for _, c := range []struct{ hierarchy, file, text string }{
		{"freezer", freezerState, "FROZEN"}, {"v2", "cgroup.freeze", "1"},
	} {
		if here[c.hierarchy] == "" {
			continue // this host has another cgroup version
		}
		t.Run(c.hierarchy, func(t *testing.T) {
			w := start(t, strings.ReplaceAll(nested, "$DIRS", dirsFor(t, []string{c.hierarchy})), c.hierarchy)
			for _, dir := range []string{w.dirs[0] + "/in/ner", w.dirs[0]} {
				if err := writeCgroupFile(dir, c.file, c.text); err != nil {
					t.Fatal(err)
				}
			}
			go func() { _ = w.cmd.Wait() }()
			h := hostProcesses{}
			eventually(t, "it is empty", func() bool {
				left, err := h.killCgroups(w.dirs)
				if err != nil {
					t.Fatal(err)
				}
				return left != processesRemain
			})
		})
	}
}

// The process is started like by a runtime.
func TestCgroupsOf(t *testing.T) {
	tier.Gate(t)
	w := start(t, idle, "freezer", "pids", "v2")
	go func() { _ = w.cmd.Wait() }()
	dirs, err := CgroupsOf(w.cmd.Process.Pid)
	if err != nil || len(dirs) != len(w.dirs) {
		t.Errorf("%v, %v; want %v", dirs, err, w.dirs)
	}
	for _, dir := range dirs {
		if !strings.Contains(dir, "/berth-guard-test-") {
			t.Errorf("%s is in no cgroup of the test", dir)
		}
	}
	// Children share the cgroup of their parent, so no child is the first process
	// of a run.
	if dirs, err := CgroupsOf(os.Getpid()); err == nil {
		t.Errorf("of a process in its parent's cgroups: %v", dirs)
	}
	if _, err := CgroupsOf(1 << 22); err == nil {
		t.Error("of no process")
	}
	if _, err := ProcessStart(1 << 22); err == nil {
		t.Error("start of no process")
	}
}

// Writing the notice neither follows symbolic links nor blocks on pipes.
func TestNotice(t *testing.T) {
	h := hostProcesses{}
	dir := t.TempDir()
	precious, link, pipe, file := filepath.Join(dir, "precious"), filepath.Join(dir, "link"), filepath.Join(dir, "pipe"), filepath.Join(dir, "file")
	for _, err := range []error{
		os.WriteFile(precious, []byte("x"), 0o600), os.Symlink(precious, link), unix.Mkfifo(pipe, 0o600), os.WriteFile(file, []byte("an older text"), 0o600),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, bad := range []string{link, pipe, filepath.Join(dir, "none", "file")} {
		if err := h.writeNotice(bad, "ends"); err == nil {
			t.Errorf("%s was written", bad)
		}
	}
	if text, _ := os.ReadFile(precious); string(text) != "x" {
		t.Errorf("the file behind the link: %q", text)
	}
	if err := h.writeNotice(file, "ends"); err != nil {
		t.Error(err)
	}
	if text, _ := os.ReadFile(file); string(text) != "ends" {
		t.Errorf("the notice: %q", text)
	}
}

func TestInvisibleProcess(t *testing.T) {
	if err := sendSignal(&os.Process{}, 0); err == nil || !strings.Contains(err.Error(), "isn't visible") {
		t.Errorf("process 0: %v", err)
	}
}
