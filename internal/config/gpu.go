package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"berth/gpu/nvml"
	"berth/model"
)

// GPU selects the GPUs that this host offers.
type GPU struct {
	Include []string `toml:"include" help:"UUIDs of the GPUs that are offered; empty: all"`
	Exclude []string `toml:"exclude" help:"UUIDs of GPUs that are never offered"`
	Sharing string   `toml:"sharing" help:"timeslice: runs may use a fraction of a GPU, without isolation from each other; empty: whole GPUs only"`
	// The names are those of ps -o comm.
	Tolerate []string `toml:"tolerate" reload:"true" help:"names of processes of the node that may compute on GPUs beside runs, such as ollama; a desktop needs no entry"`
	// The policies are those of model.FaultPolicy.
	OnFault     string `toml:"on_fault" help:"what a fault of a GPU means: observe (runs go on, new runs start), exclude (runs go on) or evict (runs start again on other GPUs); a run's own on_fault goes first; empty: exclude, but jobs that restart leave a lost GPU"`
	HostPercent int64  `toml:"node_percent" help:"percentage of the cores and the memory that belongs to the GPUs: each GPU brings an equal part to its run, and runs without GPUs share the rest; 0: none"`
	MIGOnDemand bool   `toml:"mig_on_demand" help:"make MIG slices when runs ask for them, and remove unused slices that are in the way; only on GPUs in MIG mode"`
	Graphics    bool   `toml:"graphics" help:"containers with a GPU can draw with OpenGL (EGL) and Vulkan, without a screen"`
	Verify      bool   `toml:"verify" help:"test free GPUs for some seconds, as berth admin node check does: after a boot or a load of the driver, after a fault, and after a run has failed there soon after its start"`
}

func (g *GPU) validate() error {
	switch g.Sharing {
	case "", "timeslice":
	case "mps":
		return errors.New(`config: gpu.sharing "mps" isn't supported: set "timeslice", or leave it empty to offer whole GPUs only`)
	default:
		return fmt.Errorf("config: gpu.sharing %q isn't timeslice (empty: whole GPUs only)", g.Sharing)
	}
	for _, name := range g.Tolerate {
		if name == "" || strings.Contains(name, "/") {
			return fmt.Errorf("config: gpu.tolerate holds names of processes, such as Xorg; %q isn't one: ps -e -o comm lists them", name)
		}
	}
	if g.HostPercent < 0 || g.HostPercent > 100 {
		return fmt.Errorf("config: gpu.node_percent %d is outside 0 to 100", g.HostPercent)
	}
	if err := model.FaultPolicy(g.OnFault).Validate("gpu.on_fault"); err != nil {
		return fmt.Errorf("config: %w", err)
	}
	for _, uuid := range slices.Concat(g.Include, g.Exclude) {
		if !nvml.IsUUID(uuid) {
			return fmt.Errorf("config: [gpu] include and exclude hold UUIDs, such as GPU-85ee7a79-…; %q isn't one: `%s` lists them", uuid, nvml.ListCommand)
		}
	}
	return nil
}
