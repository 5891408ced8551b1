//go:build unix

package prompt

import (
	"io"
	"os"
	"os/signal"

	"golang.org/x/sys/unix"
)

// hideInput turns off a terminal's echo until show is called.
func hideInput(terminal FileDescriptor) (show func(), err error) {
	fd := int(terminal.Fd())
	before, err := unix.IoctlGetTermios(fd, getTermios)
	if err != nil {
		return nil, err
	}
	show = func() { _ = unix.IoctlSetTermios(fd, setTermios, before) }

	// Turn off echo, but make sure that line editing, Ctrl-C and the Enter key work.
	hidden := *before
	hidden.Lflag &^= unix.ECHO
	hidden.Lflag |= unix.ICANON | unix.ISIG
	hidden.Iflag |= unix.ICRNL
	return show, unix.IoctlSetTermios(fd, setTermios, &hidden)
}

// EnableANSI does nothing, because Unix terminals always interpret escape sequences.
func EnableANSI(any) (restore func()) { return func() {} }

// rawKeys returns the terminal itself. Only Windows needs a special reader in raw mode.
func rawKeys(terminal io.Reader) io.Reader { return terminal }

// makeScreenRaw does nothing, because on Unix, raw mode already covers the terminal's output.
func makeScreenRaw(any) (restore func()) { return func() {} }

// WatchSize returns a channel that receives a value whenever the terminal may have been resized.
func WatchSize() (changed <-chan os.Signal, stop func()) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, unix.SIGWINCH)
	return signals, func() { signal.Stop(signals) }
}
