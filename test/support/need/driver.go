package need

import (
	"os"

	"berth/test/support/tier"
)

// NoGPUDriver requires a machine without a loaded NVIDIA driver. A stub of the driver has NVIDIA's device numbers, so
// the containers of a test that uses one would get the real GPUs.
func NoGPUDriver[S tier.Subject](s S) {
	_, err := os.Stat("/sys/module/nvidia")
	That(s, os.IsNotExist(err), "an NVIDIA driver is loaded, and this test would reach the real GPUs")
}
