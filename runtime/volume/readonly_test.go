package volume_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/test/support/tier"
)

func (f *fixture) mustRemountReadOnly(id string) {
	f.t.Helper()
	if err := f.RemountReadOnly(f.t.Context(), id); err != nil {
		f.t.Fatal(err)
	}
}

func TestReadOnlyVolumeReturnsItsSpaceEveryTime(t *testing.T) {
	const sizeMiB = 512
	f := newFixture(t)
	for round := range 3 {
		f.mustMount("vol", sizeMiB)
		if got := f.mustList()[0].DiskMiB; got < sizeMiB {
			t.Errorf("round %d: the writable volume has only %d MiB reserved", round, got)
		}
		if options := f.mounts()[0].Options; !strings.HasPrefix(options, "rw,nosuid,nodev") {
			t.Errorf("round %d: mount options are %s", round, options)
		}

		f.mustRemountReadOnly("vol")
		if got := f.mustList()[0].DiskMiB; got > 8 {
			t.Errorf("round %d: the empty, read-only volume takes %d MiB", round, got)
		}
	}
}

func TestPowerCutOfReadOnlyVolume(t *testing.T) {
	tier.Invariant(t)
	f := newFixture(t)
	file := filepath.Join(f.mustMount("vol", 32), "file")
	if err := os.WriteFile(file, []byte("not synced"), 0o600); err != nil {
		t.Fatal(err)
	}

	f.mustRemountReadOnly("vol")
	simulatePowerFailure(t, f, "vol")
	f.mustMount("vol", 32)
	wantFile(t, file, "not synced")
}

func TestWriterPreventsReadOnly(t *testing.T) {
	f := newFixture(t)
	writer, err := os.Create(filepath.Join(f.mustMount("vol", 16), "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Close()

	if err := f.RemountReadOnly(t.Context(), "vol"); !errors.Is(err, runtime.ErrInUse) {
		t.Errorf("RemountReadOnly: %v, want ErrInUse", err)
	}
	if got := f.mustList()[0]; got.ReadOnly || got.DiskMiB < 16 {
		t.Errorf("the volume has changed: %+v", got)
	}
}

func TestReadOnlyVolumeIsRepaired(t *testing.T) {
	f := newFixture(t)
	file := filepath.Join(f.mustMount("vol", 16), "file")
	triggerError(t, f)
	if err := f.RemountReadOnly(t.Context(), "vol"); err != nil && !errors.Is(err, unix.EROFS) {
		t.Fatal(err)
	}

	f.mustMount("vol", 16)
	writeFile(t, file, "written")
}
