package volume_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/internal/chunks"
	"berth/runtime"
	"berth/runtime/volume"
)

const (
	checkpointMiB = 150
	// mibPerSave is what a link of 200 Mbit/s carries in the 5 seconds between two checkpoints.
	mibPerSave = 119
)

// trainer saves checkpoints, each of which has other data in every chunk.
type trainer struct {
	t       *testing.T
	path    string
	rotates bool // it writes a new file and renames it, instead of overwriting the old one
	step    uint64
}

func checkpointChunk(step uint64, index int) []byte {
	word := binary.BigEndian.AppendUint64(nil, step<<32|uint64(index))
	return bytes.Repeat(word, chunks.Size/len(word))
}

func (tr *trainer) save() {
	tr.step++
	name := tr.path
	if tr.rotates {
		name += ".new"
	}

	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o600)
	must(tr.t, err)
	for index := range checkpointMiB {
		_, err := file.Write(checkpointChunk(tr.step, index))
		must(tr.t, err)
	}
	must(tr.t, file.Sync(), file.Close(), os.Rename(name, tr.path))
}

// slowLink measures time in bytes: it calls tick whenever it has carried another mibPerSave.
type slowLink struct {
	to    io.Writer
	tick  func()
	bytes int
}

func (l *slowLink) Write(p []byte) (int, error) {
	const period = mibPerSave << 20
	if l.bytes/period != (l.bytes+len(p))/period {
		l.tick()
	}
	l.bytes += len(p)
	return l.to.Write(p)
}

func noPause(context.Context) (func(), error) { return func() {}, nil }

func TestFrequentCheckpointsBehindSlowLink(t *testing.T) {
	for name, rotates := range map[string]bool{"overwritten": false, "rotated": true} {
		t.Run(name, func(t *testing.T) {
			f, target := newFixture(t), newFixture(t)
			job := &trainer{t: t, path: filepath.Join(f.mustMount("vol", 1024), "checkpoint"), rotates: rotates}
			job.save()

			stream, err := os.Create(filepath.Join(t.TempDir(), "stream"))
			must(t, err)
			defer stream.Close()

			// One more checkpoint arrives just when the backup is about to finish.
			link := &slowLink{to: stream, tick: job.save}
			pause := func(ctx context.Context) (func(), error) {
				if job.step == 1 {
					job.save()
				}
				return noPause(ctx)
			}
			must(t, f.Send(t.Context(), "vol", &chunks.List{}, link, pause))
			if sent := link.bytes >> 20; sent > 3*checkpointMiB {
				t.Errorf("sent %d MiB for a checkpoint of %d MiB", sent, checkpointMiB)
			}

			// The checkpoint was captured before any of it was sent.
			_, err = stream.Seek(0, io.SeekStart)
			must(t, err)
			reader, err := chunks.NewReader(stream, &chunks.List{}, 1024)
			must(t, err)
			_, _, err = reader.Next(make([]byte, chunks.Size))
			must(t, err)
			if reader.CapturedAt.IsZero() {
				t.Error("the stream doesn't mark the moment of the backup")
			}

			_, err = stream.Seek(0, io.SeekStart)
			must(t, err)
			must(t, target.Receive(t.Context(), runtime.VolumeSpec{ID: "restored", SizeMiB: 1024}, stream, func(int64) {}))
			restored, err := os.ReadFile(filepath.Join(target.mustMount("restored", 1024), "checkpoint"))
			must(t, err)
			if len(restored) != checkpointMiB*chunks.Size {
				t.Fatalf("the restored checkpoint has %d bytes", len(restored))
			}
			for index := range checkpointMiB {
				if !bytes.Equal(restored[index*chunks.Size:][:chunks.Size], checkpointChunk(2, index)) {
					t.Fatalf("MiB %d of the restored checkpoint isn't from the last save before the pause", index)
				}
			}
		})
	}
}

// newSmallHost returns volumes on a disk of their own.
func newSmallHost(t *testing.T, diskMiB int64) *fixture {
	disk := newFixture(t)
	f := &fixture{t: t, dir: filepath.Join(disk.mustMount("disk", diskMiB), "volumes")}
	f.Volumes = f.reopen(volume.Config{})
	t.Cleanup(func() {
		for _, m := range f.mounts() {
			must(t, f.Unmount(context.Background(), filepath.Base(m.Mountpoint)))
		}
	})
	return f
}

func TestStagingGivesWayToRuns(t *testing.T) {
	f := newSmallHost(t, 1024)
	job := &trainer{t: t, path: filepath.Join(f.mustMount("vol", 256), "checkpoint")}
	job.save()

	// This is what the node offers to the scheduler.
	availableMiB := func() int64 {
		free, _, err := f.FreeSpace()
		must(t, err)
		occupied, err := f.OccupiedMiB()
		must(t, err)
		return free>>20 + occupied
	}
	before := availableMiB()

	startRun := func() {
		if f.StagedMiB() < checkpointMiB {
			t.Errorf("only %d MiB are staged", f.StagedMiB())
		}
		if now := availableMiB(); now < before-1 {
			t.Errorf("the available space fell from %d MiB to %d MiB", before, now)
		}
		f.mustMount("next", before-256-80)
	}
	err := f.Send(t.Context(), "vol", &chunks.List{}, &slowLink{to: io.Discard, tick: startRun}, noPause)
	if !errors.Is(err, runtime.ErrUnavailable) {
		t.Errorf("the backup ended with %v, want an error after which it's retried", err)
	}
	if f.StagedMiB() != 0 {
		t.Errorf("%d MiB are still staged", f.StagedMiB())
	}
}

func TestBackupWithoutSpaceForStaging(t *testing.T) {
	f := newFixture(t)
	job := &trainer{t: t, path: filepath.Join(f.mustMount("vol", 256), "checkpoint")}
	job.save()
	crowded := f.reopen(volume.Config{HostReserveMiB: 1 << 40})
	defer crowded.Unmount(t.Context(), "vol")

	link := &slowLink{to: io.Discard, tick: job.save}
	err := crowded.Send(t.Context(), "vol", &chunks.List{}, link, noPause)
	if err == nil || !strings.Contains(err.Error(), "no spare disk space") {
		t.Errorf("the backup of a busy volume ended with %v", err)
	}
	if sent := link.bytes >> 20; sent > 3*checkpointMiB {
		t.Errorf("gave up only after %d MiB", sent)
	}

	// A quiet volume needs no staging.
	must(t, crowded.Send(t.Context(), "vol", &chunks.List{}, io.Discard, noPause))
}
