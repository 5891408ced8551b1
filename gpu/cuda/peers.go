package cuda

import (
	"errors"
	"fmt"
	"time"
)

const (
	// smallBlockSize is the size in bytes of a GPU-to-GPU copy that's only checked for correctness.
	smallBlockSize = 1 << 20
	// smallCopyTimeout is short because on many hosts every GPU-to-GPU copy hangs, and users' containers are waiting
	// for the test. A short timeout is safe: a small copy takes milliseconds, and a failure counts only if it happens
	// again when the pair is tested alone.
	smallCopyTimeout = 5 * time.Second
	largeCopyTimeout = 20 * time.Second
)

// testPeers copies from each GPU to every other GPU. It returns the speed from each GPU to the next one, with the last
// GPU wrapping around to the first. It runs in a child process, and calls send before each step so that the parent can
// detect a hang.
func testPeers(send func(message)) ([]int64, error) {
	devices, err := openPeers(send)
	if err != nil {
		return nil, err
	}

	block, err := hostMemory()
	if err != nil {
		return nil, err
	}

	count := len(devices)
	speeds := make([]int64, count)
	seed := uint32(0) // changes for every copy, so that data left by an earlier copy can't pass the check
	for i, from := range devices {
		// Check a small copy to every other GPU.
		for distance := 1; distance < count; distance++ {
			j := (i + distance) % count
			send(message{Step: "connecting to another GPU"})
			if err := from.use(); err != nil {
				return nil, err
			}

			step := message{Step: "copying", Timeout: smallCopyTimeout}
			// A pair that doesn't support direct copies has them staged in host memory. Tell the parent about it.
			if staged := from.connect(devices[j]); staged {
				step.Staged = [][2]int{{i, j}}
			}
			send(step)

			seed++
			if _, err := from.copyAndCompare(devices[j], block[:smallBlockSize/wordSize], seed); err != nil {
				return nil, err
			}
		}

		// Time a large copy to the next GPU.
		send(message{Step: "copying", Timeout: largeCopyTimeout})
		seed++
		speeds[i], err = from.copyAndCompare(devices[(i+1)%count], block, seed)
		if err != nil {
			return nil, err
		}
	}
	return speeds, nil
}

// openPeers opens all GPUs, and allocates one block of memory on each.
func openPeers(send func(message)) ([]*device, error) {
	send(message{Step: "initializing CUDA"})
	count, err := open()
	if err != nil {
		return nil, err
	}

	devices := make([]*device, count)
	for i := range devices {
		send(message{Step: fmt.Sprintf("creating CUDA context %d", i)})
		devices[i], err = openDevice(i)
		if err != nil {
			return nil, err
		}
		if err := devices[i].allocate(blockSize); err != nil {
			return nil, err
		}
	}
	return devices, nil
}

// copyAndCompare writes a pattern derived from seed to d, copies it to peer, and checks what arrived.
// It returns the speed of the copy in bytes per second.
func (d *device) copyAndCompare(peer *device, block []uint32, seed uint32) (speed int64, err error) {
	for i := range block {
		block[i] = uint32(i) * seed // #nosec G115 -- less than 2^32 words
	}

	if err := d.use(); err != nil {
		return 0, err
	}
	if err := d.write(0, block); err != nil {
		return 0, err
	}

	size := len(block) * wordSize
	speed, err = measureSpeed(float64(size), 0, func() error { return d.copyTo(peer, size) })
	if err != nil {
		return 0, err
	}

	clear(block) // so that the comparison sees only what the peer sent back
	if err := peer.use(); err != nil {
		return 0, err
	}
	if err := peer.read(0, block); err != nil {
		return 0, err
	}

	for i, word := range block {
		if word != uint32(i)*seed { // #nosec G115 -- less than 2^32 words
			return 0, errors.New("GPU-to-GPU copy corrupted data. If the node has an IOMMU, disable it or PCIe ACS in the BIOS")
		}
	}
	return speed, nil
}
