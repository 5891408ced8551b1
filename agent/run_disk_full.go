package agent

import (
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sys/unix"

	"berth/runtime"
)

// A full disk on the node is never the run's fault. Whichever step of a start it interrupts, the run waits until
// there's space. The wait is free, has no timeout, and doesn't count toward the run's max duration.

// A filesystem counts as full if it has less than this free.
const (
	minFreeBytes  = 4 << 20
	minFreeInodes = 32
)

// isFilesystemFull reports whether the filesystem that holds dir is out of space or inodes. It returns false if that
// can't be measured.
func isFilesystemFull(dir string) bool {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		return false
	}

	// Some filesystems, such as Btrfs, have no fixed number of inodes, and report 0.
	outOfInodes := stat.Files > 0 && stat.Ffree < minFreeInodes
	return outOfInodes || int64(stat.Bavail)*stat.Bsize < minFreeBytes
}

// isDiskFull reports whether the node's data directory, or the disk that holds its volumes, is full right now.
func (a *Agent) isDiskFull() bool { return a.disk.IsFull() || isFilesystemFull(a.cfg.Dir) }

// isCausedByFullDisk reports whether a step of the run's start failed because one of the node's disks is full.
func (r *runner) isCausedByFullDisk(err error) bool {
	if errors.Is(err, runtime.ErrTooLarge) || errors.Is(err, runtime.ErrInvalid) {
		return false // free space wouldn't help
	}

	// A full disk causes all kinds of errors, such as a missing file that couldn't be written earlier.
	if r.agent.isDiskFull() {
		return true
	}

	// Otherwise the disk has been freed since, or it's another one, such as containerd's. Other programs pass the
	// kernel's error on as text. But the run's own volume gives the same error, and only its user can free that.
	noSpace := errors.Is(err, runtime.ErrNoSpace) || strings.Contains(err.Error(), unix.ENOSPC.Error())
	return noSpace && !isFilesystemFull(r.progress.diskDir)
}

// awaitDiskSpace reports that the run is waiting for disk space, and schedules a retry of action. err is the error that
// the full disk caused.
func (r *runner) awaitDiskSpace(in input, action string, err error) {
	r.progress.awaitsDiskSpace = true
	r.failingSince = 0 // the wait doesn't count toward the timeout of any other failure

	message := fmt.Sprintf("waiting for disk space on node %s (not charged): %v", r.agent.cfg.Facts.Name, r.redact(err))
	r.reportDelay(in, reasonNoSpace, message+". To see what fills the disk: berth df")
	r.retryLater(action, err)
	r.makeDiskSpace()
}

// makeDiskSpace deletes the images and caches that no run is using, and puts off the run's next attempt.
func (r *runner) makeDiskSpace() {
	r.agent.collector.RemoveImages()
	r.agent.caches.EvictAll()
	r.progress.retryAt = r.agent.cfg.Boottime() + noSpaceDelay
}
