package fakecluster

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"

	"golang.org/x/sys/unix"

	"berth/model/process"
)

// runOnTerminal runs a process on a new pseudo-terminal.
func runOnTerminal(cmd *exec.Cmd, spec process.ExecSpec, streams process.ExecStreams) error {
	master, terminal, err := openTerminal()
	if err != nil {
		return err
	}

	done := make(chan struct{})
	var resizer sync.WaitGroup
	defer func() {
		close(done)
		resizer.Wait()
		master.Close()
	}()

	resize(master, spec.Size)
	cmd.Stdin = terminal
	cmd.Stdout = terminal
	cmd.Stderr = terminal
	err = cmd.Start()
	terminal.Close() // the child has its own copy
	if err != nil {
		return err
	}

	go func() {
		// The copy stops when the terminal closes or the client disconnects. Neither is an error.
		_, _ = io.Copy(master, streams.Stdin)
	}()
	resizer.Go(func() {
		for {
			select {
			case size := <-streams.Resize:
				resize(master, size)
			case <-done:
				return
			}
		}
	})

	// The copy stops with EIO once the last process has closed the terminal.
	_, _ = io.Copy(streams.Stdout, master)
	return cmd.Wait()
}

// resize sets the terminal's size on a best-effort basis.
func resize(master *os.File, size process.TerminalSize) {
	_ = unix.IoctlSetWinsize(int(master.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: size.Rows, Col: size.Columns})
}

// openTerminal opens both ends of a new pseudo-terminal.
func openTerminal() (master, terminal *os.File, err error) {
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, nil, err
	}

	// Look up the terminal's number under /dev/pts and unlock it, as ptsname(3) and unlockpt(3) do.
	number, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	if err != nil {
		unix.Close(fd)
		return nil, nil, err
	}
	if err := unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0); err != nil {
		unix.Close(fd)
		return nil, nil, err
	}

	master = os.NewFile(uintptr(fd), "/dev/ptmx")
	terminal, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		master.Close()
	}
	return master, terminal, err
}
