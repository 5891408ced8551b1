package imagestore

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/snapshots"
	"golang.org/x/sys/unix"

	"berth/runtime"
)

func TestKeepFree(t *testing.T) {
	for size, want := range map[int64]int64{16 << 30: 2 << 30, 32 << 30: 4 << 30, 1 << 40: 4 << 30} {
		if got := keepFree(size); got != want {
			t.Errorf("images leave %d MiB of %d MiB free, want %d MiB", got/mib, size/mib, want/mib)
		}
	}
}

// TestDiskSpace checks that an import leaves keepFree on the disk, and that only the unpacked
// layers of the import count, whatever other programs store on the disk.
func TestDiskSpace(t *testing.T) {
	available := uint64(100)
	m := &diskSpace{max: 60 * mib, archiveLeft: 60 * mib, statfs: func(_ string, stat *unix.Statfs_t) error {
		*stat = unix.Statfs_t{Bsize: mib, Blocks: 200, Bavail: available}
		return nil
	}, disks: []disk{{path: "/d", freeAtStart: 100 * mib, keepFree: 10 * mib}}}
	for _, step := range []struct {
		free uint64
		take int64
		want error
	}{
		{100, 20 * mib, nil}, {80, 20 * mib, nil}, {80, 21 * mib, runtime.ErrInvalid},
		{29, 20 * mib, runtime.ErrNoSpace}, {41, 0, nil}, {39, 0, runtime.ErrInvalid}, {9, 0, runtime.ErrNoSpace},
	} {
		available = step.free
		if err := m.reserve(step.take); !errors.Is(err, step.want) {
			t.Errorf("with %d MiB free, %d bytes more: %v, want %v", step.free, step.take, err, step.want)
		}
	}
	available, m.unpacked = 39, func() snapshots.Usage { return snapshots.Usage{Size: 60 * mib, Inodes: maxFiles} }
	if err := m.check(0); err != nil {
		t.Errorf("others have used the disk: %v", err)
	}
	m.unpacked = func() snapshots.Usage { return snapshots.Usage{Size: 60*mib + 1} }
	if err := m.check(0); !errors.Is(err, runtime.ErrInvalid) {
		t.Errorf("one byte more than may be: %v", err)
	}
	available, m.disks[0].inodesAtStart = 100, 2*maxFiles // of which none is free
	m.unpacked = func() snapshots.Usage { return snapshots.Usage{Inodes: maxFiles + 1} }
	if err := m.check(0); !errors.Is(err, runtime.ErrInvalid) || !strings.Contains(err.Error(), "files") {
		t.Errorf("one file more than may be: %v", err)
	}
	available = 9
	ctx, stop := m.watch(t.Context())
	defer stop()
	<-ctx.Done() // less than keepFree
	if err := context.Cause(ctx); !errors.Is(err, runtime.ErrNoSpace) {
		t.Errorf("the watch ended for %v", err)
	}
}

// TestFullDiskWhileUnpacking checks that the error for a full disk is short, without the paths of the host.
func TestFullDiskWhileUnpacking(t *testing.T) {
	s := &Store{cfg: Config{Log: slog.New(slog.DiscardHandler)}}
	err := s.unpackError(t.Context(), t.Context(), images.Image{}, errors.New("write /var/lib/berth/x: no space left on device"))
	if !errors.Is(err, runtime.ErrNoSpace) || strings.Contains(err.Error(), "/var") {
		t.Error(err)
	}
}
