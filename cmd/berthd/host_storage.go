package main

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"

	"golang.org/x/sys/unix"

	"berth/agent"
	"berth/agent/caches"
	"berth/agent/hostcheck"
	"berth/backupstore"
	"berth/daemon/config"
	"berth/model"
	"berth/runtime/volume"
)

// minStorageStepMiB is the smallest change in offered storage, in MiB, that is reported to the cluster.
const minStorageStepMiB = 64

// storage computes the node's offer: the disk space that the cluster may allocate to volumes on this node. The offer
// shrinks as other files fill the disk that holds the data directory.
type storage struct {
	dir          string // the volumes directory
	volumes      *volume.Volumes
	backups      *backupstore.Dir // the backups that this node stores for other nodes
	fullOfferMiB int64            // the full offer in MiB, based on the configuration and the disk size
	reserveMiB   int64            // MiB to keep free for the host

	// thin (as in thin provisioning) is set if the node offers more space than it has, which is only allowed with
	// simulated GPUs.
	thin bool
}

// openStorage opens the node's volumes, which the caller must close. offered is the node's full offer in MiB.
func openStorage(c config.Config, offered int64, log *slog.Logger) (storage, error) {
	s := storage{
		dir:          volumesDir(c),
		backups:      backupstore.NewDir(agent.BackupsDir(c.DataDir)),
		fullOfferMiB: offered,
		reserveMiB:   hostReserveMiB(c),
	}

	freeAndVolumesMiB, err := volume.AvailableMiB(s.dir)
	if err != nil {
		return s, err
	}
	available := s.availableWith(freeAndVolumesMiB)
	s.thin = c.SimulateGPUs != "" && c.Node.StorageMiB > available

	s.volumes, err = openVolumes(c, s.thin, log)
	return s, err
}

// hostReserveMiB returns the disk space to keep free for the host. There is no reserve if the operator has set the
// storage size explicitly.
func hostReserveMiB(c config.Config) int64 {
	if c.Node.StorageMiB != 0 {
		return 0
	}
	return c.Reserve.StorageMiB
}

// offer returns the node's current offer in MiB. It's rounded down so that small fluctuations don't change it.
func (s storage) offer() (int64, error) {
	// Measure even if the storage is thin, although the result isn't used then. s.volumes remembers every change until
	// the next measurement, so without one its memory use would keep growing.
	available, err := s.available()
	if s.thin {
		return s.fullOfferMiB, nil
	}
	if err != nil {
		return s.fullOfferMiB, err
	}

	available = model.StorageForRuns(available) // leave space for other nodes' backups
	if available >= s.fullOfferMiB {
		return s.fullOfferMiB, nil
	}

	// Round more coarsely on a large disk, where the step grows to between 0.4% and 0.8% of the available space.
	step := int64(minStorageStepMiB)
	for step < available/256 {
		step *= 2
	}
	return roundDown(available, step), nil
}

// roundDown rounds n down to a multiple of step.
func roundDown(n, step int64) int64 { return n / step * step }

// available returns the space for all volumes and backups, in MiB. That is the disk's free space, plus what volumes,
// stored backups and caches already occupy, minus the reserve. Volumes and backups are included because the cluster
// subtracts them itself.
func (s storage) available() (int64, error) {
	occupiedMiB, occupiedErr := s.volumes.OccupiedMiB()
	freeBytes, _, freeErr := s.volumes.FreeSpace()
	freeMiB := freeBytes >> 20
	return s.availableWith(freeMiB + occupiedMiB), errors.Join(occupiedErr, freeErr)
}

// availableWith is like available, but takes the sum of the free space and the volumes' space from the caller.
func (s storage) availableWith(freeAndVolumesMiB int64) int64 {
	cachesMiB := volume.OccupiedMiB(filepath.Join(s.dir, cachesDir))
	backupsMiB := s.backups.Bytes() >> 20
	return max(0, freeAndVolumesMiB+cachesMiB+backupsMiB-s.reserveMiB)
}

// diskSpace returns the function that the agent calls to monitor the space for volumes. It returns nil if mounted
// volumes have their space reserved on the disk. Other files can't take that space, so there is nothing to monitor.
func (p *components) diskSpace() (func() (hostcheck.DiskSpace, error), error) {
	reserved, err := p.volumes.ReservesSpace()
	if err != nil || reserved {
		return nil, err
	}

	return func() (hostcheck.DiskSpace, error) {
		free, total, freeErr := p.volumes.FreeSpace()
		unwritten, unwrittenErr := p.runtime.UnwrittenBytes() // containers' writes that are still in the page cache
		return hostcheck.DiskSpace{Free: free - unwritten, Total: total}, errors.Join(freeErr, unwrittenErr)
	}, nil
}

// imageBytes returns the space that images take on the disk of the volumes, by their scope.
func (p *components) imageBytes(ctx context.Context) (map[string]int64, error) {
	return p.runtime.BytesByScope(ctx, p.storage.dir)
}

// watchDisk returns a function that describes the problem if the disk that holds dir is nearly full. The function
// returns "" if there is enough space or the disk can't be measured.
func watchDisk(dir string) func() string {
	var watch hostcheck.SpaceWatch
	return func() string {
		var stat unix.Statfs_t
		if err := unix.Statfs(dir, &stat); err != nil {
			return ""
		}
		return watch.Problem(dir, hostcheck.DiskSpace{
			Free:  int64(stat.Bavail) * stat.Bsize,
			Total: int64(stat.Blocks) * stat.Bsize,
		}) // #nosec G115 -- a host's disk
	}
}

func volumesDir(c config.Config) string { return filepath.Join(c.DataDir, "volumes") }

func openVolumes(c config.Config, thin bool, log *slog.Logger) (*volume.Volumes, error) {
	return volume.New(volume.Config{Dir: volumesDir(c), HostReserveMiB: hostReserveMiB(c), Thin: thin, Log: log})
}

// cachesDir is a subdirectory of the volumes directory, so that caches and volumes share a disk.
const cachesDir = "caches"

func openCaches(c config.Config, log *slog.Logger) (*volume.Volumes, error) {
	return volume.New(volume.Config{Dir: filepath.Join(volumesDir(c), cachesDir), Log: log})
}

// cacheDisk describes the disk space for caches, which use spare space and are evicted when it runs low.
func (p *components) cacheDisk() caches.Disk {
	return caches.Disk{
		Volumes:    p.caches,
		MaxMiB:     p.config.Caches.MaxMiB,
		OfferedMiB: p.storage.offerReduction,
		FreeMiB: func() (int64, error) {
			freeBytes, _, err := p.caches.FreeSpace()
			freeMiB := freeBytes >> 20

			// Backups in progress stage temporary copies on the disk. Those are deleted once they've been sent, so
			// count them as free space rather than evict a cache because of them.
			return freeMiB + p.volumes.StagedMiB() - p.storage.reserveMiB, err
		},
	}
}

// offerReduction returns how much the node's offer shrinks if caches take up takenMiB. Any disk space that the node has
// beyond its offer is used up first.
func (s storage) offerReduction(takenMiB int64) int64 {
	available, _ := s.available() // s.offer reports the same error
	spare := max(0, model.StorageForRuns(available)-s.fullOfferMiB)
	spare = roundDown(spare, minStorageStepMiB)
	return max(0, takenMiB-spare)
}
