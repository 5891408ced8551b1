package main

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

// A kept terminal outlives its connection. Two processes in the container implement a kept terminal: the holder has the
// pseudoterminal with the shell and remembers the output, and berthd starts a client for each connection. The holder
// doesn't depend on berthd, and its memory counts for the container. The client sends frames to the holder, and copies
// the answer to its standard output.

// The kinds of frames. A frame is the kind, the length of the content as a big-endian uint16, and the content.
const (
	frameAttach = 'a' // first frame of a client that shows the terminal; content as in frameResize
	frameEnd    = 'e' // only frame of a client that ends the shell
	frameResize = 'r' // columns and rows, each a big-endian uint16
	frameInput  = 'i'
)

func writeFrame(w io.Writer, kind byte, content []byte) error {
	_, err := w.Write(append(binary.BigEndian.AppendUint16([]byte{kind}, uint16(len(content))), content...))
	return err
}

func readFrame(r io.Reader) (kind byte, content []byte, err error) {
	var header [3]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return 0, nil, err
	}
	content = make([]byte, binary.BigEndian.Uint16(header[1:]))
	_, err = io.ReadFull(r, content)
	return header[0], content, err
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
		err = fmt.Errorf("the terminal belongs to the user %d of the container", peer.Uid)
	}
	return err
}

// runTerminal connects the terminal of this process to a kept terminal. If no holder has the name, runTerminal starts a
// holder with the command.
func runTerminal(name string, command []string) error {
	if _, err := term.MakeRaw(0); err != nil {
		return fmt.Errorf("a kept terminal needs a terminal: %w", err)
	}
	// notifyTerminals then writes only to the terminal of the holder, so that the notice isn't shown twice.
	_ = unix.IoctlSetInt(0, unix.TIOCEXCL, 0)
	resized := make(chan os.Signal, 1)
	signal.Notify(resized, unix.SIGWINCH)
	if err := startHolder(name, command); err != nil {
		return fmt.Errorf("start the terminal: %w", err)
	}
	conn, err := dialHolder(name, frameAttach, encodedSize())
	if err != nil {
		return fmt.Errorf("open the terminal: %w", err)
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
	_, _ = io.Copy(os.Stdout, conn) // the marks in the output say why the connection has ended
	return nil
}

// endTerminal ends a kept terminal with its shell, and waits for the end. A missing terminal is not an error.
func endTerminal(name string) error {
	conn, err := dialHolder(name, frameEnd, nil)
	if errors.Is(err, unix.ECONNREFUSED) {
		return nil
	} else if err != nil {
		return fmt.Errorf("end the terminal: %w", err)
	}
	defer func() { _ = conn.Close() }()
	_, _ = io.Copy(io.Discard, conn) // the holder sends nothing, and closes the connection at its end
	return nil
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
	holder.Args[0], holder.ExtraFiles = os.Args[0], []*os.File{socket}
	holder.SysProcAttr = &unix.SysProcAttr{Setsid: true} // the end of a connection sends SIGHUP to the group of the client
	return holder.Start()
}

func encodedSize() []byte {
	columns, rows, _ := term.GetSize(0) // an unknown size is 0
	return binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(nil, uint16(columns)), uint16(rows))
}
