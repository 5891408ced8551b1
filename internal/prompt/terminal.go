package prompt

import (
	"fmt"
	"io"

	"golang.org/x/term"
)

// FileDescriptor is a stream that is backed by an operating system file descriptor.
type FileDescriptor interface{ Fd() uintptr }

// IsTerminal reports whether the stream is a terminal.
func IsTerminal(stream any) bool {
	f, ok := stream.(FileDescriptor)
	return ok && term.IsTerminal(int(f.Fd()))
}

// MakeRaw puts a terminal in raw mode until restore is called. keys delivers every keystroke, including ^C and ^Z.
// input must be a terminal, and screen is the terminal's output stream.
func MakeRaw(input io.Reader, screen any) (keys io.Reader, restore func(), err error) {
	fd := int(input.(FileDescriptor).Fd())
	before, err := term.MakeRaw(fd)
	if err != nil {
		return nil, nil, fmt.Errorf("set terminal to raw mode: %w", err)
	}

	restoreScreen := makeScreenRaw(screen)
	restore = func() {
		restoreScreen()
		_ = term.Restore(fd, before) // the command's result matters more than this error
	}
	return rawKeys(input), restore, nil
}
