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

// Run connects the terminal of this process to a kept terminal. If no holder has the name, Run starts a
// holder with the command.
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

	go func() {
		for range resized {
			_ = writeFrame(conn, frameResize, encodedSize()) // the copy below notices a broken connection
		}
	}()

	go func() {
		input := make([]byte, 4096)
		for {
			if n, err := os.Stdin.Read(input); err != nil || writeFrame(conn, frameInput, input[:n]) != nil {
				return
			}
		}
	}()

	_, _ = io.Copy(os.Stdout, conn) // escape sequences in the output (Mark) say why the connection has ended
	return nil
}

// End ends a kept terminal with its shell, and waits for the end. A missing terminal is not an error.
func End(name string) error {
	conn, err := dialHolder(name, frameEnd, nil)
	if errors.Is(err, unix.ECONNREFUSED) {
		return nil
	} else if err != nil {
		return fmt.Errorf("close terminal: %w", err)
	}
	defer func() { _ = conn.Close() }()
	_, _ = io.Copy(io.Discard, conn) // the holder sends nothing, and closes the connection at its end
	return nil
}

// terminalAddress returns the socket of a holder. An abstract socket needs no writable directory, belongs to the network
// namespace of the container, and ends with the holder.
func terminalAddress(name string) *net.UnixAddr {
	return &net.UnixAddr{Net: "unix", Name: "@berth-terminal-" + name}
}

// checkPeer refuses a process of another user of the container, because an abstract socket has no permissions.
func checkPeer(conn *net.UnixConn) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	var peer *unix.Ucred
	var failure error
	err = raw.Control(func(fd uintptr) { peer, failure = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	if err = errors.Join(err, failure); err == nil && int(peer.Uid) != os.Geteuid() {
		err = fmt.Errorf("terminal belongs to another user in the container (UID %d)", peer.Uid)
	}
	return err
}

func dialHolder(name string, kind byte, content []byte) (*net.UnixConn, error) {
	conn, err := net.DialUnix("unix", nil, terminalAddress(name))
	if err != nil {
		return nil, err
	}

	if err = checkPeer(conn); err == nil {
		err = writeFrame(conn, kind, content)
	}

	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}

// startHolder starts a holder unless a holder has the name already. The client creates the socket for the holder, so
// that only one of two simultaneous clients starts a holder, and both clients can connect at once.
func startHolder(name string, command []string) error {
	listener, err := net.ListenUnix("unix", terminalAddress(name))
	if errors.Is(err, unix.EADDRINUSE) {
		return nil
	} else if err != nil {
		return err
	}
	defer func() { _ = listener.Close() }()

	socket, err := listener.File()
	if err != nil {
		return err
	}
	defer socket.Close()

	columns, rows, _ := term.GetSize(0)
	holder := exec.Command("/proc/self/exe", append([]string{"terminal-holder", strconv.Itoa(columns), strconv.Itoa(rows)}, command...)...)
	holder.Args[0] = os.Args[0]
	holder.ExtraFiles = []*os.File{socket}
	holder.SysProcAttr = &unix.SysProcAttr{Setsid: true} // the end of a connection sends SIGHUP to the group of the client
	return holder.Start()
}

func encodedSize() []byte {
	columns, rows, _ := term.GetSize(0) // an unknown size is 0
	return binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(nil, uint16(columns)), uint16(rows))
}
