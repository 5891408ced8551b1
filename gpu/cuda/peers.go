package cuda

import (
	"errors"
	"fmt"
	"time"
)

const (
	smallBlockSize = 1 << 20 // bytes of a copy between GPUs whose speed isn't measured
	// smallCopyTimeout is short, because on many hosts each copy hangs, and runs wait for the test. A small copy takes
	// milliseconds, and a failure counts only if the test of the pair repeats it.
	smallCopyTimeout = 5 * time.Second
	largeCopyTimeout = 20 * time.Second
)

// testPeers copies from each GPU to each other GPU, and returns speeds: element i is for the copy from GPU i to GPU i+1,
// or from the last GPU to GPU 0.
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
	seed := uint32(0)
	for i, from := range devices {
		for distance := 1; distance < count; distance++ {
			j := (i + distance) % count
			send(message{Step: "connecting to another GPU"})
			if err := from.use(); err != nil {
				return nil, err
			}

			step := message{Step: "copying", Timeout: smallCopyTimeout}
			if from.connect(devices[j]) {
				step.Staged = [][2]int{{i, j}}
			}

			send(step)
			seed++
			if _, err := from.copyAndCompare(devices[j], block[:smallBlockSize/wordSize], seed); err != nil {
				return nil, err
			}
		}

		send(message{Step: "copying", Timeout: largeCopyTimeout})
		seed++
		if speeds[i], err = from.copyAndCompare(devices[(i+1)%count], block, seed); err != nil {
			return nil, err
		}
	}
	return speeds, nil
}

// openPeers opens all GPUs, each with one block of memory.
func openPeers(send func(message)) ([]*device, error) {
	send(message{Step: "initializing CUDA"})
	count, err := open()
	if err != nil {
		return nil, err
	}

	devices := make([]*device, count)
	for i := range devices {
		send(message{Step: fmt.Sprintf("creating CUDA context %d", i)})
		if devices[i], err = openDevice(i); err != nil {
			return nil, err
		}
		if err := devices[i].allocate(blockSize); err != nil {
			return nil, err
		}
	}
	return devices, nil
}

// copyAndCompare writes new content to the device, copies the content to a peer, and checks the memory of the peer.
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
	if speed, err = measureSpeed(float64(size), 0, func() error { return d.copyTo(peer, size) }); err != nil {
		return 0, err
	}

	clear(block)
	if err := peer.use(); err != nil {
		return 0, err
	}
	if err := peer.read(0, block); err != nil {
		return 0, err
	}

	for i, word := range block {
		if want := uint32(i) * seed; word != want { // #nosec G115 -- less than 2^32 words
			return 0, errors.New("GPU-to-GPU copy corrupted data. If the node has an IOMMU, disable it or PCIe ACS in the BIOS")
		}
	}
	return speed, nil
}
