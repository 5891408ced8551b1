package pid1

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// DropCapabilities makes the current thread find programs with the rights of the user, and keeps these programs from
// inheriting capabilities, unless the user is root. Only init needs its capabilities, to signal all processes of the
// container and to link the libraries of the GPU driver.
func DropCapabilities() error {
	if os.Getuid() == 0 {
		return nil
	}
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var sets [2]unix.CapUserData
	if err := unix.Capget(&header, &sets[0]); err != nil {
		return fmt.Errorf("read the capabilities: %w", err)
	}
	sets[0].Inheritable, sets[1].Inheritable = 0, 0 // the kernel drops the ambient capabilities too
	sets[0].Effective &^= 1 << unix.CAP_DAC_OVERRIDE
	if err := unix.Capset(&header, &sets[0]); err != nil {
		return fmt.Errorf("drop capabilities: %w", err)
	}
	return nil
}
