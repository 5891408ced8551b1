package terminal

import (
	"bytes"
	"crypto/rand"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"berth/guest/pty"
)

// startKeptTerminal serves a script in a kept terminal, and returns the holder and a function that attaches a client.
func startKeptTerminal(t *testing.T, script string) (*holder, func() net.Conn) {
	t.Helper()
	name := rand.Text()
	listener, err := net.ListenUnix("unix", terminalAddress(name))
	if err != nil {
		t.Fatal(err)
	}
	h := newHolder([]string{"sh", "-c", script}, pty.WindowSize{Columns: 80, Rows: 24}, time.Hour)
	go h.serve(listener)
	t.Cleanup(func() { h.hangUp(); h.finish() })
	return h, func() net.Conn {
		conn, err := dialHolder(name, frameAttach, []byte{0, 100, 0, 30})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return conn
	}
}

// readUntil returns the output up to the end of a text.
func readUntil(t *testing.T, conn net.Conn, text string) string {
	t.Helper()
	_ = conn.SetReadDeadline(time.Now().Add(5 * time.Minute))
	var seen bytes.Buffer
	for !bytes.HasSuffix(seen.Bytes(), []byte(text)) {
		if _, err := io.CopyN(&seen, conn, 1); err != nil {
			t.Fatalf("no %q after %q: %v", text, seen.String(), err)
		}
	}
	return seen.String()
}

func TestKeptTerminalMovesToTheNextClient(t *testing.T) {
	_, attach := startKeptTerminal(t, `read a; echo "first $a"; read b; echo "$a $b $(stty size)"; exit 3`)
	first := attach()
	_ = writeFrame(first, frameInput, []byte("one\n"))
	readUntil(t, first, "first one")
	second := attach()
	readUntil(t, first, string(Mark("moved")))
	if replay := readUntil(t, second, string(Mark("replayed"))); !strings.Contains(replay, "first one") {
		t.Errorf("the second client sees %q", replay)
	}
	_ = writeFrame(second, frameInput, []byte("two\n"))
	readUntil(t, second, "one two 30 100")
	readUntil(t, second, string(Mark("ended;3")))
}

// A client that reads nothing doesn't stop the program, and the output of the ended shell waits for the next client.
func TestKeptTerminalOutlastsAStalledClient(t *testing.T) {
	h, attach := startKeptTerminal(t, `printf '\033[?2004;1049h\033[?25l\033[?25h'; read a; head -c 3000000 /dev/zero; echo last`)
	setTimeout := func(timeout time.Duration) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.stallTimeout = timeout
	}
	readUntil(t, attach(), string(Mark("replayed")))
	setTimeout(time.Millisecond)
	_, _ = h.master.WriteString("\n")
	<-h.shellEnded
	setTimeout(time.Hour)
	second := attach()
	start := readUntil(t, second, "\x00")
	rest := make([]byte, maxScrollback/2-1)
	_, err := io.ReadFull(second, rest)
	end := readUntil(t, second, string(Mark("ended;0")))
	if start != "\x1b[?1049h\x1b[?2004h\x1b[?25h\x00" || err != nil || !strings.Contains(end, "last") || len(rest)+len(end) > maxScrollback+100 {
		t.Errorf("the replay begins with %q, has %d bytes, and ends with %q: %v", start, len(rest)+len(end), strings.TrimLeft(end, "\x00"), err)
	}
	<-h.done
}

func TestEndKillsAShellThatIgnoresTheHangUp(t *testing.T) {
	h, attach := startKeptTerminal(t, `trap '' HUP; echo ready; exec sleep 1000`)
	conn := attach()
	readUntil(t, conn, "ready")
	name := strings.TrimPrefix(conn.RemoteAddr().String(), terminalAddress("").Name)
	for range 2 { // the second call finds no terminal
		if err := End(name); err != nil {
			t.Fatal(err)
		}
	}
	readUntil(t, conn, string(Mark("ended;137")))
	<-h.done
}
