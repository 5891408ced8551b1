package agent

import (
	"berth/agent/containerspec"
	"berth/agent/locks"
	"berth/internal/retry"
	"berth/model"
	"berth/runtime"
)

// A run holds three named locks: one on its network, one on its disk, and one on the instance that it belongs to. The
// instance lock protects the instance's host ports. The locks keep other runs and the garbage collector away from those
// resources until the run has released them.

// locksOf returns the names of the locks that an assignment's container needs.
func locksOf(a *model.Assignment) []string {
	return lockNames(a.Run, a.Instance, containerspec.DiskID(a.Run, containerspec.VolumeID(a)))
}

// adoptResources records that an existing container holds its devices, network, ports, disk and cache. It returns the
// disk's ID.
func (a *Agent) adoptResources(c *runtime.Container) (disk string) {
	placement, _ := containerspec.ParseLabels(c) // even after an error, the valid labels are filled in
	disk = containerspec.DiskID(c.ID, placement.Volume)
	a.checkpoint.AdoptDevices(c.ID, placement.Devices)
	a.locks.Adopt(c.ID, lockNames(c.ID, placement.Instance, disk)...)
	if id := c.Labels[containerspec.LabelCache]; id != "" {
		a.locks.Adopt(c.ID, locks.Cache(id))
	}
	return disk
}

// mightBeUsingDisk reports whether a container might be using a disk. Until the containers have been listed, it
// assumes that every disk is in use.
func (a *Agent) mightBeUsingDisk(id string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return !a.containersListed || a.locks.IsLocked(locks.Volume(id))
}

func lockNames(run, instance, disk string) []string {
	names := []string{locks.Network(run), locks.Volume(disk)}
	if instance != "" {
		names = append(names, locks.Instance(instance))
	}
	return names
}

// unlock releases all of a run's locks, and wakes any deletions and other runs that may be waiting for them.
func (a *Agent) unlock(run string) {
	a.locks.Unlock(run)
	a.caches.Wake()

	a.mu.Lock()
	pendingDeletions := len(a.view.volumesToDelete) + len(a.view.volumesToTrim) + len(a.view.logsToDelete)
	a.mu.Unlock()
	if pendingDeletions > 0 {
		a.collector.Wake()
	}

	a.retryWaitingRuns()
}

// retryWaitingRuns makes the runs that are waiting for a lock try again.
func (a *Agent) retryWaitingRuns() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, r := range a.runners {
		if r.waitingForLock {
			r.retryNow = true
			retry.Notify(r.wake)
		}
	}
}
