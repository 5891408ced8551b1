package gc

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"

	"berth/agent/locks"
	"berth/model"
	"berth/runtime"
	"berth/runtime/outputs"
	"berth/runtime/tenantfiles"
)

// deleteVolumes deletes volumes as instructed by the cluster. It reports each volume's outcome, which is either
// "deleted" or the reason why not, whenever that outcome changes. reported holds the last outcome reported for each
// volume, and is updated in place.
func (c *Collector) deleteVolumes(ctx context.Context, volumes []string, reported map[string]string) {
	const deleted = "deleted"

	// Forget the volumes that the cluster no longer lists.
	maps.DeleteFunc(reported, func(id, _ string) bool { return !slices.Contains(volumes, id) })

	for _, id := range volumes {
		if reported[id] == deleted {
			continue
		}

		outcome := deleted
		if other := c.Locks.TryLock(volumeTask, locks.Volume(id)); other != "" {
			outcome = "still in use by " + other
		} else if err := c.Volumes.Remove(ctx, id); err != nil {
			outcome = "deletion failed (retrying): " + err.Error()
			c.warn("failed to delete volume; will retry", err, "volume", id)
		}
		c.unlock(volumeTask)

		if ctx.Err() != nil || reported[id] == outcome {
			continue
		}

		reported[id] = outcome
		report := model.VolumeReport{ID: id, Deleted: outcome == deleted}
		if !report.Deleted {
			report.Message = outcome
		}
		c.Report(model.Report{Volumes: []model.VolumeReport{report}})
	}
}

// errVolumeInUse means that a run or a file copy (berth cp) is still using a volume. The collector is woken when the
// volume is released.
var errVolumeInUse = errors.New("volume is in use")

// trimVolumes trims the volumes of finished array tasks (the members of a job array) as instructed by the cluster, and
// reports each one that's done. If the instruction sets DeletesData, trimming deletes everything but the task's
// results. Otherwise it only finds out whether the volume is empty.
//
// reported holds each instruction's last error, or "" once the instruction has succeeded. It's updated in place.
func (c *Collector) trimVolumes(
	ctx context.Context, trims []model.TrimInstruction, reported map[model.TrimInstruction]string,
) {
	// Forget the instructions that the cluster no longer lists.
	maps.DeleteFunc(reported, func(trim model.TrimInstruction, _ string) bool { return !slices.Contains(trims, trim) })

	for _, trim := range trims {
		lastErr, tried := reported[trim]
		done := tried && lastErr == ""
		if done || ctx.Err() != nil {
			continue
		}

		report, err := c.trimVolume(ctx, trim)
		switch {
		case err == nil:
			reported[trim] = ""
			c.Report(model.Report{Volumes: []model.VolumeReport{report}})
		case errors.Is(err, tenantfiles.ErrIncomplete):
			// There's more to delete. Let the collector's other work run, and then come right back.
			c.Wake()
			return
		case errors.Is(err, errVolumeInUse):
			// Try again once the volume is released.
		case lastErr != err.Error(): // don't log the same error repeatedly
			reported[trim] = err.Error()
			c.warn("failed to delete files from finished array task; will retry", err, "volume", trim.Volume)
		}
	}
}

// trimVolume locks, mounts, trims and unmounts one volume, and returns the report for the cluster.
func (c *Collector) trimVolume(ctx context.Context, trim model.TrimInstruction) (model.VolumeReport, error) {
	id := trim.Volume
	report := model.VolumeReport{ID: id, TrimIndex: trim.Index}
	if other := c.Locks.TryLock(trimTask, locks.Volume(id)); other != "" {
		return report, errVolumeInUse
	}
	defer c.unlock(trimTask)

	volume, err := c.Volumes.Inspect(ctx, id)
	if errors.Is(err, runtime.ErrNotFound) {
		// Don't report a missing volume as empty, or the cluster would delete it. One of the node's disks may just be
		// temporarily unavailable.
		return report, nil
	}
	if err != nil {
		return report, err
	}

	ctx, cancel := context.WithTimeout(ctx, mountTimeout)
	defer cancel()

	dir, err := c.Volumes.Mount(ctx, runtime.VolumeSpec{ID: id, SizeMiB: volume.SizeMiB, IsUnreserved: true})
	if err != nil {
		return report, err
	}

	c.Mounted(ctx, id, dir)
	report.IsEmpty, err = c.trimMounted(ctx, trim, dir)
	unmountErr := c.Volumes.Unmount(ctx, id)
	if err := errors.Join(err, unmountErr); err != nil {
		return report, err
	}

	// Tell the cluster how much disk space the volume uses after the trim.
	volume, err = c.Volumes.Inspect(ctx, id)
	if err != nil {
		return report, err
	}
	report.IdleMiB = max(1, volume.DiskMiB) // at least 1, because 0 in a report means "unchanged"
	return report, nil
}

// trimMounted trims the volume mounted at dir, and reports whether it's now empty.
func (c *Collector) trimMounted(ctx context.Context, trim model.TrimInstruction, dir string) (empty bool, err error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return false, err
	}
	defer func() { _ = root.Close() }() // nothing is written through the handle

	if err := c.checkMounted(ctx, trim.Volume, dir, root); err != nil {
		return false, err
	}

	top, err := root.Open(".")
	if err != nil {
		return false, err
	}
	defer top.Close()

	// Link the task's outputs, the files in its working directory, into its results. If some can't be linked, trimming
	// would delete their only copy, so leave the volume alone. The cluster doesn't ask to trim such a volume, but it
	// may not have heard about the problem yet.
	outcome, err := outputs.Link(ctx, dir)
	if err != nil {
		return false, err
	}
	if outcome != nil && outcome.Incomplete {
		return false, nil
	}

	if trim.DeletesData {
		// The first three directories hold the task's changes to the image's files, both current and set aside. The
		// data directory is layered over the files that were uploaded with the job. Delete the upload first, or files
		// that the task deleted could reappear.
		names := []string{runtime.DiskRoot, runtime.DiskOldRoot, runtime.DiskPrevious, runtime.DiskUpload, runtime.DiskData}
		for _, name := range names {
			if err := tenantfiles.RemoveAll(ctx, top, name); err != nil {
				return false, err
			}
		}
	}

	// The cluster deletes a volume that's reported as empty, so anything that can't be read counts as not empty.
	_, err = root.Lstat(runtime.DiskUpload)
	noUpload := errors.Is(err, fs.ErrNotExist)
	noData := noUpload && isEmptyDir(root, runtime.DiskData) && isEmptyDir(root, runtime.DiskResults)
	return noData && outputs.HasNoFiles(ctx, dir), nil
}

// isEmptyDir reports whether a directory is known to be empty or missing.
func isEmptyDir(root *os.Root, name string) bool {
	dir, err := root.Open(name)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	defer dir.Close()
	_, err = dir.Readdirnames(1)
	return errors.Is(err, io.EOF)
}

// checkMounted verifies that root, which was opened at dir, is the mounted volume and not the empty mount point
// underneath it. Once the check passes, the volume stays mounted for as long as root is open.
func (c *Collector) checkMounted(ctx context.Context, id, dir string, root *os.Root) error {
	volume, err := c.Volumes.Inspect(ctx, id)
	if err != nil {
		return err
	}

	opened, err := root.Stat(".")
	if err != nil {
		return err
	}

	current, err := os.Stat(dir)
	if err != nil || !volume.Mounted || !os.SameFile(opened, current) {
		return errors.Join(errors.New("volume was unmounted during cleanup"), err)
	}
	return nil
}
