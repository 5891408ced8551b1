// Package terminal runs inside a container and manages terminals opened from the web UI. A holder process owns the
// shell and its recent output, so terminals survive disconnects.
package terminal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"strconv"

	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

// Run acts as the holder's client: it connects this process's terminal to the named persistent terminal. If no such
// terminal exists yet, Run starts a holder that runs command.
func Run(name string, command []string) error {
	if _, err := term.MakeRaw(0); err != nil {
		return fmt.Errorf("persistent terminals require a TTY: %w", err)
	}

	// When the container stops, PID 1 writes the reason to all terminals. TIOCEXCL keeps it from opening this terminal,
	// so that the user sees the reason only once, through the holder's terminal.
	_ = unix.IoctlSetInt(0, unix.TIOCEXCL, 0)

	resized := make(chan os.Signal, 1)
	signal.Notify(resized, unix.SIGWINCH)

	if err := startHolder(name, command); err != nil {
		return fmt.Errorf("start terminal: %w", err)
	}

	conn, err := dialHolder(name, frameAttach, encodedSize())
	if err != nil {
		return fmt.Errorf("open terminal: %w", err)
	}
	defer func() { _ = conn.Close() }()

	// Forward window size changes and keyboard input to the holder.
	go func() {
		for range resized {
			_ = writeFrame(conn, frameResize, encodedSize()) // the copy below notices a broken connection
		}
	}()

	go func() {
		input := make([]byte, 4096)
		for {
			n, err := os.Stdin.Read(input)
			if err != nil {
				return
			}
			if err := writeFrame(conn, frameInput, input[:n]); err != nil {
				return
			}
		}
	}()

	// The error doesn't matter, because the holder's own output tells the web UI why the connection closed (see Mark).
	_, _ = io.Copy(os.Stdout, conn)
	return nil
}

// End terminates a persistent terminal and its shell, and waits for them to exit. A missing terminal isn't an error.
func End(name string) error {
	conn, err := dialHolder(name, frameEnd, nil)
	if errors.Is(err, unix.ECONNREFUSED) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("close terminal: %w", err)
	}
	defer func() { _ = conn.Close() }()

	_, _ = io.Copy(io.Discard, conn) // the holder sends nothing, and closes the connection when it's done
	return nil
}

// terminalAddress returns the address of a holder's socket. It's an abstract socket, which needs no writable
// directory, is private to the container's network namespace, and disappears when the holder exits.
func terminalAddress(name string) *net.UnixAddr {
	return &net.UnixAddr{Net: "unix", Name: "@berth-terminal-" + name}
}

// checkPeer returns an error if the peer runs as another user. Abstract sockets have no permissions to prevent that.
func checkPeer(conn *net.UnixConn) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}

	var peer *unix.Ucred
	var sockoptErr error
	controlErr := raw.Control(func(fd uintptr) {
		peer, sockoptErr = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	})
	if err := errors.Join(controlErr, sockoptErr); err != nil {
		return err
	}

	if int(peer.Uid) != os.Geteuid() {
		return fmt.Errorf("terminal belongs to another user in the container (UID %d)", peer.Uid)
	}
	return nil
}

// dialHolder connects to the named holder and sends it the first frame.
func dialHolder(name string, kind byte, content []byte) (*net.UnixConn, error) {
	conn, err := net.DialUnix("unix", nil, terminalAddress(name))
	if err != nil {
		return nil, err
	}

	if err := checkPeer(conn); err != nil {
		_ = conn.Close()
		return nil, err
	}
	if err := writeFrame(conn, kind, content); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}

// startHolder starts the named holder unless it's already running. The client creates the holder's socket, so that if
// two clients race, only one starts a holder and both can connect right away.
func startHolder(name string, command []string) error {
	listener, err := net.ListenUnix("unix", terminalAddress(name))
	if errors.Is(err, unix.EADDRINUSE) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = listener.Close() }()

	socket, err := listener.File()
	if err != nil {
		return err
	}
	defer socket.Close()

	columns, rows, _ := term.GetSize(0) // an unknown size is 0
	args := []string{"terminal-holder", strconv.Itoa(columns), strconv.Itoa(rows)}
	args = append(args, command...)

	holder := exec.Command("/proc/self/exe", args...)
	holder.Args[0] = os.Args[0]
	holder.ExtraFiles = []*os.File{socket}
	// The holder needs its own session, because the client's process group gets SIGHUP when the connection closes.
	holder.SysProcAttr = &unix.SysProcAttr{Setsid: true}
	return holder.Start()
}

// encodedSize returns the size of this process's terminal as a frameResize payload.
func encodedSize() []byte {
	columns, rows, _ := term.GetSize(0) // an unknown size is 0
	payload := binary.BigEndian.AppendUint16(nil, uint16(columns))
	return binary.BigEndian.AppendUint16(payload, uint16(rows))
}
