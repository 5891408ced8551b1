package gc

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"berth/agent/containerspec"
	"berth/agent/locks"
)

// This file removes leftovers, which are resources that outlived their run, usually because of a crash or reboot. The
// collector looks for them in every sweep. It locks each network or volume before touching it, and skips the ones that
// something else has locked.

// removeLeftovers detaches networks, unmounts volumes and deletes temporary disks that no run or container is using.
// It never deletes a persistent volume's data: only the cluster can decide that.
func (c *Collector) removeLeftovers(ctx context.Context) {
	// Each lock is released right after it's used. This call wakes any runs that had to wait for one.
	defer c.unlock(leftoverTask)

	attached, err := c.Networks.List(ctx)
	if err != nil {
		c.warn("failed to list networks", err)
	}

	for _, id := range attached {
		if c.Runs.IsManaged(id) {
			continue
		}
		if other := c.Locks.TryLock(leftoverTask, locks.Network(id)); other != "" {
			continue
		}
		if err := c.Networks.Detach(ctx, id); err != nil {
			c.warn("failed to detach unused network; will retry", err, "network", id)
		}
		c.Locks.Unlock(leftoverTask)
	}

	mounted, err := c.Volumes.ListMounted(ctx)
	if err != nil {
		c.warn("failed to list volumes", err)
	}

	for _, volume := range mounted {
		if containerspec.IsTemporary(volume.ID) {
			c.temporaryDisks[volume.ID] = true
		} else {
			c.releaseIfUnused(ctx, volume.ID, c.Volumes.Unmount)
		}
	}

	// A temporary disk lives only as long as its run, so one that nobody has locked can be deleted.
	for id := range c.temporaryDisks {
		if released := c.releaseIfUnused(ctx, id, c.Volumes.Remove); released {
			delete(c.temporaryDisks, id)
		}
	}
}

// freeReleasedVolumes frees the space of volumes that a host process kept using after they were unmounted.
func (c *Collector) freeReleasedVolumes(ctx context.Context) {
	freed, err := c.Volumes.FreeReleased(ctx)
	if err != nil {
		c.warn("failed to free the space of unmounted volumes; will retry", err)
	}
	for _, volume := range freed {
		c.Unmounted(ctx, volume)
	}
}

// releaseIfUnused calls release to unmount or delete a volume, unless something else has locked the volume. It reports
// whether the volume was released.
func (c *Collector) releaseIfUnused(
	ctx context.Context, volume string, release func(context.Context, string) error,
) (released bool) {
	if other := c.Locks.TryLock(leftoverTask, locks.Volume(volume)); other != "" {
		return false
	}
	defer c.Locks.Unlock(leftoverTask)

	if err := release(ctx, volume); err != nil {
		c.warn("failed to unmount unused volume; will retry", err, "volume", volume)
		return false
	}
	c.Unmounted(ctx, volume)
	return true
}

// takeInventory finds the logs and temporary disks that the collector wasn't told about, such as those from before a
// reboot. It's the only function in this package that goes through the files of every completed job.
func (c *Collector) takeInventory(ctx context.Context) error {
	// The logs are reloaded even if the volumes can't be listed.
	volumes, volumesErr := c.Volumes.List(ctx)
	for _, volume := range volumes {
		if containerspec.IsTemporary(volume.ID) {
			c.temporaryDisks[volume.ID] = true
		}
	}

	logsErr := c.logs.reload()
	return errors.Join(volumesErr, logsErr)
}

// clearStaleDeadlines tells the guard, the process that kills runs at their deadlines, to forget the runs that the
// agent no longer knows about.
func (c *Collector) clearStaleDeadlines(ctx context.Context) {
	entries, err := c.Guard.List(ctx)
	if err != nil {
		return // not logged here, because starting a run or renewing its deadline reports the same error
	}

	for _, e := range entries {
		if c.Runs.IsManaged(e.Run) {
			continue
		}
		if err := c.Guard.Clear(ctx, e.Run); err != nil {
			c.warn("failed to clear run deadline; will retry", err, "run", e.Run)
		}
	}
}

// removeStaleNotices removes the notice directories (mounted at /run/berth in a container) of unknown runs.
func (c *Collector) removeStaleNotices() {
	entries, err := os.ReadDir(c.NoticeDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.warn("failed to list /run/berth directories for runs", err)
	}

	for _, entry := range entries {
		if c.Runs.IsManaged(entry.Name()) {
			continue
		}
		if err := os.RemoveAll(filepath.Join(c.NoticeDir, entry.Name())); err != nil {
			c.warn("failed to remove run's /run/berth directory; will retry", err, "run", entry.Name())
		}
	}
}

// repairNetworks restores container firewall rules that something else on the host has removed.
func (c *Collector) repairNetworks(ctx context.Context) {
	missing, err := c.Networks.Repair(ctx)
	if err != nil {
		c.warn("failed to check container network rules", err)
	}
	if len(missing) > 0 {
		c.Log.Warn("restored missing container network rules; another process on this node is removing them",
			"missing", strings.Join(missing, ", "))
	}
}
