package runtimetest

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"berth/runtime"
)

// VolumesHost bundles an implementation of runtime.Volumes with the hooks that the suite needs to
// test it. The implementation must start out with no volumes. The suite needs root.
type VolumesHost struct {
	Volumes runtime.Volumes
	// Reopen returns another Volumes for the same volumes, as after a restart of the daemon.
	Reopen func(t *testing.T) runtime.Volumes
	// Reboot unmounts every volume behind the implementation's back.
	Reboot func(t *testing.T)
	// Hold keeps a mounted volume in use until release is called. release may be called twice.
	Hold func(t *testing.T, volume runtime.Volume) (release func())
	// Leftovers lists the resources of volumes on the host, such as images, mounts and loop
	// devices. It's also called during cleanup, after t's context has been canceled.
	Leftovers func(t *testing.T) []string
}

// VolumesSuite runs the conformance tests for runtime.Volumes. Each test removes the resources
// that it created.
func VolumesSuite(t *testing.T, host VolumesHost) {
	s := &volumesSuite{VolumesHost: host}
	for _, test := range []struct {
		name string
		run  func(*volumesSuite, *testing.T)
	}{
		{"mount", (*volumesSuite).mount},
		{"mount twice", (*volumesSuite).mountTwice},
		{"files stay", (*volumesSuite).filesStay},
		{"grow", (*volumesSuite).grow},
		{"read-only", (*volumesSuite).readOnly},
		{"bad specs", (*volumesSuite).badSpecs},
		{"unmount and remove what isn't there", (*volumesSuite).absent},
		{"in use", (*volumesSuite).inUse},
		{"released after the unmount", (*volumesSuite).released},
		{"remove", (*volumesSuite).remove},
		{"list", (*volumesSuite).list},
		{"reopen while mounted", (*volumesSuite).reopen},
		{"reboot", (*volumesSuite).reboot},
		{"one from many sides", (*volumesSuite).concurrentCalls},
		{"many at once", (*volumesSuite).concurrentVolumes},
		{"transfer", (*volumesSuite).transfer},
		{"incomplete volumes", (*volumesSuite).incomplete},
		{"send and use", (*volumesSuite).sendAndUse},
	} {
		t.Run(test.name, func(t *testing.T) {
			leavesNothing(t, host.Leftovers)
			test.run(s, t)
		})
	}
}

type volumesSuite struct {
	VolumesHost
}

func spec(id string) runtime.VolumeSpec {
	return runtime.VolumeSpec{ID: id, SizeMiB: 16}
}

func (s *volumesSuite) mount(t *testing.T) {
	path := s.mustMount(t, spec("vol-1"))
	if !filepath.IsAbs(path) {
		t.Errorf("the path %s isn't absolute", path)
	}

	var stat unix.Stat_t
	if err := unix.Stat(path, &stat); err != nil {
		t.Fatal(err)
	}
	if int(stat.Uid) != os.Geteuid() || int(stat.Gid) != os.Getegid() { // for real volumes, that's root
		t.Errorf("the root directory is of %d:%d, want %d:%d", stat.Uid, stat.Gid, os.Geteuid(), os.Getegid())
	}
	s.want(t, runtime.Volume{ID: "vol-1", SizeMiB: 16, Mounted: true, Path: path})
}

func (s *volumesSuite) mountTwice(t *testing.T) {
	path := s.mustMount(t, spec("vol-1"))
	write(t, filepath.Join(path, "file"), "kept")
	if again := s.mustMount(t, spec("vol-1")); again != path {
		t.Errorf("mounted again at %s, was %s", again, path)
	}
	wantFile(t, filepath.Join(path, "file"), "kept")
}

func (s *volumesSuite) filesStay(t *testing.T) {
	path := s.mustMount(t, spec("vol-1"))
	write(t, filepath.Join(path, "file"), "kept")

	s.mustUnmount(t, "vol-1")
	if _, err := os.Stat(filepath.Join(path, "file")); err == nil {
		t.Error("a file of an unmounted volume is still there")
	}
	s.want(t, runtime.Volume{ID: "vol-1", SizeMiB: 16, Path: path})

	s.mustMount(t, spec("vol-1"))
	wantFile(t, filepath.Join(path, "file"), "kept")
}

