package volume_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"berth/internal/chunks"
	"berth/runtime"
	"berth/runtime/volume"
)

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// sendTo transfers a volume to the volume "received" of a target.
func (f *fixture) sendTo(target *fixture, id string) error {
	var encoded, stream bytes.Buffer
	must(f.t, target.ListReceived(f.t.Context(), "received", &encoded))
	base, err := chunks.Decode(&encoded, 1<<20)
	must(f.t, err, f.Send(f.t.Context(), id, base, &stream, func(context.Context) (func(), error) { return func() {}, nil }))
	return target.Receive(f.t.Context(), runtime.VolumeSpec{ID: "received", SizeMiB: 1 << 20}, &stream, func(int64) {})
}

func TestBackupKeepsReservationOnCrowdedHost(t *testing.T) {
	f := newFixture(t)
	f.mustMount("vol", 16)
	crowded := f.reopen(volume.Config{ReserveMiB: 1 << 40})
	defer crowded.Unmount(t.Context(), "vol")
	must(t, crowded.Send(t.Context(), "vol", &chunks.List{}, io.Discard, func(context.Context) (func(), error) { return func() {}, nil }))
	var stat unix.Stat_t
	if must(t, unix.Stat(f.image("vol"), &stat)); stat.Blocks*512 < stat.Size {
		t.Errorf("only %d of %d bytes are reserved", stat.Blocks*512, stat.Size)
	}
}

func TestHonestDisksArrive(t *testing.T) {
	for name, prepare := range map[string]func(t *testing.T, f *fixture, path string){
		"full": func(t *testing.T, f *fixture, path string) {
			fillFile(t, filepath.Join(path, "large"))
			for n := 1; os.WriteFile(filepath.Join(path, "lost+found", strings.Repeat("x", n)), make([]byte, 8192), 0o600) == nil; {
				n++
			}
			f.mustUnmount("vol")
		},
		"grown": func(t *testing.T, f *fixture, _ string) {
			f.mustMount("vol", 300)
			f.mustUnmount("vol")
		},
		"running, with an open deleted file": func(t *testing.T, _ *fixture, path string) {
			writeFile(t, filepath.Join(path, "orphan"), "text")
			file, err := os.Open(filepath.Join(path, "orphan"))
			must(t, err, os.Remove(file.Name()))
			t.Cleanup(func() { file.Close() })
		},
		"with damage that a mount would repair": func(t *testing.T, f *fixture, _ string) {
			f.mustUnmount("vol")
			debugfs(t, f.image("vol"), "sif file links_count 2; ssv state 3")
		},
		"after a crash in the last step": func(t *testing.T, f *fixture, _ string) {
			f.mustUnmount("vol")
			must(t, f.sendTo(f, "vol"))
			overwrite(t, f.image("received"), 7<<20, []byte("not in the source"))
			must(t, os.Rename(f.image("received"), filepath.Join(f.dir, "images/received.part")))
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			path := f.mustMount("vol", 8)
			t.Cleanup(func() { must(t, f.Unmount(context.Background(), "vol")) })
			writeFile(t, filepath.Join(path, "file"), "kept")
			prepare(t, f, path)
			must(t, f.sendTo(f, "vol"))
			if got := f.mustList()[0]; got.Mounted || got.DiskMiB > 32 {
				t.Errorf("the received volume is mounted, or has reserved space: %+v", got)
			}
			wantFile(t, filepath.Join(f.mustMount("received", 8), "file"), "kept")
		})
	}
}

func TestSendWaitsForALazyUnmount(t *testing.T) {
	f := newFixture(t)
	file, err := os.Create(filepath.Join(f.mustMount("vol", 8), "file"))
	must(t, err)
	defer file.Close()
	hasty := f.reopen(volume.Config{})
	hasty.SetInUseTimeout(0)
	for _, state := range []string{"mounted", "unmounted, with an open file"} {
		if err := hasty.Send(t.Context(), "vol", &chunks.List{}, io.Discard, nil); !errors.Is(err, runtime.ErrInUse) {
			t.Errorf("%s: %v, want ErrInUse", state, err)
		}
		must(t, hasty.Unmount(t.Context(), "vol"))
	}
	_, err = file.WriteString("late")
	must(t, err, file.Close(), f.sendTo(f, "vol"))
	wantFile(t, filepath.Join(f.mustMount("received", 8), "file"), "late")
}

func TestReceiveLeavesSpaceForTheHost(t *testing.T) {
	f := newFixture(t)
	writeFile(t, filepath.Join(f.mustMount("vol", 16), "file"), strings.Repeat("x", 6<<20))
	f.mustUnmount("vol")
	small := &fixture{t: t, dir: t.TempDir()}
	must(t, unix.Mount("tmpfs", small.dir, "tmpfs", 0, "size=68m"))
	t.Cleanup(func() { unix.Unmount(small.dir, unix.MNT_DETACH) })
	small.Volumes = small.reopen(volume.Config{})
	err := f.sendTo(small, "vol")
	if free, _, _ := small.FreeSpace(); !errors.Is(err, runtime.ErrNoSpace) || free != 64<<20 {
		t.Errorf("%v with %d bytes free, want ErrNoSpace with 64 MiB", err, free)
	}
	if mib, err := volume.AvailableMiB(small.dir); mib != 68 { // the cluster subtracts the move
		t.Errorf("%d MiB are available (%v), want 68", mib, err)
	}
}
