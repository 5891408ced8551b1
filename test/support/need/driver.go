package need

import (
	"os"

	"berth/test/support/tier"
)

// NoGPUDriver skips the test if an NVIDIA driver is loaded on this machine. The stub driver that tests use has the same
// device numbers as NVIDIA's, so a test's containers would get access to the real GPUs.
func NoGPUDriver[S tier.Subject](s S) {
	_, err := os.Stat("/sys/module/nvidia")
	That(s, os.IsNotExist(err), "an NVIDIA driver is loaded, and this test would reach the real GPUs")
}
