// Package pty starts processes in pseudoterminals.
package pty

import (
	"fmt"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"
)

// Start starts cmd in a new pseudoterminal and returns the master side. The caller must set cmd.SysProcAttr.Setsid. If
// nameVariable isn't empty, it names an environment variable to set to the terminal's path.
func Start(cmd *exec.Cmd, size WindowSize, nameVariable string) (master *os.File, err error) {
	master, terminal, err := openPTY()
	if err != nil {
		return nil, err
	}
	defer terminal.Close()

	_ = size.Apply(master) // the terminal works without a size
	cmd.Stdin = terminal
	cmd.Stdout = terminal
	cmd.Stderr = terminal
	if nameVariable != "" {
		cmd.Env = append(cmd.Env, nameVariable+"="+terminal.Name())
	}

	cmd.SysProcAttr.Setctty = true
	if err := cmd.Start(); err != nil {
		master.Close()
		return nil, err
	}
	return master, nil
}

// openPTY opens a pseudoterminal. Closing the master interrupts any blocked reads from it.
func openPTY() (master, terminal *os.File, err error) {
	master, err = os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, nil, err
	}

	// Unlock the terminal side and get its number, like unlockpt(3) and ptsname(3).
	var number int
	err = WithFD(master, func(fd int) error {
		if err := unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0); err != nil {
			return err
		}
		number, err = unix.IoctlGetInt(fd, unix.TIOCGPTN)
		return err
	})
	if err == nil {
		terminal, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	}
	if err != nil {
		master.Close()
		return nil, nil, fmt.Errorf("open pty: %w", err)
	}
	return master, terminal, nil
}

// WindowSize is a terminal size as in RFC 4254, sections 6.2 and 6.7.
type WindowSize struct {
	Columns, Rows, Width, Height uint32
}

// Apply sets the size of a pseudoterminal.
func (w WindowSize) Apply(master *os.File) error {
	return WithFD(master, func(fd int) error {
		return unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{
			Row:    uint16(w.Rows),
			Col:    uint16(w.Columns),
			Xpixel: uint16(w.Width),
			Ypixel: uint16(w.Height),
		})
	})
}

// WithFD calls action with the file's descriptor. Unlike File.Fd, it leaves the file in non-blocking mode, which is
// needed for deadlines to work and for Close to interrupt blocked reads.
func WithFD(file *os.File, action func(fd int) error) error {
	raw, err := file.SyscallConn()
	if err != nil {
		return err
	}

	var actionErr error
	if err := raw.Control(func(fd uintptr) { actionErr = action(int(fd)) }); err != nil {
		return err
	}
	return actionErr
}
