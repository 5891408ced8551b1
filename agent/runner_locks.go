package agent

import (
	"berth/agent/containerspec"
	"berth/agent/locks"
	"berth/internal/retry"
	"berth/model"
	"berth/runtime"
)

// locksOf returns the names of the locks that an assignment's container needs.
func locksOf(a *model.Assignment) []string {
	return lockNames(a.Run, a.Instance, containerspec.DiskID(a.Run, containerspec.VolumeID(a)))
}

// adoptResources marks the devices, the network, the ports and the disk of an existing container as held by the
// container. The result is the id of the disk.
func (a *Agent) adoptResources(c *runtime.Container) (disk string) {
	placement, _ := containerspec.ParseLabels(c)
	disk = containerspec.DiskID(c.ID, placement.Volume)
	a.checkpoint.AdoptDevices(c.ID, placement.Devices)
	a.locks.Adopt(c.ID, lockNames(c.ID, placement.Instance, disk)...)
	if id := c.Labels[containerspec.LabelCache]; id != "" {
		a.locks.Adopt(c.ID, locks.Cache(id))
	}
	return disk
}

// mayUseDisk reports whether a container may be using a disk.
func (a *Agent) mayUseDisk(id string) bool {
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

// unlock releases all resources of a run, and wakes the deletions and runs that may
// wait for them.
func (a *Agent) unlock(run string) {
	a.locks.Unlock(run)
	a.caches.Wake()
	a.mu.Lock()
	hasOrders := len(a.view.volumesToDelete)+len(a.view.volumesToTrim)+len(a.view.logsToDelete) > 0
	a.mu.Unlock()
	if hasOrders {
		a.collector.Wake()
	}
	a.retryWaitingRuns()
}

// retryWaitingRuns makes the runs that wait for a lock try again.
func (a *Agent) retryWaitingRuns() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, r := range a.runners {
		if r.waitsForLock {
			r.ordersChanged = true
			retry.Notify(r.wake)
		}
	}
}
