package live

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"
)

// tracker uses a BPF program to mark the chunks (1 MiB pieces) of a device that are written or discarded.
//
// The kernel may skip a BPF program, which would leave a written chunk unmarked. To detect that, the program also
// counts the sectors that it sees, and the tracker compares the count with the device's own statistics.
type tracker struct {
	device
	link   io.Closer       // keeps the program attached
	memory []byte          // the program's array, mapped into this process
	words  []atomic.Uint64 // a view of memory: word 0 is the sector count, and the rest hold one mark byte per chunk

	// unseen is the number of sectors that the device has counted but the program hasn't. It stays the same as long
	// as the program sees every write. It's nil until waitForWrites has first measured it.
	unseen *int64
}

func newTracker(d device) (*tracker, error) {
	t := &tracker{device: d}
	if err := t.attach(); err != nil {
		return nil, fmt.Errorf("%w: %w", errUnsupported, err)
	}
	return t, nil
}

// attach loads the BPF program, attaches it to the tracepoint, and maps its array into memory.
func (t *tracker) attach() error {
	l, err := kernelLayout()
	if err != nil {
		return err
	}

	// The array has one word for the sector count, and then one byte per chunk.
	markWords := int(t.chunks+wordSize-1) / wordSize
	words := 1 + markWords
	array, err := ebpf.NewMap(&ebpf.MapSpec{
		Type:       ebpf.Array,
		KeySize:    4,
		ValueSize:  wordSize,
		MaxEntries: uint32(words),
		Flags:      unix.BPF_F_MMAPABLE,
	})
	if err != nil {
		return err
	}
	defer func() { _ = array.Close() }() // the link keeps the program alive, and the program keeps the array alive

	program, err := ebpf.NewProgram(&ebpf.ProgramSpec{
		Name:         "berth_writes",
		Type:         ebpf.RawTracepoint,
		License:      "Dual MIT/GPL",
		Instructions: l.program(t.device, array.FD()),
	})
	if err != nil {
		return err
	}
	defer func() { _ = program.Close() }()

	t.link, err = link.AttachRawTracepoint(link.RawTracepointOptions{Name: tracepoint, Program: program})
	if err != nil {
		return err
	}

	t.memory, err = unix.Mmap(array.FD(), 0, words*wordSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return errors.Join(err, t.link.Close())
	}

	t.words = unsafe.Slice((*atomic.Uint64)(unsafe.Pointer(&t.memory[0])), words)
	return nil
}

func (t *tracker) close() {
	t.link.Close()
	_ = unix.Munmap(t.memory) // fails only for a bad address
}

// takeMarks adds the marked chunks to a set, and clears their marks. Call waitForWrites before reading those chunks.
func (t *tracker) takeMarks(into chunkSet) {
	marks := t.words[1:]
	for i := range marks {
		if marks[i].Load() == 0 {
			continue
		}

		word := marks[i].Swap(0)
		for j, mark := range binary.NativeEndian.AppendUint64(nil, word) {
			index := i*wordSize + j
			if mark != 0 && index < len(into) {
				into[index] = 1
			}
		}
	}
}

// isMarked reports whether a chunk was written since the last takeMarks.
func (t *tracker) isMarked(index int64) bool {
	word := t.words[1+index/wordSize].Load()
	var marks [wordSize]byte
	binary.NativeEndian.PutUint64(marks[:], word)
	return marks[index%wordSize] != 0
}

// waitForWrites waits for a moment when every issued write has reached the image. It reports missed if the device and
// the program have counted different writes since the last such moment, in which case the marks can't be trusted.
func (t *tracker) waitForWrites(ctx context.Context) (missed bool, err error) {
	var candidate unseenCandidate
	for ctx.Err() == nil {
		unseen, writing, err := t.readCounters()
		if err != nil {
			return false, err
		}

		// The counts can only be compared while no write is under way.
		if !writing {
			measuredBefore := t.unseen != nil
			if measuredBefore && unseen == *t.unseen {
				return false, nil // the usual case: both have counted the same writes
			}
			if confirmed := candidate.observe(unseen); confirmed {
				// Unless this is our first measurement, the program has missed something.
				t.unseen = &unseen
				return measuredBefore, nil
			}
		}

		time.Sleep(time.Millisecond)
	}
	return false, context.Cause(ctx)
}

// An unseenCandidate is confirmed once it has lasted for confirmTime, and for confirmReadings readings in a row.
const (
	confirmTime     = 100 * time.Millisecond
	confirmReadings = 20
)

// unseenCandidate is a possible new value for tracker.unseen. It needs confirming, because a reading can be off for an
// instant, when a request has been issued but is neither in flight nor complete.
type unseenCandidate struct {
	value    int64
	readings int64     // how many readings in a row have shown value
	since    time.Time // when the first of them was taken
}

// observe adds a reading, and reports whether its value is now confirmed. A different value starts the count over.
func (c *unseenCandidate) observe(value int64) (confirmed bool) {
	if c.readings == 0 || value != c.value {
		*c = unseenCandidate{value: value, readings: 1, since: time.Now()}
		return false
	}
	if c.readings < confirmReadings || time.Since(c.since) < confirmTime {
		c.readings++
		return false
	}
	return true
}

// readCounters returns the number of sectors that the device has completed minus the number that the program has
// counted, and whether any write is still under way.
func (t *tracker) readCounters() (unseen int64, writing bool, err error) {
	const (
		writesInFlight   = 1  // column of the inflight file
		sectorsWritten   = 6  // column of the stat file
		sectorsDiscarded = 13 // column of the stat file
	)

	issued := t.words[0].Load()
	inFlight, err := t.readSum("inflight", writesInFlight)
	if err != nil {
		return 0, false, err
	}
	completed, err := t.readSum("stat", sectorsWritten, sectorsDiscarded)
	if err != nil {
		return 0, false, err
	}

	// A write may also have been issued while we were reading the files.
	writing = inFlight > 0 || t.words[0].Load() != issued
	return completed - int64(issued), writing, nil
}
