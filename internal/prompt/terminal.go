package prompt

import (
	"fmt"
	"io"

	"golang.org/x/term"
)

// FileDescriptor is a stream with a descriptor of the operating system.
type FileDescriptor interface{ Fd() uintptr }

// IsTerminal reports whether the stream is a terminal.
func IsTerminal(stream any) bool {
	f, ok := stream.(FileDescriptor)
	return ok && term.IsTerminal(int(f.Fd()))
}

// MakeRaw puts a terminal in raw mode until restore is called. keys then has all that is typed, ^C and ^Z included.
// input must be a terminal, and screen is the stream on which the terminal shows text.
func MakeRaw(input io.Reader, screen any) (keys io.Reader, restore func(), err error) {
	fd := int(input.(FileDescriptor).Fd())
	before, err := term.MakeRaw(fd)
	if err != nil {
		return nil, nil, fmt.Errorf("set terminal to raw mode: %w", err)
	}
	restoreScreen := makeScreenRaw(screen)
	return rawKeys(input), func() {
		restoreScreen()
		_ = term.Restore(fd, before) // the command's result matters more than this error
	}, nil
}
