package durablefile

import (
	"os"

	"golang.org/x/sys/unix"
)

// SyncFilesystem makes every write to the filesystem that holds dir durable. For a tree of new files, that's much
// faster than syncing each one.
func SyncFilesystem(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()

	if err := unix.Syncfs(int(f.Fd())); err != nil {
		return &os.PathError{Op: "syncfs", Path: dir, Err: err}
	}
	return nil
}
