package volume_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/moby/sys/mountinfo"
	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/runtime/runtimetest"
	"berth/runtime/volume"
	"berth/test/support/hosts"
	"berth/test/support/need"
	"berth/test/support/tier"
)

// The tests have their own mount namespace, so that the containers of other packages' tests get no copies of the mounts.
func TestMain(m *testing.M) {
	tier.Gate(m)
	if !need.IsRoot() {
		goleak.VerifyTestMain(m) // Only the tests that don't call need.Root run.
		return
	}

	os.Exit(hosts.RunInNamespaces(0, func(string) int {
		goleak.VerifyTestMain(m) // ends the process
		return 0
	}))
}

// fixture has the Volumes under test, and methods that check the host without Volumes.
type fixture struct {
	*volume.Volumes
	t   testing.TB
	dir string
}

// newFixture returns a fixture without volumes. After the test, all volumes are unmounted, also
// if the test has failed.
func newFixture(t *testing.T) *fixture {
	f := newBenchFixture(t)
	t.Cleanup(func() {
		for _, m := range f.mounts() {
			if err := unix.Unmount(m.Mountpoint, 0); err != nil {
				t.Errorf("unmount %s: %v", m.Mountpoint, err)
			}
		}
		runtimetest.Eventually(t, "loop devices are free", func() bool { return len(f.backingFiles()) == 0 })
	})
	return f
}

func newBenchFixture(t testing.TB) *fixture {
	need.Root(t)
	need.Programs(t, "/usr/sbin/mkfs.ext4")
	f := &fixture{t: t, dir: t.TempDir()}
	f.Volumes = f.reopen(volume.Config{})
	return f
}

func (f *fixture) reopen(cfg volume.Config) *volume.Volumes {
	f.t.Helper()
	cfg.Dir = f.dir
	volumes, err := volume.New(cfg)
	if err != nil {
		f.t.Fatalf("New: %v", err)
	}
	f.t.Cleanup(func() { volumes.Close() })
	return volumes
}

// mounts returns the mounts below the directory of the fixture, the newest first.
func (f *fixture) mounts() []*mountinfo.Info {
	f.t.Helper()
	mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter(f.dir))
	if err != nil {
		f.t.Fatal(err)
	}
	slices.Reverse(mounts)
	return mounts
}

// backingFiles returns the files below the directory of the fixture that are attached to loop
// devices.
func (f *fixture) backingFiles() []string {
	f.t.Helper()
	files, err := filepath.Glob("/sys/block/loop*/loop/backing_file")
	if err != nil {
		f.t.Fatal(err)
	}
	var attached []string
	for _, file := range files {
		raw, err := os.ReadFile(file)
		if err == nil && strings.HasPrefix(string(raw), f.dir) {
			attached = append(attached, strings.TrimSpace(string(raw)))
		}
	}
	return attached
}

// leftovers returns all files, mounts and loop devices of volumes on the host.
func (f *fixture) leftovers() []string {
	f.t.Helper()
	left, err := filepath.Glob(filepath.Join(f.dir, "*", "*"))
	if err != nil {
		f.t.Fatal(err)
	}
	hidden, err := filepath.Glob(filepath.Join(f.dir, "*", ".*"))
	if err != nil {
		f.t.Fatal(err)
	}
	for _, m := range f.mounts() {
		left = append(left, "mount "+m.Mountpoint)
	}
	return slices.Concat(left, hidden, f.backingFiles())
}

func (f *fixture) image(id string) string { return filepath.Join(f.dir, "images", id+".img") }

func (f *fixture) mustMount(id string, mib int64) string {
	f.t.Helper()
	path, err := f.Mount(f.t.Context(), runtime.VolumeSpec{ID: id, SizeMiB: mib})
	if err != nil {
		f.t.Fatalf("Mount: %v", err)
	}
	return path
}

func (f *fixture) mustUnmount(id string) {
	f.t.Helper()
	if err := runtimetest.WhileInUse(func() error { return f.Unmount(f.t.Context(), id) }); err != nil {
		f.t.Fatalf("Unmount: %v", err)
	}
}

func (f *fixture) mustRemove(id string) {
	f.t.Helper()
	if err := runtimetest.WhileInUse(func() error { return f.Remove(f.t.Context(), id) }); err != nil {
		f.t.Fatalf("Remove: %v", err)
	}
}

func (f *fixture) mustList() []runtime.Volume {
	f.t.Helper()
	list, err := f.List(f.t.Context())
	if err != nil {
		f.t.Fatalf("List: %v", err)
	}
	return list
}

// tryMount mounts a volume of 16 MiB and returns the error.
func (f *fixture) tryMount(id string) error {
	f.t.Helper()
	_, err := f.Mount(f.t.Context(), runtime.VolumeSpec{ID: id, SizeMiB: 16})
	return err
}

func TestSuite(t *testing.T) {
	tier.MainPath(t)
	f := newFixture(t)
	runtimetest.VolumesSuite(t, runtimetest.VolumesHost{
		Volumes: f.Volumes,
		Reopen:  func(*testing.T) runtime.Volumes { return f.reopen(volume.Config{}) },
		Reboot: func(t *testing.T) {
			for _, m := range f.mounts() {
				if err := unix.Unmount(m.Mountpoint, 0); err != nil {
					t.Fatal(err)
				}
			}
		},
		Hold: func(t *testing.T, volume runtime.Volume) func() {
			file, err := os.Create(filepath.Join(volume.Path, "held"))
			if err != nil {
				t.Fatal(err)
			}
			return func() { file.Close() }
		},
		Leftovers: func(t *testing.T) []string {
			runtimetest.Eventually(t, "free loop devices are released", func() bool {
				return len(f.backingFiles()) == len(f.mounts())
			})
			return f.leftovers()
		},
	})
}
