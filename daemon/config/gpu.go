package config

import (
	"fmt"
	"slices"
	"strings"

	"berth/gpu/nvml"
	"berth/internal/message"
	"berth/model"
)

// GPU configures which GPUs this node offers and how they're used.
type GPU struct {
	Include []string `toml:"include" help:"UUIDs of the GPUs to use (default: all)"`
	Exclude []string `toml:"exclude" help:"UUIDs of the GPUs to ignore"`
	Sharing string   `toml:"sharing" help:"set to timeslice to allow GPU fractions, with no isolation between runs (default: whole GPUs only)"`

	// Tolerate lists the host processes that are allowed to use GPUs, by the names that "ps -o comm" shows.
	Tolerate []string `toml:"tolerate" reload:"true" help:"host processes allowed to use GPUs alongside runs, e.g. ollama (desktop sessions are always allowed)"`

	// OnFault says what happens by default when a GPU has a fault. Its value is a model.FaultPolicy.
	OnFault     string `toml:"on_fault" help:"default GPU fault policy: observe (keep scheduling), exclude (no new runs) or evict (restart runs on other GPUs); empty means exclude, except that restartable jobs move off lost GPUs"`
	HostPercent int64  `toml:"node_percent" help:"percentage of CPU, memory and disk set aside for GPU runs, split evenly per GPU; CPU-only runs share the rest (0 to disable)"`
	Graphics    bool   `toml:"graphics" help:"enable headless OpenGL (EGL) and Vulkan rendering in GPU containers"`
	HealthCheck bool   `toml:"health_check" help:"run a short health check on free GPUs after a boot, a driver load, a fault or a run that fails shortly after starting (like berth admin node check)"`
}

func (g *GPU) validate() error {
	switch g.Sharing {
	case "", "timeslice":
	case "mps":
		return message.Errorf(`config: gpu.sharing "mps" isn't supported`).
			Advise(`Use "timeslice", or leave it empty for whole GPUs only`)
	default:
		return fmt.Errorf("config: gpu.sharing must be timeslice or empty (got %q)", g.Sharing)
	}

	for _, name := range g.Tolerate {
		if name == "" || strings.Contains(name, "/") {
			return message.Errorf("config: gpu.tolerate must list process names, e.g. Xorg (got %q)", name).
				Advise("To list process names: ps -e -o comm")
		}
	}

	if g.HostPercent < 0 || g.HostPercent > 100 {
		return fmt.Errorf("config: gpu.node_percent must be between 0 and 100 (got %d)", g.HostPercent)
	}
	if err := model.FaultPolicy(g.OnFault).Validate("gpu.on_fault"); err != nil {
		return fmt.Errorf("config: %w", err)
	}

	for _, uuid := range slices.Concat(g.Include, g.Exclude) {
		if !nvml.IsUUID(uuid) {
			return message.Errorf("config: gpu.include and gpu.exclude must list UUIDs, e.g. GPU-85ee7a79-… (got %q)",
				uuid).
				Advise("To list UUIDs: %s", nvml.ListCommand)
		}
	}
	return nil
}
