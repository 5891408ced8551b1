package pid1

import (
	"os"
	goruntime "runtime"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// This file gives a container's command the same PID on every start, as Docker does.
//
// That matters because a server that's killed leaves its PID file behind. Many servers, such as gunicorn, then refuse
// to start if that PID exists and isn't their own. The PID could belong to one of init's threads, since threads take
// their IDs from the same counter as processes, and the Go runtime starts them at unpredictable times. So init starts
// all of its threads first, and then advances the counter to a fixed value.

const (
	// commandPID is the PID of a container's command. The IDs below it are for the threads of runc, of the steps that
	// run before init, and of init.
	commandPID = 64

	// spareThreads is how many idle threads init keeps, so that the Go runtime doesn't have to start any later. They
	// count toward the container's limit on processes, which is at least 64.
	spareThreads = 4
)

// prepareCommandPID makes commandPID the PID of the next process. Call it right before starting the command. If it
// fails, the command just gets another PID.
func prepareCommandPID() {
	if os.Getpid() != 1 {
		return // the IDs are shared with other programs
	}
	if !hasPidfds() {
		return
	}

	goruntime.GOMAXPROCS(1) // otherwise, the number of threads depends on the node's CPUs
	startSpareThreads()

	// Setting the kernel's counter takes a capability that containers lack, so use up one ID at a time. The loop is
	// bounded in case the counter doesn't move.
	for range commandPID {
		last, ok := lastPID()
		if !ok || last >= commandPID-1 {
			return
		}
		skipPID()
	}
}

// hasPidfds reports whether the kernel supports file descriptors for processes, which takes Linux 5.3.
func hasPidfds() bool {
	fd, err := unix.PidfdOpen(os.Getpid(), 0)
	if err != nil {
		return false
	}

	_ = unix.Close(fd)
	return true
}

// skipPID uses up one ID without starting a process, which would take several times as long. It asks clone to store the
// child's pidfd at a null address. The kernel allocates the ID first, and then fails with EFAULT.
//
// Only call it if hasPidfds is true. Older kernels ignore CLONE_PIDFD, and would start a child on this thread's stack.
func skipPID() {
	const copyNothing = unix.CLONE_VM | unix.CLONE_FILES | unix.CLONE_FS | unix.CLONE_SIGHAND
	_, _, _ = unix.RawSyscall6(unix.SYS_CLONE, unix.CLONE_PIDFD|copyNothing, 0, 0, 0, 0, 0)
}

// startSpareThreads leaves the Go runtime with spareThreads idle threads. The runtime reuses them, and never ends them.
func startSpareThreads() {
	var locked, finished sync.WaitGroup
	locked.Add(spareThreads)
	for range spareThreads {
		finished.Go(func() {
			goruntime.LockOSThread()
			defer goruntime.UnlockOSThread()

			// Hold this thread until each of the other goroutines has one too.
			locked.Done()
			locked.Wait()
		})
	}
	finished.Wait()
}

// lastPID returns the newest process or thread ID in this PID namespace, which is the last field of /proc/loadavg.
func lastPID() (pid int, ok bool) {
	content, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return 0, false
	}

	_, field, _ := strings.CutLast(strings.TrimSpace(string(content)), " ")
	pid, err = strconv.Atoi(field)
	return pid, err == nil
}
