package cuda

import (
	"fmt"
	"math"
	"time"
)

// This file is the single-GPU test. It copies a block of numbered words to the GPU and back, and then runs a small GPU
// program, the kernel, which applies a linear function to every word once per round. The CPU computes the same function
// to check the results. A load test keeps launching the kernel for a given duration.

const (
	// wordSize is the size in bytes of the values that the kernel works on.
	wordSize = 4
	// blockSize is the size in bytes of a block, the unit in which memory is allocated, copied and checked.
	blockSize = 64 << 20
	// maxLoadMemory is the most device memory that a load test uses, in bytes.
	maxLoadMemory = 8 << 30

	// testRounds is the number of rounds per launch when the kernel's speed is measured.
	testRounds = 1000
	// A load test doubles the rounds per launch, up to maxRounds, until a launch takes at least half of launchTime.
	launchTime = 500 * time.Millisecond
	maxRounds  = 1 << 30

	// repetitions is the minimum number of times a measurement is repeated. The fastest one is the result.
	repetitions = 4
	// warmUpTime is the minimum time spent measuring the kernel, because an idle GPU starts out with low clocks.
	warmUpTime = 300 * time.Millisecond
)

// result holds the speeds measured on one GPU, in the same units as gpu.HealthCheck.
type result struct {
	ToDevice   int64 `json:"to_device,omitempty"`
	FromDevice int64 `json:"from_device,omitempty"`
	Compute    int64 `json:"compute,omitempty"`
}

// gpuTest tests the first GPU that's visible to this process.
type gpuTest struct {
	device   *device
	block    []uint32          // pinned host memory for copies
	announce func(step string) // tells the parent process which step comes next
}

// run measures the speed of copies to and from the GPU, and of the kernel. It then keeps the GPU computing for as long
// as load specifies, launching the kernel at least once. It returns an error if any value comes back wrong.
func (t *gpuTest) run(load time.Duration) (r result, err error) {
	if err := t.prepare(load); err != nil {
		return r, err
	}

	t.announce("copying")
	for i := range t.block {
		t.block[i] = uint32(i) // #nosec G115 -- less than 2^32 words
	}

	r.ToDevice, err = measureSpeed(blockSize, 0, func() error { return t.device.write(0, t.block) })
	if err != nil {
		return r, err
	}

	clear(t.block) // so that the comparison sees only what the GPU sent back
	r.FromDevice, err = measureSpeed(blockSize, 0, func() error { return t.device.read(0, t.block) })
	if err != nil {
		return r, err
	}
	identity := linearFunction{factor: 1}
	if err := t.compare(identity, 0, "copied"); err != nil {
		return r, err
	}

	t.announce("computing")
	const multiplications = blockSize / wordSize * testRounds
	launch := func() error { return t.device.advance(blockSize, testRounds) }
	r.Compute, err = measureSpeed(multiplications, warmUpTime, launch)
	if err != nil {
		return r, err
	}

	// Fill every block of device memory with the original numbered words, so that compute can check any block.
	for offset := 0; offset < t.device.size; offset += blockSize {
		if err := t.device.write(offset, t.block); err != nil {
			return r, err
		}
	}
	return r, t.compute(load)
}

// readBadAddress deliberately triggers a GPU error that's the program's fault rather than the hardware's.
// It's used by "make gpu-test".
func (t *gpuTest) readBadAddress() error {
	if err := t.prepare(0); err != nil {
		return err
	}
	t.device.memory = wordSize // an invalid device address
	return t.device.advance(t.device.size, 1)
}

// prepare opens the GPU, compiles the kernel and allocates memory.
func (t *gpuTest) prepare(load time.Duration) error {
	t.announce("initializing CUDA")
	gpus, err := open()
	if err != nil {
		return err
	}
	if gpus != 1 {
		return fmt.Errorf("CUDA sees %d GPUs, expected 1. Restart berthd on the node", gpus)
	}

	t.announce("creating a CUDA context")
	t.device, err = openDevice(0)
	if err != nil {
		return err
	}

	t.announce("compiling a kernel")
	if err := t.device.compile(); err != nil {
		return err
	}

	t.announce("allocating memory")
	size := blockSize
	if load > 0 {
		size = maxLoadMemory
	}
	if err := t.device.allocate(size); err != nil {
		return err
	}

	t.block, err = hostMemory()
	return err
}

// compute launches the kernel repeatedly until load has elapsed. Each launch updates all of the allocated memory, but
// only one block is checked afterward, a different one each time.
func (t *gpuTest) compute(load time.Duration) error {
	// Limit the first launch to one block's worth of work, because the driver kills long-running kernels on a GPU
	// that drives a display.
	rounds := uint32(testRounds / (t.device.size / blockSize)) // #nosec G115 -- at most testRounds

	expected := linearFunction{factor: 1} // the combined effect of all launches so far
	offset := 0                           // where the next block to check starts

	start := time.Now()
	for {
		launched := time.Now()
		if err := t.device.advance(t.device.size, rounds); err != nil {
			return err
		}
		took := time.Since(launched)

		expected = expected.then(functionOfRounds(rounds))
		if err := t.device.read(offset, t.block); err != nil {
			return err
		}
		if err := t.compare(expected, offset, "computed"); err != nil {
			return err
		}
		if time.Since(start) >= load {
			return nil
		}

		offset = (offset + blockSize) % t.device.size
		if took < launchTime/2 {
			rounds = min(2*rounds, maxRounds)
		}
	}
}

// compare checks that word i of t.block, which started out as i, is now expected.apply(i). offset and verb are used
// only in the error message.
func (t *gpuTest) compare(expected linearFunction, offset int, verb string) error {
	for i, word := range t.block {
		want := expected.apply(uint32(i)) // #nosec G115 -- less than 2^32 words
		if word != want {
			return fmt.Errorf("GPU %s a wrong value: memory word %d is %d, expected %d. "+resetOrReplaceAdvice,
				verb, offset/wordSize+i, word, want)
		}
	}
	return nil
}

// measureSpeed calls action repeatedly for at least minDuration, and returns the speed of the fastest call. amount is
// the work that one call does, and the speed is in the same unit, per second.
func measureSpeed(amount float64, minDuration time.Duration, action func() error) (int64, error) {
	fastest := time.Duration(math.MaxInt64)
	start := time.Now()
	for i := 0; i < repetitions || time.Since(start) < minDuration; i++ {
		actionStart := time.Now()
		if err := action(); err != nil {
			return 0, err
		}
		took := max(time.Since(actionStart), time.Microsecond) // avoids dividing by zero
		fastest = min(fastest, took)
	}
	return int64(amount / fastest.Seconds()), nil
}
