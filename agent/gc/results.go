package gc

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"berth/agent/locks"
	"berth/model"
	"berth/runtime"
	"berth/runtime/tenantfiles"
)

// deleteResults deletes the results (the log and the output files) of runs and reports the deletion. reported has the
// last error of each run; "" means deleted. If a run has very many files, the collector does its other work before it
// continues.
func (c *Collector) deleteResults(ctx context.Context, results []model.RunResults, reported map[string]string) {
	maps.DeleteFunc(reported, func(run, _ string) bool {
		return !slices.ContainsFunc(results, func(r model.RunResults) bool { return r.Run == run })
	})
	for _, r := range results {
		before, known := reported[r.Run]
		if known && before == "" || ctx.Err() != nil {
			continue
		}
		err := c.deleteRun(ctx, r)
		if errors.Is(err, tenantfiles.ErrIncomplete) {
			c.Wake()
			return
		}
		if err == nil {
			c.Crash(CrashAfterResults)
			reported[r.Run] = ""
			c.Report(model.Report{Expired: []string{r.Run}})
			continue
		}
		if reported[r.Run] = err.Error(); before != err.Error() {
			c.warn("the results of a run can't be deleted yet; it will be tried again", err, "run", r.Run, "volume", r.Volume)
		}
	}
}

// deleteRun deletes the output and the results of one run. Missing files are no
// error.
func (c *Collector) deleteRun(ctx context.Context, r model.RunResults) error {
	if r.Run == "" || r.Run != filepath.Base(r.Run) || strings.HasPrefix(r.Run, ".") {
		return fmt.Errorf("%q isn't the id of a run", r.Run)
	}
	if c.Runs.HasContainer(r.Run) {
		return errors.New("its container still exists")
	}
	if r.Volume != "" {
		if err := c.deleteFromVolume(ctx, r); err != nil {
			return fmt.Errorf("on volume %s: %w", r.Volume, err)
		}
		c.Crash(CrashDuringResults)
	}
	return c.deleteLogs(r.Run)
}

// deleteLogs deletes the current and the rotated logs of a run.
func (c *Collector) deleteLogs(run string) error {
	entries, err := os.ReadDir(c.LogDir)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if name := entry.Name(); name == run+".log" || strings.HasPrefix(name, run+".log.") {
			if err := os.Remove(filepath.Join(c.LogDir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

// deleteFromVolume deletes the results of a run on its volume. deleteFromVolume
// mounts the volume unless another run already uses it.
func (c *Collector) deleteFromVolume(ctx context.Context, r model.RunResults) error {
	volume, err := c.findVolume(ctx, r.Volume)
	if volume == nil {
		return err // nil: the volume doesn't exist
	}
	if other := c.Locks.TryLock(resultTask, locks.Volume(r.Volume)); other != "" {
		if !volume.Mounted {
			return fmt.Errorf("%s is about to mount or has just unmounted it", other)
		}
		return c.deleteMounted(ctx, r, volume.Path)
	}
	defer c.unlock(resultTask)
	ctx, cancel := context.WithTimeout(ctx, mountTimeout)
	defer cancel()
	dir, err := c.Volumes.Mount(ctx, runtime.VolumeSpec{ID: volume.ID, SizeMiB: volume.SizeMiB})
	if err != nil {
		return err
	}
	err = c.deleteMounted(ctx, r, dir)
	return errors.Join(err, c.Volumes.Unmount(ctx, volume.ID))
}

// findVolume returns a volume of this host, or nil.
func (c *Collector) findVolume(ctx context.Context, id string) (*runtime.Volume, error) {
	list, err := c.Volumes.List(ctx)
	if err != nil {
		return nil, err
	}
	for i := range list {
		if list[i].ID == id {
			return &list[i], nil
		}
	}
	return nil, nil
}

// checkMounted makes sure that the open directory dir is a volume, and not the empty directory below the mount. The
// open root keeps the volume mounted.
func (c *Collector) checkMounted(ctx context.Context, id, dir string, root *os.Root) error {
	volume, err := c.findVolume(ctx, id)
	if err != nil {
		return err
	}
	opened, err := root.Stat(".")
	if err != nil {
		return err
	}
	if current, err := os.Stat(dir); err != nil || volume == nil || !volume.Mounted || !os.SameFile(opened, current) {
		return errors.Join(errors.New("it was unmounted meanwhile"), err)
	}
	return nil
}

// deleteMounted deletes the results of a run on the volume that is mounted at dir.
func (c *Collector) deleteMounted(ctx context.Context, r model.RunResults, dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	if err := c.checkMounted(ctx, r.Volume, dir, root); err != nil {
		return err
	}
	results, err := root.Open(runtime.DiskResults)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer results.Close()
	return tenantfiles.RemoveAll(ctx, results, r.Run)
}
