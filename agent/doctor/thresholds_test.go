package doctor

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"berth/model"
	"berth/test/support/tier"
)

// TestBoundaries checks each threshold at the limit and one step beyond.
func TestBoundaries(t *testing.T) {
	const ok, warn, fail = model.CheckOK, model.CheckWarn, model.CheckFail
	meminfo := func(total, available uint64) string {
		return fmt.Sprintf("MemTotal: %d kB\nMemAvailable: %d kB", total/kib, available/kib)
	}
	files := func(limit int) string { return fmt.Sprintf("Max open files 1024 %d files", limit) }
	for _, c := range []struct {
		name  string
		fs    Filesystem        // of the data directory
		files map[string]string // below the root
		fsync time.Duration
		check func(*checker)
		want  model.CheckStatus
	}{
		{name: "less than the minimum disk space", fs: Filesystem{Size: 100 * gib, Free: minDiskFree - 1}, want: fail},
		{name: "minimum disk space", fs: Filesystem{Size: 100 * gib, Free: minDiskFree}, want: warn},
		{name: "less than the reserve", fs: Filesystem{Size: 20 * gib, Free: diskReserve - 1}, want: warn},
		{name: "the reserve", fs: Filesystem{Size: 20 * gib, Free: diskReserve}, want: ok},
		{name: "85% in use", fs: Filesystem{Size: 100 * gib, Free: 15 * gib}, want: warn},
		{name: "84% in use", fs: Filesystem{Size: 100 * gib, Free: 16 * gib}, want: ok},
		{name: "ample space", fs: Filesystem{Size: 4000 * gib, Free: ampleDiskFree}, want: ok},
		{name: "less than ample space", fs: Filesystem{Size: 4000 * gib, Free: ampleDiskFree - 1}, want: warn},
		{name: "no inode left", fs: Filesystem{Size: 100 * gib, Free: 50 * gib, Inodes: 100}, want: fail},
		{name: "one inode left", fs: Filesystem{Size: 100 * gib, Free: 50 * gib, Inodes: 100, FreeInodes: 1}, want: warn},
		{name: "95% of the inodes in use", fs: Filesystem{Size: 100 * gib, Free: 50 * gib, Inodes: 100, FreeInodes: 5}, want: warn},
		{name: "94% of the inodes in use", fs: Filesystem{Size: 100 * gib, Free: 50 * gib, Inodes: 100, FreeInodes: 6}, want: ok},

		{name: "little memory", files: map[string]string{"/proc/meminfo": meminfo(minMemory-kib, minMemory/2)},
			check: func(e *checker) { e.checkMemory(t.Context()) }, want: warn},
		{name: "enough memory", files: map[string]string{"/proc/meminfo": meminfo(minMemory, minMemory/2)},
			check: func(e *checker) { e.checkMemory(t.Context()) }, want: ok},
		{name: "less than 5% available", files: map[string]string{"/proc/meminfo": meminfo(20*gib, gib-kib)},
			check: func(e *checker) { e.checkMemory(t.Context()) }, want: warn},
		{name: "5% available", files: map[string]string{"/proc/meminfo": meminfo(20*gib, gib)}, check: func(e *checker) { e.checkMemory(t.Context()) }, want: ok},

		{name: "slowest disk", fsync: maxFsync, check: func(e *checker) { e.checkFsync(t.Context()) }, want: ok},
		{name: "too slow a disk", fsync: maxFsync + 10*time.Microsecond, check: func(e *checker) { e.checkFsync(t.Context()) }, want: warn},

		{name: "enough files", files: map[string]string{"/proc/self/limits": files(minOpenFiles)}, check: func(e *checker) { e.checkOpenFiles(t.Context()) }, want: ok},
		{name: "one file less", files: map[string]string{"/proc/self/limits": files(minOpenFiles - 1)},
			check: func(e *checker) { e.checkOpenFiles(t.Context()) }, want: warn},

		{name: "oldest kernel", files: map[string]string{"/proc/sys/kernel/osrelease": "5.4.0"}, check: func(e *checker) { e.checkKernel(t.Context()) }, want: warn},
		{name: "too old a kernel", files: map[string]string{"/proc/sys/kernel/osrelease": "5.3.999"}, check: func(e *checker) { e.checkKernel(t.Context()) }, want: fail},
		{name: "oldest tested kernel", files: map[string]string{"/proc/sys/kernel/osrelease": "5.10.0"}, check: func(e *checker) { e.checkKernel(t.Context()) }, want: ok},
		{name: "kernel before that", files: map[string]string{"/proc/sys/kernel/osrelease": "5.9.999"},
			check: func(e *checker) { e.checkKernel(t.Context()) }, want: warn},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := t.TempDir()
			for name, text := range c.files {
				must(t, os.MkdirAll(filepath.Dir(root+name), 0o755))
				must(t, os.WriteFile(root+name, []byte(text), 0o644))
			}
			e := &checker{Options: Options{DataDir: "/var/lib/berth"}, Host: Host{Root: root,
				Statfs: func(string) (Filesystem, error) { return c.fs, nil },
				Sync:   func(string) ([]time.Duration, error) { return []time.Duration{c.fsync}, nil },
			}}
			if c.check == nil {
				e.checkDiskSpace("disk", e.DataDir)
			} else {
				c.check(e)
			}
			if len(e.checks) != 1 || e.checks[0].Status != c.want {
				t.Errorf("%+v, want %s", e.checks, c.want)
			}
		})
	}
}

// TestOldestContainerd checks the oldest version that berth accepts, and the version before.
func TestOldestContainerd(t *testing.T) {
	tier.Gate(t)
	for version, want := range map[string]model.CheckStatus{"2.0.0": model.CheckOK, "1.7.99": model.CheckFail} {
		m := healthy()
		m.answers["containerd --version"] = "containerd " + version
		if got := checksByName(t, Check(t.Context(), m.host(t), m.options))["containerd-version"]; got.Status != want {
			t.Errorf("%s: %+v", version, got)
		}
	}
}

// TestKernelModule checks that a module in the kernel's configuration counts only on a host with modules.
func TestKernelModule(t *testing.T) {
	e, veth := &checker{Host: Host{Root: t.TempDir()}}, kernelFeature{module: "veth", config: "CONFIG_VETH"}
	for _, c := range []struct {
		modules    []string
		config     string
		has, known bool
	}{
		{[]string{"loop"}, "CONFIG_VETH=m", true, true}, {nil, "CONFIG_VETH=m", false, true},
		{[]string{"loop"}, "", false, true}, {nil, "", false, false},
	} {
		if has, known := e.hasFeature(veth, c.modules, c.config); has != c.has || known != c.known {
			t.Errorf("%+v: %v, %v", c, has, known)
		}
	}
}
