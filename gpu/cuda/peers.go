package cuda

import "fmt"

// smallBlockSize is the size in bytes of a copy between GPUs whose speed isn't measured.
const smallBlockSize = 1 << 20

// testPeers copies from each GPU to each other GPU, and returns speeds: element i is for the copy from GPU i to GPU i+1,
// or from the last GPU to GPU 0.
func testPeers(begin func(step string)) ([]int64, error) {
	begin("starting CUDA")
	count, err := open()
	if err != nil {
		return nil, err
	}
	devices := make([]*device, count)
	for i := range devices {
		begin(fmt.Sprintf("creating context %d", i))
		if devices[i], err = openDevice(i); err != nil {
			return nil, err
		}
		if err := devices[i].allocate(blockSize); err != nil {
			return nil, err
		}
	}
	block, err := hostMemory()
	if err != nil {
		return nil, err
	}
	speeds := make([]int64, count)
	for i, from := range devices {
		begin("copying")
		for distance := count - 1; distance > 0; distance-- { // the next GPU comes last, so its speed stays in speeds[i]
			part := block[:smallBlockSize/wordSize]
			if distance == 1 {
				part = block
			}
			if speeds[i], err = from.copyAndCompare(devices[(i+distance)%count], part, uint32(i*count+distance)); err != nil { // #nosec G115 -- few GPUs
				return nil, err
			}
		}
	}
	return speeds, nil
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
	d.connect(peer)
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
			return 0, fmt.Errorf("a copy between GPUs has changed the data: if the host has an IOMMU, disable PCIe ACS or the IOMMU in its firmware")
		}
	}
	return speed, nil
}
