package main

import (
	"cmp"
	"fmt"
	"os"
	goruntime "runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"berth/daemon/config"
	"berth/internal/gate"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// nodeFacts returns the facts about this node that don't change while berthd runs.
func nodeFacts(c config.Config) (model.NodeFacts, error) {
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
		Name:                nodeName(c),
		BootID:              boot,
		Version:             version,
		Kernel:              kernelRelease(),
		Arch:                goruntime.GOARCH,
		CPUMilli:            sizes.CPUMilli,
		MemoryMiB:           sizes.MemoryMiB,
		StorageMiB:          sizes.StorageMiB,
		MaxStorageMiB:       sizes.StorageMiB,
		CapacityNote:        note,
		Sharing:             c.GPU.Sharing,
		OnFault:             model.FaultPolicy(c.GPU.OnFault),
		RefusesMemberImages: agentSettings(c).RefusesMemberImages,
		GPUNodePercent:      c.GPU.HostPercent,
		ClusterVersion:      gate.Version,
	}, nil
}

// hostSizes returns the host's CPUs and memory, and the size of the disk that holds dataDir.
func hostSizes(dataDir string) (config.Sizes, error) {
	var mem unix.Sysinfo_t
	if err := unix.Sysinfo(&mem); err != nil {
		return config.Sizes{}, fmt.Errorf("read memory size: %w", err)
	}

	var disk unix.Statfs_t
	if err := unix.Statfs(dataDir, &disk); err != nil {
		return config.Sizes{}, fmt.Errorf("read disk size of %s: %w", dataDir, err)
	}

	const mib = 1 << 20
	return config.Sizes{
		CPUMilli:   int64(goruntime.NumCPU()) * 1000,
		MemoryMiB:  withoutGPUMemory(int64(mem.Totalram) * int64(mem.Unit) / mib), // #nosec G115 -- a host's memory
		StorageMiB: int64(disk.Blocks) * disk.Bsize / mib,                         // #nosec G115 -- a host's disk
	}, nil
}

// offeredSizes returns the resources that the node makes available to workloads. Values set in the config's [node]
// section are used as is. The others are the host's resources, minus the [reserve] section and the space for backups.
//
// A node can only offer more than the host has if its GPUs are simulated. In that case, note describes the excess.
func offeredSizes(c config.Config, host config.Sizes) (offered config.Sizes, note string, err error) {
	// offer returns the amount to offer of one resource, and adds to excess if that's more than the host has.
	var excess []string
	offer := func(name string, configured, actual, reserved int64) int64 {
		if configured == 0 { // not set in [node]
			return max(0, actual-reserved)
		}
		if configured > actual {
			excess = append(excess,
				words.Field(name)+" "+words.Amount(name, configured)+" (actual: "+words.Amount(name, actual)+")")
		}
		return configured
	}

	offered.CPUMilli = offer("cpu_milli", c.Node.CPUMilli, host.CPUMilli, c.Reserve.CPUMilli)
	offered.MemoryMiB = offer("memory_mib", c.Node.MemoryMiB, host.MemoryMiB, c.Reserve.MemoryMiB)
	offered.StorageMiB = offer("storage_mib", c.Node.StorageMiB, host.StorageMiB, c.Reserve.StorageMiB)
	if c.Node.StorageMiB == 0 {
		offered.StorageMiB = model.StorageForRuns(offered.StorageMiB) // leave space for other nodes' backups
	}

	if len(excess) == 0 {
		return offered, "", nil
	}

	note = "configured capacity exceeds the hardware: " + strings.Join(excess, ", ")
	if c.SimulateGPUs == "" {
		return offered, "", message.Errorf("config: [node] %s", note).
			Advise("Lower the values; overcommitting requires simulate_gpus")
	}
	return offered, note, nil
}

// nodeName returns the configured node name, which defaults to the hostname.
func nodeName(c config.Config) string {
	host, _ := os.Hostname() // empty on error, so the fallback applies
	return cmp.Or(c.Name, host, "localhost")
}

// bootID returns the kernel's random ID for this boot, which changes whenever the host reboots.
func bootID() (string, error) {
	raw, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "", fmt.Errorf("read boot ID: %w", err)
	}
	return strings.TrimSpace(string(raw)), nil
}

// boottime returns the time since boot (CLOCK_BOOTTIME). That clock can't be set, and keeps running while the host is
// suspended.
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
