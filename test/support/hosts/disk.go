package hosts

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

// filler returns the path of the file that FillDisk writes.
func (h *Host) filler() string { return filepath.Join(h.Data(), "filler") }

// FillDisk fills the host's disk. It only works on a server-only host (see Config.ServersOnly), whose data directory is
// a small filesystem of its own.
func (h *Host) FillDisk() error {
	if !h.serverOnly {
		return errors.New("the node has no disk of its own")
	}

	f, err := os.Create(h.filler())
	if err != nil {
		return err
	}
	defer f.Close()

	// Write ever smaller blocks until not even one byte fits.
	block := make([]byte, 64<<10)
	for len(block) > 0 {
		_, err := f.Write(block)
		if errors.Is(err, syscall.ENOSPC) {
			block = block[:len(block)/2]
			continue
		}
		if err != nil {
			return fmt.Errorf("fill the disk of %s: %w", h.Name, err)
		}
	}
	return nil
}

// IsDiskFull reports whether the disk has no free blocks.
func (h *Host) IsDiskFull() bool {
	var s syscall.Statfs_t
	if err := syscall.Statfs(h.Data(), &s); err != nil {
		return false
	}
	return s.Bavail == 0
}

// FreeDisk undoes FillDisk.
func (h *Host) FreeDisk() error {
	if err := os.Remove(h.filler()); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}
