package live

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"berth/internal/chunks"
)

// A live backup has to read a disk faster than the workload changes it, and the network may be too slow for that. So
// each backup first copies the disk's 1 MiB chunks to its "stage", a temporary local file, and sends them later.

// stageGrowthMiB is how much disk space a stage allocates at a time.
const stageGrowthMiB = 64

var errStageFull = errors.New("no spare disk space for staging")

// stagingArea tracks the disk space used by all of a Copier's stages. The zero value is ready to use.
type stagingArea struct {
	mib atomic.Int64 // total size of the stages; changes only while mu is held

	mu     sync.Mutex
	stages map[*stage]bool // the stages that have a file
}

// stage keeps the newest version of some chunks in a file on the local disk. The file has no name, so it disappears
// with the process. Only one goroutine at a time may use a stage, but stagingArea.evict can close it at any time.
type stage struct {
	area     *stagingArea
	dir      string                  // where to create the file
	spareMiB func() int64            // see Disk.SpareMiB
	cancel   context.CancelCauseFunc // interrupts the Send that owns the stage

	// The file is divided into slots, each of which holds one chunk.
	chunks    map[int64]stagedChunk // keyed by chunk index
	freeSlots []int64
	slots     int64 // total number of slots; changes only while area.mu is held

	file   *os.File // nil until the first nonzero chunk is staged
	closed bool     // guarded by area.mu
}

type stagedChunk struct {
	sum  chunks.Sum // zero for a chunk of zeros, which isn't stored in the file
	slot int64      // position in the file, in chunks; unused for a chunk of zeros
}

func (a *stagingArea) newStage(dir string, spareMiB func() int64, cancel context.CancelCauseFunc) *stage {
	return &stage{area: a, dir: dir, spareMiB: spareMiB, cancel: cancel, chunks: map[int64]stagedChunk{}}
}

// evict frees the space of all stages, and interrupts their backups. It never waits for the network or for a volume.
func (a *stagingArea) evict() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for s := range a.stages {
		s.cancel(errEvicted)
		s.closeLocked()
	}
}

// usedMiB returns the size of the staged chunks. Each slot is 1 MiB.
func (s *stage) usedMiB() int64 { return s.slots - int64(len(s.freeSlots)) }

// indexes returns the indexes of the staged chunks in ascending order.
func (s *stage) indexes() []int64 { return slices.Sorted(maps.Keys(s.chunks)) }

// put adds a chunk that isn't staged yet, or returns errStageFull. data must be page-aligned, for direct I/O.
func (s *stage) put(index int64, sum chunks.Sum, data []byte) error {
	if sum == (chunks.Sum{}) {
		s.chunks[index] = stagedChunk{}
		return nil
	}

	if len(s.freeSlots) == 0 {
		if ok := s.grow(); !ok {
			return errStageFull
		}
	}

	slot := s.freeSlots[0]
	if _, err := s.file.WriteAt(data, slot*chunks.Size); err != nil {
		return fmt.Errorf("write temporary copy: %w", err)
	}
	s.freeSlots = s.freeSlots[1:]
	s.chunks[index] = stagedChunk{sum: sum, slot: slot}
	return nil
}

// read reads a staged chunk into buffer. It returns the sum that the chunk had when it was staged, so the receiver
// will notice if the file has been damaged since. For a chunk of zeros, it leaves buffer unchanged.
func (s *stage) read(index int64, buffer []byte) (chunks.Sum, error) {
	chunk := s.chunks[index]
	if chunk.sum == (chunks.Sum{}) {
		return chunk.sum, nil
	}
	if _, err := s.file.ReadAt(buffer, chunk.slot*chunks.Size); err != nil {
		return chunks.Sum{}, fmt.Errorf("read temporary copy: %w", err)
	}
	return chunk.sum, nil
}

// remove drops a chunk from the stage and frees its slot. It does nothing if the chunk isn't staged.
func (s *stage) remove(index int64) {
	if chunk := s.chunks[index]; chunk.sum != (chunks.Sum{}) {
		s.freeSlots = append(s.freeSlots, chunk.slot)
	}
	delete(s.chunks, index)
}

// grow adds free slots, and reports whether it succeeded. Together, the stages take at most half of the space that
// would be spare without them. The rest is left for images, logs and other nodes' backups.
func (s *stage) grow() bool {
	area := s.area
	area.mu.Lock()
	defer area.mu.Unlock()

	staged := area.mib.Load()
	budget := (s.spareMiB() + staged) / 2
	if s.closed || staged+stageGrowthMiB > budget {
		return false
	}

	// If the file can't be created or extended, the stage counts as full, and chunks go over the network instead.
	if s.file == nil {
		if err := s.createFile(); err != nil {
			return false
		}
	}
	err := unix.Fallocate(int(s.file.Fd()), 0, s.slots*chunks.Size, stageGrowthMiB*chunks.Size)
	if err != nil && !errors.Is(err, unix.EOPNOTSUPP) {
		return false
	}

	for range stageGrowthMiB {
		s.freeSlots = append(s.freeSlots, s.slots)
		s.slots++
	}
	area.mib.Add(stageGrowthMiB)
	return true
}

// createFile creates the stage's unnamed file. The caller must hold s.area.mu.
func (s *stage) createFile() error {
	file, err := os.OpenFile(s.dir, os.O_RDWR|unix.O_TMPFILE, 0o600)
	if err != nil {
		return err
	}

	// Bypass the page cache if the filesystem allows it. Otherwise, our dirty pages would delay syncs of the Raft log.
	_, _ = unix.FcntlInt(file.Fd(), unix.F_SETFL, unix.O_DIRECT)

	s.file = file
	if s.area.stages == nil {
		s.area.stages = map[*stage]bool{}
	}
	s.area.stages[s] = true
	return nil
}

func (s *stage) close() {
	s.area.mu.Lock()
	defer s.area.mu.Unlock()
	s.closeLocked()
}

func (s *stage) closeLocked() {
	if s.closed {
		return
	}
	s.closed = true
	if s.file == nil {
		return
	}

	// Truncate to free the space right away. Closing alone would free it only after any read in progress, and on XFS
	// only in the background. Errors don't matter, because the file is being thrown away.
	_ = s.file.Truncate(0)
	_ = s.file.Close()
	s.area.mib.Add(-s.slots)
	delete(s.area.stages, s)
}