// grow checks that Mount enlarges a volume when asked to, but never shrinks it, whether or not it's already mounted.
func (s *volumesSuite) grow(t *testing.T) {
	size := func(mib int64) runtime.VolumeSpec {
		sized := spec("vol-1")
		sized.SizeMiB = mib
		return sized
	}

	path := s.mustMount(t, size(16))
	write(t, filepath.Join(path, "file"), "kept")

	for _, step := range []struct {
		ask, want int64
		unmount   bool
	}{
		{ask: 32, want: 32},
		{ask: 16, want: 32},
		{ask: 64, want: 64, unmount: true},
		{ask: 8, want: 64, unmount: true},
	} {
		if step.unmount {
			s.mustUnmount(t, "vol-1")
		}
		s.mustMount(t, size(step.ask))
		s.want(t, runtime.Volume{ID: "vol-1", SizeMiB: step.want, Mounted: true, Path: path})
		wantFile(t, filepath.Join(path, "file"), "kept")
	}
}

func (s *volumesSuite) badSpecs(t *testing.T) {
	for _, id := range []string{"", ".", "..", "a/b", "../x", "a b", "a.img", "ä", strings.Repeat("x", 65), "a\n"} {
		_, err := s.Volumes.Mount(t.Context(), spec(id))
		wantError(t, "Mount of "+id, err, runtime.ErrInvalid)
		wantError(t, "Unmount of "+id, s.Volumes.Unmount(t.Context(), id), runtime.ErrInvalid)
		wantError(t, "Remove of "+id, s.Volumes.Remove(t.Context(), id), runtime.ErrInvalid)
	}

	for _, size := range []int64{-1, 0, 7} {
		small := spec("vol-1")
		small.SizeMiB = size
		_, err := s.Volumes.Mount(t.Context(), small)
		wantError(t, "Mount of a volume that is too small", err, runtime.ErrInvalid)
	}
	s.want(t)
}

// readOnly checks that a read-only volume can be read, grown, written again, unmounted and removed.
func (s *volumesSuite) readOnly(t *testing.T) {
	remount := func() {
		t.Helper()
		if err := s.Volumes.RemountReadOnly(t.Context(), "vol-1"); err != nil {
			t.Fatal(err)
		}
	}

	path := s.mustMount(t, spec("vol-1"))
	file := filepath.Join(path, "file")
	write(t, file, "kept")
	remount()
	remount()
	s.want(t, runtime.Volume{ID: "vol-1", SizeMiB: 16, Mounted: true, ReadOnly: true, Path: path})
	wantFile(t, file, "kept")

	s.mustMount(t, runtime.VolumeSpec{ID: "vol-1", SizeMiB: 32})
	s.want(t, runtime.Volume{ID: "vol-1", SizeMiB: 32, Mounted: true, Path: path})
	write(t, file, "changed")

	remount()
	s.mustUnmount(t, "vol-1")
	remount()
	s.want(t, runtime.Volume{ID: "vol-1", SizeMiB: 32, Path: path})

	s.mustMount(t, spec("vol-1"))
	wantFile(t, file, "changed")
	remount()
	s.mustRemove(t, "vol-1")
	s.want(t)
}

// absent checks that Unmount and Remove succeed if there's nothing to do.
func (s *volumesSuite) absent(t *testing.T) {
	s.mustUnmount(t, "vol-1")
	s.mustRemove(t, "vol-1")

	s.mustMount(t, spec("vol-1"))
	s.mustUnmount(t, "vol-1")
	s.mustUnmount(t, "vol-1")

	s.mustRemove(t, "vol-1")
	s.mustRemove(t, "vol-1")
	s.want(t)
}

// inUse checks that a volume that's in use can be unmounted and mounted again, but not removed.
func (s *volumesSuite) inUse(t *testing.T) {
	path := s.mustMount(t, spec("vol-1"))
	write(t, filepath.Join(path, "file"), "kept")
	volume := runtime.Volume{ID: "vol-1", SizeMiB: 16, Mounted: true, Path: path}
	release := s.Hold(t, volume)
	defer release()

	s.mustUnmount(t, "vol-1")
	s.mustMount(t, spec("vol-1")) // while the volume is in use
	wantFile(t, filepath.Join(path, "file"), "kept")

	wantError(t, "Remove", s.Volumes.Remove(t.Context(), "vol-1"), runtime.ErrInUse)
	s.mustMount(t, spec("vol-1"))
	s.want(t, volume)
	wantFile(t, filepath.Join(path, "file"), "kept")

	release()
	s.mustRemove(t, "vol-1")
}

