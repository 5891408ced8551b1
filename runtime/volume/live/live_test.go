package live

import (
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"berth/internal/chunks"
	"berth/runtime"
	"berth/test/support/tier"
)

func TestBackupsUnderHarshWriter(t *testing.T) {
	tier.Gate(t)
	copyUnderHarshWriter(t, 2)
}

func TestManyBackupsUnderHarshWriter(t *testing.T) {
	tier.Full(t, "hosts")
	copyUnderHarshWriter(t, 20)
}

// Without breaks, one writer replaces files and syncs, and another writes the number of its step into one chunk after
// the other. So at each moment these numbers descend by at most 1.
func copyUnderHarshWriter(t *testing.T, backups int) {
	tier.Invariant(t)
	const places = 8
	for _, flag := range []string{"--direct-io=on", "--direct-io=off"} {
		t.Run(flag, func(t *testing.T) {
			r := newRig(t, "64M", flag)
			var step atomic.Int64
			var writers sync.WaitGroup
			write := r.scatter(places)
			t.Cleanup(writers.Wait)
			writers.Go(func() {
				for ; t.Context().Err() == nil; step.Add(1) {
					write(fmt.Sprintf("%09d", step.Load()+1))
					r.unlessPaused(func() error { return replaceDurably(r.path("latest"), 10) })
				}
			})
			writers.Go(func() {
				for i := 0; t.Context().Err() == nil; i++ {
					r.unlessPaused(func() error { return replaceDurably(r.path(fmt.Sprint("checkpoint", i%5)), 200_000) })
				}
			})
			for range backups {
				before := int(step.Load())
				r.want(r.send(), nil)
				content, steps := r.restore("scattered"), make([]int, places)
				for i := range steps {
					steps[places-1-i], _ = strconv.Atoi(content[i*chunks.Size:][:9])
				}
				if !slices.IsSorted(steps) || steps[0] < before || steps[places-1] > steps[0]+1 {
					t.Fatalf("the backup that began at step %d has the steps %v", before, steps)
				}
			}
		})
	}
}

func replaceDurably(path string, size int) error {
	file, err := os.Create(path + ".new")
	if err != nil {
		return err
	}
	_, err = file.WriteString(strings.Repeat("x", size))
	return errors.Join(err, file.Sync(), file.Close(), os.Rename(file.Name(), path))
}

func TestBackupHasLastWriteBeforePause(t *testing.T) {
	tier.Gate(t)
	r, content := newRig(t, "64M"), ""
	r.beforePause(func() { content += "x"; r.write("file", content) })
	r.want(r.send(), nil)
	if got := r.restore("file"); got != content || got == "" {
		t.Errorf("the backup has %q, want %q", got, content)
	}
}

// The kernel goes on writing during a pause, for example for minutes to the inode tables of a large new disk.
func TestLargeDiskToWhichKernelWrites(t *testing.T) {
	tier.Full(t, "hosts")
	r := newRig(t, "1T", "--direct-io=on")
	for range 3 {
		r.want(r.copier.Send(t.Context(), r.disk, &r.received, io.Discard), nil)
	}
}

func TestBlindTrackerIsNoticed(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	r := newRig(t, "64M")
	r.want(r.send(), nil)
	r.want(r.copier.disks[r.disk.ID].tracker.link.Close(), nil)
	r.beforePause(sync.OnceFunc(func() { r.write("file", "unseen") }))
	if err := r.send(); !errors.Is(err, errMissed) && r.restore("file") != "unseen" {
		t.Fatalf("the backup lacks a write; error: %v", err)
	}
	r.write("file", "unseen again")
	r.beforePause(func() { r.write("file", "and again") })
	r.want(r.send(), errMissed)
}

// A change of the image that bypasses the device shows whether a backup has read everything.
func TestMarksApplyOnlyToLastFinishedBackup(t *testing.T) {
	tier.Gate(t)
	const hidden = 64 // a chunk behind the file system, which no write or trim reaches
	r := newRig(t, "64M")
	image, err := os.OpenFile(r.disk.Image, os.O_WRONLY, 0)
	r.want(err, nil)
	defer image.Close()
	for _, c := range []struct {
		name     string
		prepare  func()
		readsAll bool
	}{
		{"first", func() {}, true},
		{"second", func() {}, false},
		{"receiver has lost a backup", func() { r.want(r.sendTo(io.Discard), nil) }, true},
		{"after a failure", func() { r.want(r.sendTo(atChunk(func() error { return unix.EPIPE })), unix.EPIPE) }, true},
		{"after Forget", func() { r.copier.Forget(r.disk.ID) }, true},
		{"marks again", func() {}, false},
	} {
		_, err := image.WriteAt(append(make([]byte, chunks.Size-len(c.name)), c.name...), hidden*chunks.Size)
		r.want(err, nil)
		before, content := r.received.Get(hidden), strings.Repeat(c.name, 2*chunks.Size/len(c.name))
		r.write("file", content)
		c.prepare()
		r.wantCopy("file", content)
		if hasReadAll := r.received.Get(hidden) != before; hasReadAll != c.readsAll {
			t.Errorf("%s: everything was read: %t", c.name, hasReadAll)
		}
	}
}

