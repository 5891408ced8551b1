package volume_test

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/runtime/runtimetest"
	"berth/runtime/volume"
)

func TestNoSpace(t *testing.T) {
	spec := runtime.VolumeSpec{ID: "vol", SizeMiB: 16}
	t.Run("larger than the disk", func(t *testing.T) {
		f := newFixture(t)
		for _, size := range []int64{1 << 32, math.MaxInt64} {
			huge := spec
			huge.SizeMiB = size
			if _, err := f.Mount(t.Context(), huge); !errors.Is(err, runtime.ErrNoSpace) {
				t.Errorf("Mount of %d MiB: %v, want ErrNoSpace", size, err)
			}
		}
		if left := f.leftovers(); len(left) > 0 {
			t.Errorf("a refused Mount leaves %v", left)
		}
		f.mustMount("vol", 16)
		spec.SizeMiB = 1 << 40
		if _, err := f.Mount(t.Context(), spec); !errors.Is(err, runtime.ErrNoSpace) {
			t.Errorf("growth to %d MiB: %v, want ErrNoSpace", spec.SizeMiB, err)
		}
		if list := f.mustList(); list[0].SizeMiB != 16 || !list[0].Mounted {
			t.Errorf("a refused growth changes the volume: %+v", list[0])
		}
		spec.SizeMiB = 16
	})
	t.Run("below the reserve", func(t *testing.T) {
		f := newFixture(t)
		scarce := f.reopen(volume.Config{ReserveMiB: 1 << 40})
		if _, err := scarce.Mount(t.Context(), spec); !errors.Is(err, runtime.ErrNoSpace) {
			t.Errorf("Mount: %v, want ErrNoSpace", err)
		}
		if left := f.leftovers(); len(left) > 0 {
			t.Errorf("a refused Mount leaves %v", left)
		}
		f.mustMount("vol", 16)
		f.mustUnmount("vol")
		if _, err := scarce.Mount(t.Context(), spec); !errors.Is(err, runtime.ErrNoSpace) {
			t.Errorf("Mount of an existing volume without space on the disk: %v, want ErrNoSpace", err)
		}
		_, forReading := scarce.Mount(t.Context(), runtime.VolumeSpec{ID: "vol", SizeMiB: 16, IsUnreserved: true})
		if _, err := scarce.Mount(t.Context(), spec); forReading != nil || !errors.Is(err, runtime.ErrNoSpace) {
			t.Errorf("Mount without a reservation: %v; and then with one: %v", forReading, err)
		}
	})
	t.Run("mkfs finds the disk full", func(t *testing.T) {
		disk := newFixture(t) // has a volume of 64 MiB, which is the disk of the volumes in f
		f := &fixture{t: t, dir: filepath.Join(disk.mustMount("disk", 64), "volumes")}
		volumes := f.reopen(volume.Config{ReserveMiB: -1})
		if _, err := fillFile(t, filepath.Join(disk.dir, "mounts/disk/large")); err == nil {
			t.Fatal("the disk isn't full")
		}
		if _, err := volumes.Mount(t.Context(), spec); !errors.Is(err, runtime.ErrNoSpace) {
			t.Errorf("Mount: %v, want ErrNoSpace", err)
		}
		if left := f.leftovers(); len(left) > 0 {
			t.Errorf("a refused Mount leaves %v", left)
		}
		if err := os.Remove(filepath.Join(disk.dir, "mounts/disk/large")); err != nil {
			t.Fatal(err)
		}
		if _, err := volumes.Mount(t.Context(), spec); err != nil {
			t.Errorf("Mount with free space: %v", err)
		}
		if err := runtimetest.WhileInUse(func() error { return volumes.Remove(t.Context(), spec.ID) }); err != nil {
			t.Error(err)
		}
		runtimetest.Eventually(t, "the loop device is free", func() bool { return len(f.backingFiles()) == 0 })
		volumes.Close()
		disk.mustRemove("disk")
	})
}

func TestWithoutTools(t *testing.T) {
	f := newFixture(t)
	f.mustMount("old", 16)
	f.mustUnmount("old")
	volume.WithoutTools(t)
	err := f.tryMount("vol")
	if err == nil || errors.Is(err, runtime.ErrCorrupt) {
		t.Errorf("Mount without mkfs.ext4: %v", err)
	} else if want := "volume vol: create: mkfs.ext4 isn't installed on this node (install the e2fsprogs package)"; err.Error() != want {
		t.Errorf("Mount without mkfs.ext4: %v, want %s", err, want)
	}
	f.mustMount("old", 16)
	_, err = f.Mount(t.Context(), runtime.VolumeSpec{ID: "old", SizeMiB: 32})
	if err == nil || f.mustList()[0].SizeMiB != 16 {
		t.Errorf("growth without resize2fs: %v, %+v", err, f.mustList())
	}
}

func TestOccupiedSpaceFollowsChanges(t *testing.T) {
	f := newFixture(t)
	check := func(when string, err error) {
		t.Helper()
		got, countErr := f.OccupiedMiB()
		if want := volume.OccupiedMiB(f.dir); err != nil || countErr != nil || got != want {
			t.Errorf("%s: %d MiB, want %d (%v, %v)", when, got, want, err, countErr)
		}
	}
	check("empty", nil)
	f.mustMount("vol", 64)
	check("mounted", nil)
	check("unmounted", f.Unmount(t.Context(), "vol"))
	check("removed", f.Remove(t.Context(), "vol"))
}

// TestAvailableSpace checks that the space which a volume occupies counts as available for volumes.
func TestAvailableSpace(t *testing.T) {
	f := newFixture(t)
	f.mustMount("vol", 1024)
	available, err := volume.AvailableMiB(f.dir)
	if err != nil {
		t.Fatal(err)
	}
	var disk unix.Statfs_t
	if err := unix.Statfs(f.dir, &disk); err != nil {
		t.Fatal(err)
	}
	if free := int64(disk.Bavail) * disk.Bsize >> 20; available < free+900 {
		t.Errorf("%d MiB are available; %d MiB are free, and a volume occupies 1024 MiB", available, free)
	}
	f.mustRemove("vol")
}

// Discarding all free blocks would make the end of every job take time in proportion to its volume's size.
func TestTrimSkipsUnwrittenSpace(t *testing.T) {
	const sizeMiB, fileMiB = 1024, 16
	f := newFixture(t)
	dir := f.mustMount("vol", sizeMiB)

	file := filepath.Join(dir, "deleted")
	writeErr := os.WriteFile(file, make([]byte, fileMiB<<20), 0o600)
	if err := errors.Join(writeErr, f.Sync(t.Context(), "vol"), os.Remove(file)); err != nil {
		t.Fatal(err)
	}

	var image unix.Stat_t
	if err := unix.Stat(f.Trim("vol"), &image); err != nil {
		t.Fatal(err)
	}
	trimmedMiB := sizeMiB - image.Blocks*512>>20
	if trimmedMiB < fileMiB-1 || trimmedMiB > sizeMiB/4 {
		t.Errorf("trimmed %d MiB after deleting a file of %d MiB", trimmedMiB, fileMiB)
	}
}