func (s *volumesSuite) released(t *testing.T) {
	freeReleased := func() []string {
		freed, err := s.Volumes.FreeReleased(t.Context())
		if err != nil {
			t.Fatalf("FreeReleased: %v", err)
		}
		return freed
	}

	path := s.mustMount(t, spec("vol-1"))
	release := s.Hold(t, runtime.Volume{ID: "vol-1", SizeMiB: 16, Mounted: true, Path: path})
	defer release()
	s.mustUnmount(t, "vol-1")
	if freed := freeReleased(); len(freed) > 0 {
		t.Errorf("freed %v while it's held", freed)
	}

	s.mustMount(t, spec("vol-1"))
	if freed := freeReleased(); len(freed) > 0 {
		t.Errorf("freed %v while it's mounted", freed)
	}
	s.mustUnmount(t, "vol-1")

	release()
	Eventually(t, "the volume is freed", func() bool { return len(freeReleased()) == 1 })
	if freed := freeReleased(); len(freed) > 0 {
		t.Errorf("freed %v twice", freed)
	}
}

func (s *volumesSuite) remove(t *testing.T) {
	path := s.mustMount(t, spec("vol-1"))
	write(t, filepath.Join(path, "file"), "gone")

	s.mustRemove(t, "vol-1")
	s.want(t)
	if _, err := os.Stat(path); err == nil {
		t.Error("the directory of a removed volume is still there")
	}

	s.mustMount(t, spec("vol-1"))
	if _, err := os.Stat(filepath.Join(path, "file")); err == nil {
		t.Error("a new volume has a file of the removed one with its id")
	}

	s.mustUnmount(t, "vol-1")
	s.mustRemove(t, "vol-1")
	s.want(t)
}

func (s *volumesSuite) list(t *testing.T) {
	b := s.mustMount(t, spec("vol-b"))
	a := s.mustMount(t, spec("vol-a"))
	write(t, filepath.Join(b, "file"), strings.Repeat("x", 3<<20))
	s.mustUnmount(t, "vol-a")
	s.want(t,
		runtime.Volume{ID: "vol-a", SizeMiB: 16, Path: a},
		runtime.Volume{ID: "vol-b", SizeMiB: 16, Mounted: true, Path: b},
	)

	list, err := s.Volumes.List(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if disk := list[1].DiskMiB; disk < 3 || disk > 17 {
		t.Errorf("a volume of 16 MiB with a file of 3 MiB takes %d MiB of the disk", disk)
	}
	if got, err := s.Volumes.ListMounted(t.Context()); err != nil || len(got) != 1 || got[0].Path != b {
		t.Errorf("ListMounted = %v, %v, want vol-b", got, err)
	}

	if got, err := s.Volumes.Inspect(t.Context(), "vol-a"); err != nil || got != list[0] {
		t.Errorf("Inspect = %v, %v, want %v", got, err, list[0])
	}

	for _, id := range []string{"vol-c", "", "../images/vol-a"} {
		if _, err := s.Volumes.Inspect(t.Context(), id); !errors.Is(err, runtime.ErrNotFound) {
			t.Errorf("Inspect(%q) = %v, want ErrNotFound", id, err)
		}
	}
}

func (s *volumesSuite) reopen(t *testing.T) {
	path := s.mustMount(t, spec("vol-1"))
	write(t, filepath.Join(path, "file"), "kept")

	again := &volumesSuite{VolumesHost: s.VolumesHost}
	again.Volumes = s.Reopen(t)
	again.want(t, runtime.Volume{ID: "vol-1", SizeMiB: 16, Mounted: true, Path: path})
	again.mustMount(t, spec("vol-1"))
	wantFile(t, filepath.Join(path, "file"), "kept")

	again.mustRemove(t, "vol-1")
}

func (s *volumesSuite) reboot(t *testing.T) {
	path := s.mustMount(t, spec("vol-1"))
	write(t, filepath.Join(path, "file"), "kept")

	s.Reboot(t)
	s.want(t, runtime.Volume{ID: "vol-1", SizeMiB: 16, Path: path})

	s.mustMount(t, spec("vol-1"))
	wantFile(t, filepath.Join(path, "file"), "kept")
}

func (s *volumesSuite) concurrentCalls(t *testing.T) {
	s.mustMount(t, spec("vol-1"))
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			if _, err := s.Volumes.Mount(t.Context(), spec("vol-1")); err != nil {
				t.Errorf("Mount: %v", err)
			}
		})

		all.Go(func() {
			if err := WhileInUse(func() error { return s.Volumes.Unmount(t.Context(), "vol-1") }); err != nil {
				t.Errorf("Unmount: %v", err)
			}
		})

		all.Go(func() {
			if _, err := s.Volumes.List(t.Context()); err != nil {
				t.Errorf("List: %v", err)
			}
		})
	}
	all.Wait()
}

