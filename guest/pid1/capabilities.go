package pid1

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// DropCapabilities prepares the current thread to start a user's program. The thread loses CAP_DAC_OVERRIDE, so it
// searches for the program with the user's file permissions, and the program inherits no capabilities. It does nothing
// for root. Only PID 1 needs capabilities, to signal every process in the container and to write files owned by root.
func DropCapabilities() error {
	if os.Getuid() == 0 {
		return nil
	}

	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var sets [2]unix.CapUserData // capabilities 0-31 and 32-63
	if err := unix.Capget(&header, &sets[0]); err != nil {
		return fmt.Errorf("read capabilities: %w", err)
	}

	// Clearing the inheritable set makes the kernel drop the ambient capabilities too.
	sets[0].Inheritable = 0
	sets[1].Inheritable = 0
	sets[0].Effective &^= 1 << unix.CAP_DAC_OVERRIDE
	if err := unix.Capset(&header, &sets[0]); err != nil {
		return fmt.Errorf("drop capabilities: %w", err)
	}
	return nil
}
