package volume

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"berth/runtime"
)

// A volume is busy if it was unmounted while a process was still using it. Its reserved space can't be freed until the
// process lets go. That may be after berthd has restarted, so each busy volume has an empty file in busyDir.

func (v *Volumes) busyPath(id string) string { return filepath.Join(v.dir, busyDir, id) }

// markBusy records a volume for FreeReleased. If that fails, the volume keeps its space until its next unmount.
func (v *Volumes) markBusy(id string) {
	if _, err := os.Lstat(v.busyPath(id)); err == nil {
		return // don't write to the disk on every retry
	}

	err := os.MkdirAll(filepath.Join(v.dir, busyDir), 0o700)
	if err == nil {
		err = os.WriteFile(v.busyPath(id), nil, 0o600)
	}
	if err != nil {
		v.log.Warn("failed to record that an unmounted volume is still in use", "volume", id, "error", err)
	}
}

func (v *Volumes) clearBusy(id string) error { return ignoreMissing(os.Remove(v.busyPath(id))) }

// FreeReleased implements runtime.Volumes.
func (v *Volumes) FreeReleased(ctx context.Context) (freed []string, err error) {
	busy, err := os.ReadDir(filepath.Join(v.dir, busyDir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	var errs []error
	for _, entry := range busy {
		id := entry.Name()
		err := v.withVolume(ctx, id, func() error {
			// A volume that has been mounted again counts as in use too.
			return v.freeWhenUnused(ctx, id, time.Time{}) // a zero deadline checks once without waiting
		})
		if err == nil {
			freed = append(freed, id)
		} else if !errors.Is(err, runtime.ErrInUse) {
			errs = append(errs, err)
		}
	}
	return freed, errors.Join(errs...)
}