func (s *volumesSuite) concurrentVolumes(t *testing.T) {
	var all sync.WaitGroup
	for _, id := range []string{"vol-1", "vol-2", "vol-3", "vol-4"} {
		all.Go(func() {
			for range 2 {
				path, err := s.Volumes.Mount(t.Context(), spec(id))
				if err != nil {
					t.Errorf("Mount of %s: %v", id, err)
					return
				}

				if err := os.WriteFile(filepath.Join(path, id), nil, 0o600); err != nil {
					t.Error(err)
				}
				if err := WhileInUse(func() error { return s.Volumes.Remove(t.Context(), id) }); err != nil {
					t.Errorf("Remove of %s: %v", id, err)
				}
			}
		})
	}

	all.Wait()
	s.want(t)
}

func (s *volumesSuite) mustMount(t *testing.T, spec runtime.VolumeSpec) string {
	t.Helper()
	path, err := s.Volumes.Mount(t.Context(), spec)
	if err != nil {
		t.Fatalf("Mount: %v", err)
	}
	t.Cleanup(func() { s.mustRemove(t, spec.ID) })
	return path
}

func (s *volumesSuite) mustUnmount(t *testing.T, id string) {
	t.Helper()
	if err := WhileInUse(func() error { return s.Volumes.Unmount(t.Context(), id) }); err != nil {
		t.Fatalf("Unmount: %v", err)
	}
}

// mustRemove removes a volume. It also works during cleanup, after t's context has been canceled.
func (s *volumesSuite) mustRemove(t *testing.T, id string) {
	t.Helper()
	ctx := context.WithoutCancel(t.Context())
	if err := WhileInUse(func() error { return s.Volumes.Remove(ctx, id) }); err != nil {
		t.Errorf("Remove: %v", err)
	}
}

// WhileInUse retries call for as long as it returns ErrInUse, up to a timeout. That's needed because
// a new mount namespace, such as that of a container in a parallel test, briefly holds a copy of
// every mount on the host.
func WhileInUse(call func() error) error {
	deadline := time.Now().Add(waitTimeout)
	for {
		err := call()
		if !errors.Is(err, runtime.ErrInUse) || time.Now().After(deadline) {
			return err
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// want checks that List returns exactly the given volumes, ignoring their disk usage.
func (s *volumesSuite) want(t *testing.T, want ...runtime.Volume) {
	t.Helper()
	got, err := s.Volumes.List(t.Context())
	if err != nil {
		t.Fatalf("List: %v", err)
	}
	for i := range got {
		got[i].DiskMiB = 0
	}
	if !slices.Equal(got, want) {
		t.Errorf("List gives %+v, want %+v", got, want)
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	file, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()

	if _, err := file.WriteString(text); err != nil {
		t.Fatal(err)
	}
	if err := file.Sync(); err != nil { // without Sync the file uses no disk space yet
		t.Fatal(err)
	}
}

func wantFile(t *testing.T, path, text string) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != text {
		t.Errorf("%s holds %.20q (%v), want %q", path, got, err, text)
	}
}
