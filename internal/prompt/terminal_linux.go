package prompt

import "golang.org/x/sys/unix"

// These are the ioctl requests that read and change a terminal's settings.
const (
	getTermios = unix.TCGETS
	setTermios = unix.TCSETS
)
