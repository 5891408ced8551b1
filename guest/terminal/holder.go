package terminal

import (
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"os/exec"
	goruntime "runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"berth/guest/pty"
	"berth/runtime/diagnose"
)

const (
	// stallTimeout is how long the holder waits for a client that has stopped reading. Meanwhile, the terminal's
	// processes are blocked, and the berth server can take minutes to notice that a laptop was closed.
	stallTimeout = 10 * time.Second
	// hangUpGrace is how long a shell has to exit after its terminal is closed.
	hangUpGrace = 2 * time.Second
	// outputChunk is the most output that is read or written at once, in bytes.
	outputChunk = 32 << 10
)

// Mark encodes a message from the holder to the web UI, where web/src/screens/instance/shell.ts reads it. The message
// is an operating system command (ECMA-48), which other terminal emulators ignore.
func Mark(text string) []byte { return []byte("\x1b]7180;" + text + "\a") }

// holder is the process in a container that keeps a web UI terminal alive between connections, as tmux does.
// It owns the shell's pseudoterminal and recent output, and serves one client at a time.
type holder struct {
	shell        *exec.Cmd
	master       *os.File // the holder's end of the pseudoterminal, or nil if the shell couldn't start
	stallTimeout time.Duration
	done         chan struct{} // closed when the terminal is no longer needed
	finish       func()        // closes done
	shellEnded   chan struct{} // closed when the shell has exited and its output has been read

	mu     sync.Mutex
	output scrollback
	// client is the attached client, or nil if there is none.
	client net.Conn
	// endMark is the Mark that tells the web UI the shell's exit code. It's nil while the shell is running.
	endMark []byte
}

// RunHolder serves a persistent terminal on the listening socket that it inherits as file descriptor 3.
func RunHolder(columns, rows string, command []string) error {
	goruntime.GOMAXPROCS(1) // threads count toward the container's process limit
	debug.SetGCPercent(20)  // collect garbage more often to save memory

	socket := os.NewFile(3, "socket")
	listener, err := net.FileListener(socket)
	socket.Close() // the shell must not inherit the socket
	if err != nil {
		return err
	}

	// The numbers come from startHolder. A size of 0 means unknown.
	width, _ := strconv.ParseUint(columns, 10, 16)
	height, _ := strconv.ParseUint(rows, 10, 16)
	size := pty.WindowSize{Columns: uint32(width), Rows: uint32(height)}

	h := newHolder(command, size, stallTimeout)
	h.serve(listener.(*net.UnixListener))
	return nil
}

// newHolder starts the shell. If that fails, the error becomes the terminal's output.
func newHolder(command []string, size pty.WindowSize, stallTimeout time.Duration) *holder {
	h := &holder{
		shell:        exec.Command(command[0], command[1:]...),
		stallTimeout: stallTimeout,
		done:         make(chan struct{}),
		shellEnded:   make(chan struct{}),
	}
	h.finish = sync.OnceFunc(func() { close(h.done) })

	h.shell.SysProcAttr = &unix.SysProcAttr{Setsid: true}
	var err error
	h.master, err = pty.Start(h.shell, size, "")
	if err != nil {
		h.show(fmt.Appendf(nil, "berth: can't start shell: %v\r\n", err))
		h.recordEnd(1)
		return h
	}

	// Store the shell's output and pass it on to the client.
	var output sync.WaitGroup
	output.Go(func() {
		chunk := make([]byte, outputChunk)
		for {
			n, err := h.master.Read(chunk)
			h.show(chunk[:n])
			if err != nil {
				return
			}
		}
	})

	// When the shell exits, collect its remaining output and record its exit code.
	go func() {
		_ = h.shell.Wait() // the result is read from ProcessState below

		// A background process may keep the terminal open, so interrupt the reader instead of waiting for EOF.
		_ = h.master.SetReadDeadline(time.Now())
		output.Wait()
		h.showRest()
		h.master.Close()

		status := unix.WaitStatus(h.shell.ProcessState.Sys().(syscall.WaitStatus))
		h.recordEnd(diagnose.ShellCode(status))
	}()
	return h
}

// showRest shows the output that's still in the kernel's buffers, without waiting for more.
func (h *holder) showRest() {
	_ = pty.WithFD(h.master, func(fd int) error { // fails only after hangUp
		chunk := make([]byte, outputChunk)
		// A read returns at most 4 KiB and the buffers hold less than 256 KiB, so this many reads empty them.
		const maxReads = 64
		for range maxReads {
			n, _ := unix.Read(fd, chunk)
			if n <= 0 {
				break
			}
			h.show(chunk[:n])
		}
		return nil
	})
}

