package main

import (
	"cmp"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/spf13/cobra"

	"berth/daemon"
	"berth/gpu"
	"berth/gpu/nvml"
	"berth/gpu/simulated"
	"berth/internal/message"
)

// openGPUs returns the real or simulated driver for this node's GPUs. It refuses to simulate GPUs while a real driver
// is loaded, because users would take them for real ones.
func (p *components) openGPUs() (gpu.Driver, error) {
	c := p.config
	if c.SimulateGPUs == "" {
		return nvml.NewDriver(nvml.Config{
			Command:         []string{"/proc/self/exe", nvmlChildName},
			Root:            driverRoot(),
			KnownFile:       filepath.Join(c.DataDir, "gpus.json"),
			Include:         c.GPU.Include,
			Exclude:         c.GPU.Exclude,
			LogPositionFile: filepath.Join(c.DataDir, "kernel-log-position"),
			Graphics:        c.GPU.Graphics,
			Log:             daemon.ComponentLog(p.log, "gpu"),
		}), nil
	}

	if kernel := nvml.Detect(driverRoot()); kernel.Loaded {
		return nil, message.Errorf("can't simulate GPUs while NVIDIA driver %s is loaded", kernel.Version).
			Advise("Remove simulate_gpus from the config")
	}

	sim, err := simulated.Parse(c.SimulateGPUs)
	if err != nil {
		return nil, fmt.Errorf("simulate_gpus: %w", err)
	}

	driver := simulated.New(p.node, sim)
	// The simulated readings depend on what the agent is running on each GPU. These are closures rather than method
	// values because the agent doesn't exist yet.
	driver.IsHeld = func(uuid string) bool { return p.daemon.Agent.IsDeviceHeld(uuid) }
	driver.IsIdle = func(uuid string) bool { return p.daemon.Agent.AwaitsRequests(uuid) }
	driver.Select(c.GPU.Include, c.GPU.Exclude)
	if !c.SimulateSteady {
		driver.EnableMishaps() // simulate occasional idle periods and failures
	}
	return driver, nil
}

// driverRoot returns the root of the file system in which berthd looks for the GPU driver. Tests can hide the host's
// driver, in which case it returns a path that doesn't exist.
func driverRoot() string {
	if simulated.IgnoresDriver() {
		return "/nonexistent"
	}
	return "/"
}

// withoutGPUMemory returns the host's memory in MiB, excluding GPU memory. totalMiB is the total that the kernel
// reports. It includes GPU memory on hosts that manage that memory as NUMA nodes, and is returned as is on all others.
func withoutGPUMemory(totalMiB int64) int64 {
	return cmp.Or(nvml.ProcessorMemoryMiB("/"), totalMiB)
}

// nvmlChildName is the name of the command that nvmlChildCommand returns.
const nvmlChildName = "nvml-child"

// nvmlChildCommand returns the hidden command that calls the GPU driver's library. berthd runs the command as
// a child process because the library can hang or crash, and talks to it over standard input and output.
func nvmlChildCommand() *cobra.Command {
	return &cobra.Command{
		Use:    nvmlChildName,
		Short:  "Query the GPU driver for berthd",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			signal.Ignore(syscall.SIGHUP) // pkill -HUP berthd also reaches this process
			return nvml.ChildMain(os.Stdin, os.Stdout)
		},
	}
}
