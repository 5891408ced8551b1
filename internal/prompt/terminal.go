package prompt

import (
	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

// FileDescriptor is a stream with a descriptor of the operating system.
type FileDescriptor interface{ Fd() uintptr }

// IsTerminal reports whether the stream is a terminal.
func IsTerminal(stream any) bool {
	f, ok := stream.(FileDescriptor)
	return ok && term.IsTerminal(int(f.Fd()))
}

// hideInput makes a terminal hide what is typed, until the returned function is called.
func hideInput(terminal FileDescriptor) (show func(), err error) {
	fd := int(terminal.Fd())
	before, err := unix.IoctlGetTermios(fd, getTermios)
	if err != nil {
		return nil, err
	}
	hidden := *before
	hidden.Lflag = hidden.Lflag&^unix.ECHO | unix.ICANON | unix.ISIG
	hidden.Iflag |= unix.ICRNL
	return func() { _ = unix.IoctlSetTermios(fd, setTermios, before) }, unix.IoctlSetTermios(fd, setTermios, &hidden)
}
