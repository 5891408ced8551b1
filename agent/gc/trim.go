package gc

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"

	"berth/agent/locks"
	"berth/model"
	"berth/runtime"
	"berth/runtime/tenantfiles"
)

// errVolumeInUse reports that a run or a copy still has a volume. The release of the volume wakes the collector.
var errVolumeInUse = errors.New("the volume is in use")

// trimVolumes deletes all files but the results from volumes, and reports that. reported has the last error of each
// volume; "" means trimmed.
func (c *Collector) trimVolumes(ctx context.Context, volumes []string, reported map[string]string) {
	maps.DeleteFunc(reported, func(id, _ string) bool { return !slices.Contains(volumes, id) })
	for _, id := range volumes {
		before, known := reported[id]
		if known && before == "" || ctx.Err() != nil {
			continue
		}
		switch report, err := c.trimVolume(ctx, id); {
		case err == nil:
			reported[id] = ""
			c.Report(model.Report{Volumes: []model.VolumeReport{report}})
		case errors.Is(err, tenantfiles.ErrIncomplete):
			c.Wake()
			return
		case !errors.Is(err, errVolumeInUse) && before != err.Error():
			reported[id] = err.Error()
			c.warn("the files of an ended member of an array can't be deleted yet; it will be tried again", err, "volume", id)
		}
	}
}

func (c *Collector) trimVolume(ctx context.Context, id string) (model.VolumeReport, error) {
	report := model.VolumeReport{ID: id, IsTrimmed: true, IsEmpty: true}
	if c.Locks.TryLock(trimTask, locks.Volume(id)) != "" {
		return report, errVolumeInUse
	}
	defer c.unlock(trimTask)
	volume, err := c.findVolume(ctx, id)
	if volume == nil {
		return report, err // nil: the volume doesn't exist
	}
	ctx, cancel := context.WithTimeout(ctx, mountTimeout)
	defer cancel()
	dir, err := c.Volumes.Mount(ctx, runtime.VolumeSpec{ID: id, SizeMiB: volume.SizeMiB})
	if err != nil {
		return report, err
	}
	report.IsEmpty, err = c.trimMounted(ctx, id, dir)
	if err := errors.Join(err, c.Volumes.Unmount(ctx, id)); err != nil {
		return report, err
	}
	if volume, err = c.findVolume(ctx, id); volume != nil {
		report.IdleMiB = max(1, volume.DiskMiB)
	}
	return report, err
}

// trimMounted deletes all files but the results from the volume that is mounted at dir. The cluster deletes a volume
// that is reported as empty.
func (c *Collector) trimMounted(ctx context.Context, id, dir string) (isEmpty bool, err error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return false, err
	}
	defer func() { _ = root.Close() }() // only a handle: no data is lost
	if err := c.checkMounted(ctx, id, dir, root); err != nil {
		return false, err
	}
	top, err := root.Open(".")
	if err != nil {
		return false, err
	}
	defer top.Close()
	for _, name := range []string{runtime.DiskData, runtime.DiskRoot, runtime.DiskPreviousRoot} {
		if err := tenantfiles.RemoveAll(ctx, top, name); err != nil {
			return false, err
		}
	}
	runs, err := fs.ReadDir(root.FS(), runtime.DiskResults) // containers can't add entries to this directory
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	return !slices.ContainsFunc(runs, func(run fs.DirEntry) bool { return !isEmptyDir(root, path.Join(runtime.DiskResults, run.Name())) }), nil
}

// isEmptyDir reports whether a directory is known to be empty.
func isEmptyDir(root *os.Root, name string) bool {
	dir, err := root.Open(name)
	if err != nil {
		return false
	}
	defer dir.Close()
	_, err = dir.Readdirnames(1)
	return errors.Is(err, io.EOF)
}
