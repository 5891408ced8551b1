package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	goruntime "runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"berth/agent/hostcheck"
	"berth/internal/gate"
	"berth/model"
	"berth/runtime/volume"
)

// hostSizes returns the host's cores, its memory, and the size of the disk with the data
// directory.
func hostSizes(dataDir string) (Sizes, error) {
	var mem unix.Sysinfo_t
	if err := unix.Sysinfo(&mem); err != nil {
		return Sizes{}, fmt.Errorf("memory of the host: %w", err)
	}
	var disk unix.Statfs_t
	if err := unix.Statfs(dataDir, &disk); err != nil {
		return Sizes{}, fmt.Errorf("disk of %s: %w", dataDir, err)
	}
	const mib = 1 << 20
	return Sizes{
		CPUMilli:   int64(goruntime.NumCPU()) * 1000,
		MemoryMiB:  withoutGPUMemory(int64(mem.Totalram) * int64(mem.Unit) / mib), // #nosec G115 -- a host's memory
		StorageMiB: int64(disk.Blocks) * disk.Bsize / mib,                         // #nosec G115 -- a host's disk
	}, nil
}

// offeredSizes returns the resources that the node offers to runs: those in [node] where set,
// else the host's resources minus [reserve]. A node may offer more than the host has only with simulated
// GPUs; then note describes the excess.
func offeredSizes(c Config, host Sizes) (offered Sizes, note string, err error) {
	var excess []string
	for _, s := range []struct {
		name              string
		set, has, reserve int64
		to                *int64
	}{
		{"cpu_milli", c.Node.CPUMilli, host.CPUMilli, c.Reserve.CPUMilli, &offered.CPUMilli},
		{"memory_mib", c.Node.MemoryMiB, host.MemoryMiB, c.Reserve.MemoryMiB, &offered.MemoryMiB},
		{"storage_mib", c.Node.StorageMiB, host.StorageMiB, c.Reserve.StorageMiB, &offered.StorageMiB},
	} {
		*s.to = max(0, s.has-s.reserve)
		if s.set == 0 {
			continue
		}
		*s.to = s.set
		if s.set > s.has {
			excess = append(excess, fmt.Sprintf("%s %d of %d", s.name, s.set, s.has))
		}
	}
	if len(excess) == 0 {
		return offered, "", nil
	}
	note = "offers more than the host has: " + strings.Join(excess, ", ")
	if c.SimulateGPUs == "" {
		return offered, "", fmt.Errorf("config: [node] %s: lower the values; only with simulate_gpus may they exceed the host", note)
	}
	return offered, note, nil
}

// hostFacts returns the facts of the node that don't change while berthd runs.
func hostFacts(c Config) (model.NodeFacts, error) {
	host, err := hostSizes(c.DataDir)
	if err != nil {
		return model.NodeFacts{}, err
	}
	sizes, note, err := offeredSizes(c, host)
	if err != nil {
		return model.NodeFacts{}, err
	}
	boot, err := bootID()
	if err != nil {
		return model.NodeFacts{}, err
	}
	return model.NodeFacts{
		Name: nodeName(c), BootID: boot, Version: version, Kernel: kernelRelease(), Arch: goruntime.GOARCH,
		CPUMilli: sizes.CPUMilli, MemoryMiB: sizes.MemoryMiB, StorageMiB: sizes.StorageMiB, MaxStorageMiB: sizes.StorageMiB, CapacityNote: note,
		Sharing: c.GPU.Sharing, OnFault: model.FaultPolicy(c.GPU.OnFault), RefusesMemberImages: agentSettings(c).RefusesMemberImages,
		ClusterVersion: gate.Version,
	}, nil
}

func nodeName(c Config) string {
	host, _ := os.Hostname() // empty after an error
	return cmp.Or(c.Name, host, "localhost")
}

func bootID() (string, error) {
	raw, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "", fmt.Errorf("boot id: %w", err)
	}
	return strings.TrimSpace(string(raw)), nil
}

// boottime returns CLOCK_BOOTTIME, which nobody can set and which goes on while the host
// sleeps.
func boottime() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic(err) // Linux has had this clock since 2.6.39
	}
	return time.Duration(ts.Nano())
}

func kernelRelease() string {
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		return "unknown"
	}
	return unix.ByteSliceToString(u.Release[:])
}

// minStorageStep is the smallest change of the offered storage that is reported to the cluster, in MiB.
const minStorageStep = 64

// storage is the disk space that the node offers to runs. It shrinks while other files fill the disk
// with the data directory.
type storage struct {
	volumes string // directory of the volumes
	offered int64  // by the configuration and the size of the disk, in MiB
	reserve int64  // for the host, in MiB
	isThin  bool   // offered is more than the host has, which is possible with simulated GPUs only
}

func newStorage(c Config, offered int64) (storage, error) {
	s := storage{volumes: volumesDir(c), offered: offered}
	if c.Node.StorageMiB == 0 {
		s.reserve = c.Reserve.StorageMiB
	}
	available, err := s.available()
	s.isThin = c.SimulateGPUs != "" && c.Node.StorageMiB > available
	return s, err
}

// offer returns the space for all volumes together in MiB, rounded down so that small changes don't
// change the result.
func (s storage) offer() (int64, error) {
	if s.isThin {
		return s.offered, nil
	}
	available, err := s.available()
	if err != nil || available >= s.offered {
		return s.offered, err
	}
	step := int64(minStorageStep)
	for step < available/256 {
		step *= 2
	}
	return available / step * step, nil
}

// available returns the space for all volumes in MiB: the free space of the disk, plus the space that volumes already
// occupy, minus the reserve.
func (s storage) available() (int64, error) {
	mib, err := volume.AvailableMiB(s.volumes)
	return max(0, mib-s.reserve), err
}

// diskSpace returns the function with which the agent watches the space for volumes, or nil if the space of mounted
// volumes is reserved on the disk, so that other files can't take that space.
func (p *components) diskSpace() (func() (hostcheck.DiskSpace, error), error) {
	if isReserved, err := p.volumes.ReservesSpace(); isReserved || err != nil {
		return nil, err
	}
	return func() (hostcheck.DiskSpace, error) {
		free, total, err := p.volumes.FreeSpace()
		unwritten, unwrittenErr := p.runtime.UnwrittenBytes()
		return hostcheck.DiskSpace{Free: free - unwritten, Total: total}, errors.Join(err, unwrittenErr)
	}, nil
}
