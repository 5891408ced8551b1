package prompt

import (
	"encoding/binary"
	"io"
	"time"

	"golang.org/x/sys/windows"
	"golang.org/x/text/encoding/unicode"
)

// hideInput turns off a console's echo until show is called.
func hideInput(console FileDescriptor) (show func(), err error) {
	return changeMode(console, windows.ENABLE_LINE_INPUT|windows.ENABLE_PROCESSED_INPUT, windows.ENABLE_ECHO_INPUT)
}

// EnableANSI makes a console interpret escape sequences. It does nothing if screen isn't a console.
func EnableANSI(screen any) (restore func()) {
	restore, _ = changeMode(screen, windows.ENABLE_PROCESSED_OUTPUT|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING, 0)
	return restore
}

// makeScreenRaw makes a line feed move the cursor down without returning it to the first column, which is what
// full-screen programs expect. It does nothing if screen isn't a console.
func makeScreenRaw(screen any) (restore func()) {
	restore, _ = changeMode(screen, windows.DISABLE_NEWLINE_AUTO_RETURN, 0)
	return restore
}

// rawKeys reads from a console directly, because package os treats ^Z as the end of input.
func rawKeys(console io.Reader) io.Reader {
	handle := console.(FileDescriptor).Fd()
	decoder := unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM).NewDecoder()
	return decoder.Reader(utf16Console(handle))
}

// utf16Console reads a console's input as little-endian UTF-16.
type utf16Console windows.Handle

func (c utf16Console) Read(p []byte) (int, error) {
	var units [1024]uint16
	var n uint32
	limit := uint32(min(len(units), len(p)/2))
	if err := windows.ReadConsole(windows.Handle(c), &units[0], limit, &n, nil); err != nil {
		return 0, err
	}
	return binary.Encode(p, binary.LittleEndian, units[:n])
}

// changeMode sets and clears bits in a console's mode. It's safe to call restore even after an error.
func changeMode(stream any, on, off uint32) (restore func(), err error) {
	console := windows.InvalidHandle
	if f, ok := stream.(FileDescriptor); ok {
		console = windows.Handle(f.Fd())
	}

	var before uint32
	if err := windows.GetConsoleMode(console, &before); err != nil {
		return func() {}, err
	}
	after := (before &^ off) | on
	if after == before {
		return func() {}, nil
	}

	restore = func() { _ = windows.SetConsoleMode(console, before) }
	return restore, windows.SetConsoleMode(console, after)
}

// WatchSize returns a channel that receives a value whenever the console may have been resized. It's a ticker, because
// Windows has no signal for that.
func WatchSize() (changed <-chan time.Time, stop func()) {
	ticker := time.NewTicker(200 * time.Millisecond)
	return ticker.C, ticker.Stop
}