// serve accepts clients until one of them has seen the shell exit, or has terminated it. That way the final output
// isn't lost if the shell exits while no client is attached.
func (h *holder) serve(listener *net.UnixListener) {
	go func() {
		for {
			conn, err := listener.AcceptUnix()
			if err != nil {
				return
			}
			go h.serveClient(conn, listener)
		}
	}()

	<-h.done
	_ = listener.Close()
}

// serveClient handles the frames that a client sends, until the client disconnects or terminates the shell.
func (h *holder) serveClient(conn *net.UnixConn, listener net.Listener) {
	defer func() { _ = conn.Close() }()
	if err := checkPeer(conn); err != nil {
		return
	}

	for {
		kind, content, err := readFrame(conn)
		if err != nil {
			h.detach(conn)
			return
		}

		switch kind {
		case frameAttach:
			h.attach(conn, content)
		case frameResize:
			h.resize(content, 0)
		case frameInput:
			_, _ = h.master.Write(content) // fails only after the shell has exited
		case frameEnd:
			listener.Close() // free the address, so that the next client starts a new holder and shell
			h.hangUp()
			h.finish()
			return
		}
	}
}

// attach makes conn the client and replays the stored output to it. It disconnects the previous client, whose
// connection may be dead.
func (h *holder) attach(conn net.Conn, size []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()

	// Tell the previous client that the terminal has moved to another connection.
	h.send(Mark("moved"))
	h.disconnect()
	h.client = conn

	h.send(h.output.modeSequences(), h.output.text, Mark("replayed"))
	if h.output.truncated {
		// The replay may not have drawn the whole screen. Briefly adding a row makes a full-screen program redraw.
		h.resize(size, 1)
	}
	h.resize(size, 0)
	h.sendEnd()
}

// detach disconnects conn, unless another client has already replaced it.
func (h *holder) detach(conn net.Conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.client == conn {
		h.disconnect()
	}
}

// resize sets the terminal to the size in a frameResize payload, plus extraRows.
func (h *holder) resize(payload []byte, extraRows uint32) {
	if len(payload) != 4 || h.master == nil {
		return
	}

	size := pty.WindowSize{
		Columns: uint32(binary.BigEndian.Uint16(payload)),
		Rows:    uint32(binary.BigEndian.Uint16(payload[2:])) + extraRows,
	}
	_ = size.Apply(h.master) // fails only after the shell has exited
}

// hangUp closes the terminal, which makes the kernel send SIGHUP, and waits for the shell to exit.
func (h *holder) hangUp() {
	_ = h.master.Close() // a nil file just returns os.ErrInvalid
	select {
	case <-h.shellEnded:
	case <-time.After(hangUpGrace):
		_ = h.shell.Process.Kill() // fails only if the shell has already exited
		<-h.shellEnded
	}
}

// show adds output to the scrollback and sends it to the client, if one is attached.
func (h *holder) show(output []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.output.add(output)
	h.send(output)
}

// recordEnd records the shell's exit code and sends it to the client, if one is attached.
func (h *holder) recordEnd(code int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.endMark = Mark("ended;" + strconv.Itoa(code))
	h.sendEnd()
	close(h.shellEnded)
}

// sendEnd sends endMark if the shell has exited, and stops the holder once a client has received it.
// The caller must hold mu.
func (h *holder) sendEnd() {
	if h.endMark == nil {
		return
	}
	h.send(h.endMark)
	if h.client != nil { // a failed send disconnects the client
		h.finish()
	}
}

// send writes to the client, and disconnects it if it has stopped reading. The caller must hold mu.
func (h *holder) send(parts ...[]byte) {
	for _, part := range parts {
		for chunk := range slices.Chunk(part, outputChunk) {
			if h.client == nil {
				return
			}
			// Ignore the error, because the Write below also fails if the connection is closed.
			_ = h.client.SetWriteDeadline(time.Now().Add(h.stallTimeout))
			if _, err := h.client.Write(chunk); err != nil {
				h.disconnect()
			}
		}
	}
}

// disconnect closes the client's connection, if any. The caller must hold mu.
func (h *holder) disconnect() {
	if h.client != nil {
		h.client.Close()
		h.client = nil
	}
}
