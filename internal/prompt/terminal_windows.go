package prompt

import (
	"encoding/binary"
	"io"
	"time"

	"golang.org/x/sys/windows"
	"golang.org/x/text/encoding/unicode"
)

// hideInput makes a console hide what is typed, until the returned function is called.
func hideInput(console FileDescriptor) (show func(), err error) {
	return changeMode(console, windows.ENABLE_LINE_INPUT|windows.ENABLE_PROCESSED_INPUT, windows.ENABLE_ECHO_INPUT)
}

// EnableANSI makes a console interpret escape sequences. Other streams don't change.
func EnableANSI(screen any) (restore func()) {
	restore, _ = changeMode(screen, windows.ENABLE_PROCESSED_OUTPUT|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING, 0)
	return restore
}

// makeScreenRaw makes a line feed keep the column, as programs with a full screen expect. Other streams don't change.
func makeScreenRaw(screen any) (restore func()) {
	restore, _ = changeMode(screen, windows.DISABLE_NEWLINE_AUTO_RETURN, 0)
	return restore
}

// rawKeys reads a console without package os, which takes ^Z for the end of the input.
func rawKeys(console io.Reader) io.Reader {
	return unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM).NewDecoder().Reader(utf16Console(console.(FileDescriptor).Fd()))
}

type utf16Console windows.Handle

func (c utf16Console) Read(p []byte) (int, error) {
	var units [1024]uint16
	var n uint32
	if err := windows.ReadConsole(windows.Handle(c), &units[0], uint32(min(len(units), len(p)/2)), &n, nil); err != nil {
		return 0, err
	}
	return binary.Encode(p, binary.LittleEndian, units[:n])
}

// changeMode sets and clears bits in the mode of a console. restore can also be called after an error.
func changeMode(stream any, on, off uint32) (restore func(), err error) {
	console, before := windows.InvalidHandle, uint32(0)
	if f, ok := stream.(FileDescriptor); ok {
		console = windows.Handle(f.Fd())
	}
	if err := windows.GetConsoleMode(console, &before); err != nil || before&^off|on == before {
		return func() {}, err
	}
	return func() { _ = windows.SetConsoleMode(console, before) }, windows.SetConsoleMode(console, before&^off|on)
}

// WatchSize returns a channel that gets a value when the size of the console may have changed. Windows has no signal for that.
func WatchSize() (changed <-chan time.Time, stop func()) {
	ticker := time.NewTicker(200 * time.Millisecond)
	return ticker.C, ticker.Stop
}