// atChunk returns a writer that calls f for each chunk with data.
func atChunk(f func() error) writerFunc {
	return func(data []byte) error {
		if len(data) < chunks.Size {
			return nil
		}
		return f()
	}
}

func TestDeletedFilesLeaveBackup(t *testing.T) {
	tier.Gate(t)
	r, reservations := newRig(t, "2100M"), 0
	content := strings.Repeat("x", 4*chunks.Size)
	r.write("file", content)
	r.disk.Reserve = func() error { reservations++; return runtime.ErrNoSpace }
	r.wantCopy("file", content)
	r.want(os.Remove(r.path("file")), nil)
	r.disk.Reserve = func() error { reservations++; return nil }
	r.wantCopy("file", "")
	deleted := chunks.SumOf([]byte(content[:chunks.Size]))
	for index, sum := range r.received.All() {
		if sum == deleted {
			t.Errorf("chunk %d is still in the backup", index)
		}
	}
	if reservations != 1+3 || strings.Contains(r.log.String(), "missed") {
		t.Errorf("%d reservations; the log has: %s", reservations, &r.log)
	}
}

func TestBlockedNetworkHoldsNeitherContainersNorMount(t *testing.T) {
	tier.Gate(t)
	r := newRig(t, "64M")
	r.want(r.sendTo(atChunk(func() error {
		r.unlessPaused(func() error { return nil })
		r.copier.Forget(r.disk.ID)
		return unix.Unmount(r.disk.Mount, 0)
	})), runtime.ErrUnavailable)
	r.want(r.send(), runtime.ErrUnavailable)
	if r.copier.disks[r.disk.ID].tracker != nil {
		t.Error("a tracker is left")
	}
}

func TestWriterFasterThanBackup(t *testing.T) {
	tier.Full(t, "hosts")
	r := newRig(t, "256M")
	write, step := r.scatter(maxHeld+1), 0
	r.beforePause(func() { step++; write(strconv.Itoa(step)) })
	r.setSpare(0)
	r.want(r.sendTo(io.Discard), errNoStaging)
	r.beforePause(sync.OnceFunc(func() { write("last") }))
	r.wantCopy("scattered", scattered("last", maxHeld+1))
}

// scattered returns the content of the file of rig.scatter.
func scattered(text string, count int) string {
	return strings.Repeat(text+string(make([]byte, chunks.Size-len(text))), count)
}

// Before every pause, the writer changes more than fits into memory.
func TestWriterFasterThanLocalDisk(t *testing.T) {
	tier.Full(t, "hosts")
	r := newRig(t, "256M")
	write := r.scatter(maxHeld + 1)
	step := 0
	r.beforePause(func() {
		step++
		write(strconv.Itoa(step))
	})

	r.want(r.send(), nil)
	if r.restore("scattered") != scattered(strconv.Itoa(step), maxHeld+1) {
		t.Errorf("the backup isn't from step %d", step)
	}
}

// The stage fills up with a file that never changes, and later needs the space for one that does.
func TestStageSmallerThanVolume(t *testing.T) {
	tier.Gate(t)
	const busyChunks = maxDueBeforePause + 10
	r := newRig(t, "512M")
	r.setSpare(4 * stageGrowthMiB)
	dataset := strings.Repeat("x", 2*stageGrowthMiB*chunks.Size)
	r.write("dataset", dataset)
	write := r.scatter(busyChunks)
	write("0")

	var sent, mostStaged int64
	r.onSend = atChunk(func() error {
		mostStaged = max(mostStaged, r.copier.StagedMiB())
		if sent++; sent%(busyChunks/2) == 0 {
			write(strconv.FormatInt(sent, 10))
		}
		return nil
	})
	r.wantCopy("dataset", dataset)

	content := r.restore("scattered")
	step, _, _ := strings.Cut(content, "\x00")
	if content != scattered(step, busyChunks) {
		t.Error("the backup mixes several steps")
	}
	if mostStaged != 2*stageGrowthMiB || r.copier.StagedMiB() != 0 {
		t.Errorf("%d MiB were staged, and %d MiB still are", mostStaged, r.copier.StagedMiB())
	}
}

func TestMemoryOfSeveralBackups(t *testing.T) {
	tier.Full(t, "hosts")
	var rigs []*rig
	for range 2 * maxSends {
		r := newRig(t, "256M")
		rigs = append(rigs, r)
		r.copier = rigs[0].copier
		r.disk.ID = r.disk.Mount
		write := r.scatter(maxDueBeforePause - 8)
		write("first")
		r.beforePause(sync.OnceFunc(func() { write("second") }))
	}
	kernel.layout = nil
	debug.FreeOSMemory()
	rigs[0].want(os.WriteFile("/proc/self/clear_refs", []byte("5"), 0), nil) // resets the peak
	before := peakMiB()
	var sends errgroup.Group
	for _, r := range rigs {
		sends.Go(func() error { return r.sendTo(writerFunc(func([]byte) error { return nil })) })
	}
	rigs[0].want(sends.Wait(), nil)
	growth := peakMiB() - before
	if t.Logf("the memory has grown by %d MiB", growth); growth >= 200 {
		t.Fail()
	}
}

func peakMiB() (kib int) {
	status, _ := os.ReadFile("/proc/self/status")
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	fmt.Sscan(rest, &kib)
	return kib >> 10
}
