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

// openGPUs returns the driver of this host's GPUs. Simulated GPUs beside a real driver are refused, because users would
// think that the GPUs are real.
func (p *components) openGPUs() (gpu.Driver, error) {
	c := p.config
	if c.SimulateGPUs == "" {
		return nvml.NewDriver(nvml.Config{
			Command:         []string{"/proc/self/exe", nvmlChild},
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
	driver.IsHeld = func(uuid string) bool { return p.daemon.Agent.IsDeviceHeld(uuid) } // the agent is created later
	driver.IsIdle = func(uuid string) bool { return p.daemon.Agent.AwaitsRequests(uuid) }
	driver.Select(c.GPU.Include, c.GPU.Exclude)
	if !c.SimulateSteady {
		driver.EnableMishaps()
	}
	return driver, nil
}

// driverRoot returns the directory below which berthd looks for the GPU driver.
func driverRoot() string {
	if simulated.IgnoresDriver() {
		return "/nonexistent"
	}
	return "/"
}

// withoutGPUMemory returns the memory of the host without the memory of GPUs, which the kernel counts too on some hosts.
func withoutGPUMemory(totalMiB int64) int64 { return cmp.Or(nvml.ProcessorMemoryMiB("/"), totalMiB) }

const nvmlChild = "nvml-child"

// nvmlChildCommand is the hidden command of the child process that calls NVIDIA's library, which can hang or crash. The
// child talks to berthd on standard input and output.
func nvmlChildCommand() *cobra.Command {
	return &cobra.Command{
		Use:    nvmlChild,
		Short:  "Query the GPU driver for berthd",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			signal.Ignore(syscall.SIGHUP) // pkill -HUP berthd also reaches this process
			return nvml.ChildMain(os.Stdin, os.Stdout)
		},
	}
}
