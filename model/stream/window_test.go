package stream

import (
	"bytes"
	"testing"
)

// read reads n bytes from a window and returns the credit for the sender.
func read(t *testing.T, w *receiveWindow, n int) (credit int) {
	t.Helper()
	for n > 0 {
		unread, err := w.next()
		if err != nil {
			t.Fatal(err)
		}
		took := min(n, len(unread))
		credit += w.advance(took)
		n -= took
	}
	return credit
}

func TestReceiveWindowLimits(t *testing.T) {
	w := newReceiveWindow()
	if err := w.fill(bytes.NewReader(make([]byte, Window))); err != nil {
		t.Errorf("a full window: %v", err)
	}
	if err := w.fill(bytes.NewReader(make([]byte, 1))); err == nil {
		t.Error("a byte more than the window was accepted")
	}
	for _, c := range []struct{ read, credit int }{{Window/4 - 1, 0}, {1, Window / 4}, {Window / 4, Window / 4}, {1, 0}} {
		if credit := read(t, w, c.read); credit != c.credit {
			t.Errorf("after reading %d bytes: an update of %d bytes, want %d", c.read, credit, c.credit)
		}
	}
}

// A window grows for a reader that is faster than the sender, up to MaxWindow, as long as the windows of all
// sessions need less than maxExtraWindows.
func TestReceiveWindowGrows(t *testing.T) {
	before := extraWindows.Load()
	w := newReceiveWindow()
	received, credits := 0, Window
	for range 100 {
		if err := w.fill(bytes.NewReader(make([]byte, Window/4))); err != nil {
			t.Fatal(err)
		}
		received += Window / 4
		credits += read(t, w, Window/4)
	}
	if window := credits - (received - w.unacknowledged); w.size != MaxWindow || window != MaxWindow {
		t.Errorf("the window is %d, and the sender knows %d, want %d", w.size, window, MaxWindow)
	}
	if len(w.blocks) > 0 {
		t.Error("an empty window has buffers")
	}
	slow := newReceiveWindow()
	if err := slow.fill(bytes.NewReader(make([]byte, Window))); err != nil {
		t.Fatal(err)
	}
	if credit := read(t, slow, Window/2); credit != Window/2 {
		t.Errorf("the window of a slow reader grows: %d", credit)
	}
	extraWindows.Add(maxExtraWindows)
	if credit := read(t, slow, Window/2); credit != Window/2 {
		t.Errorf("a window grows although all windows have reached their limit: %d", credit)
	}
	extraWindows.Add(-maxExtraWindows)
	w.close(nil)
	slow.close(nil)
	if extraWindows.Load() != before {
		t.Error("a closed window still counts")
	}
}

func TestSendWindowLimits(t *testing.T) {
	w := newSendWindow()
	for _, c := range []struct{ want, reserved int }{{Window - 1, Window - 1}, {1, 1}} {
		if n, err := w.reserve(c.want); err != nil || n != c.reserved {
			t.Errorf("reserve(%d) gave %d, %v", c.want, n, err)
		}
	}
	w.add(5)
	if n, err := w.reserve(6); err != nil || n != 5 {
		t.Errorf("reserve(6) with 5 bytes left gave %d, %v", n, err)
	}
}
