package need

import (
	"os"

	"berth/test/support/tier"
)

// NoGPUDriver requires a machine with no NVIDIA driver loaded. The stub driver uses NVIDIA's device numbers, so a
// test's containers would otherwise get the real GPUs.
func NoGPUDriver[S tier.Subject](s S) {
	_, err := os.Stat("/sys/module/nvidia")
	That(s, os.IsNotExist(err), "an NVIDIA driver is loaded, and this test would reach the real GPUs")
}
