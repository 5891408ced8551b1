package main

import (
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

// minStorageStep is the smallest change of the offered storage that is reported to the cluster, in MiB.
const minStorageStep = 64

// storage is the disk space that the node offers to runs. It shrinks while other files fill the disk
// with the data directory.
type storage struct {
	dir     string // of the volumes
	volumes *volume.Volumes
	backups *backupstore.Dir // that this node keeps for other nodes
	offered int64            // by the configuration and the size of the disk, in MiB
	reserve int64            // for the host, in MiB
	isThin  bool             // offered is more than the host has, which is possible with simulated GPUs only
}

// openStorage opens the volumes, which the caller closes.
func openStorage(c config.Config, offered int64, log *slog.Logger) (storage, error) {
	s := storage{dir: volumesDir(c), backups: backupstore.NewDir(agent.BackupsDir(c.DataDir)), offered: offered}
	s.reserve = hostReserveMiB(c)
	mib, err := volume.AvailableMiB(s.dir)
	if err != nil {
		return s, err
	}
	available := s.availableWith(mib)
	s.isThin = c.SimulateGPUs != "" && c.Node.StorageMiB > available
	s.volumes, err = openVolumes(c, s.isThin, log)
	return s, err
}

// hostReserveMiB returns the disk space that stays free for the host. The reserve applies only if the operator hasn't
// configured the size of the storage.
func hostReserveMiB(c config.Config) int64 {
	if c.Node.StorageMiB != 0 {
		return 0
	}
	return c.Reserve.StorageMiB
}

// offer returns the space for all volumes together in MiB, rounded down so that small changes don't
// change the result.
func (s storage) offer() (int64, error) {
	available, err := s.available() // also if thin, or unmeasured changes would pile up in memory
	if s.isThin {
		return s.offered, nil
	}
	if available = model.StorageForRuns(available); err != nil || available >= s.offered {
		return s.offered, err
	}

	step := int64(minStorageStep) // grows to between 0.4 % and 0.8 % of a large disk
	for step < available/256 {
		step *= 2
	}
	return available / step * step, nil
}

// available returns the space for all volumes and backups in MiB: the free space of the disk, plus the space that volumes and
// kept backups occupy (the cluster subtracts both) and that of caches, minus the reserve.
func (s storage) available() (int64, error) {
	occupied, err := s.volumes.OccupiedMiB()
	free, _, freeErr := s.volumes.FreeSpace()
	return s.availableWith(free>>20 + occupied), errors.Join(err, freeErr)
}

func (s storage) availableWith(freeAndVolumesMiB int64) int64 {
	return max(0, freeAndVolumesMiB+volume.OccupiedMiB(filepath.Join(s.dir, cachesDir))+s.backups.Bytes()>>20-s.reserve)
}

// diskSpace returns the function with which the agent watches the space for volumes, or nil if the space of mounted
// volumes is reserved on the disk, so that other files can't take that space.
func (p *components) diskSpace() (func() (hostcheck.DiskSpace, error), error) {
	if reserved, err := p.volumes.ReservesSpace(); reserved || err != nil {
		return nil, err
	}
	return func() (hostcheck.DiskSpace, error) {
		free, total, err := p.volumes.FreeSpace()
		unwritten, unwrittenErr := p.runtime.UnwrittenBytes()
		return hostcheck.DiskSpace{Free: free - unwritten, Total: total}, errors.Join(err, unwrittenErr)
	}, nil
}

// watchDisk returns the function with which the agent learns that the disk of a directory is nearly full.
func watchDisk(dir string) func() string {
	var watch hostcheck.SpaceWatch
	return func() string {
		var stat unix.Statfs_t
		if unix.Statfs(dir, &stat) != nil {
			return ""
		}
		return watch.Problem(dir, hostcheck.DiskSpace{
			Free:  int64(stat.Bavail) * stat.Bsize,
			Total: int64(stat.Blocks) * stat.Bsize,
		}) // #nosec G115 -- a host's disk
	}
}

func volumesDir(c config.Config) string { return filepath.Join(c.DataDir, "volumes") }

func openVolumes(c config.Config, isThin bool, log *slog.Logger) (*volume.Volumes, error) {
	return volume.New(volume.Config{Dir: volumesDir(c), HostReserveMiB: hostReserveMiB(c), Thin: isThin, Log: log})
}

// cachesDir is in the directory of the volumes, so that both are on the same disk.
const cachesDir = "caches"

func openCaches(c config.Config, log *slog.Logger) (*volume.Volumes, error) {
	return volume.New(volume.Config{Dir: filepath.Join(volumesDir(c), cachesDir), Log: log})
}

func (p *components) cacheDisk() caches.Disk {
	return caches.Disk{
		Volumes:    p.caches,
		MaxMiB:     p.config.Caches.MaxMiB,
		OfferedMiB: p.storage.partOfOffer,
		FreeMiB: func() (int64, error) {
			free, _, err := p.caches.FreeSpace()
			// Staged data leaves with its backup, which is no reason to evict a cache.
			return free>>20 + p.volumes.StagedMiB() - p.storage.reserve, err
		},
	}
}

// partOfOffer returns how much of takenMiB doesn't fit in the disk space that the node has beyond its offer.
func (s storage) partOfOffer(takenMiB int64) int64 {
	available, _ := s.available() // offer reports the error
	beyond := max(0, model.StorageForRuns(available)-s.offered) / minStorageStep * minStorageStep
	return max(0, takenMiB-beyond)
}
