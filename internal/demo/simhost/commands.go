package simhost

import (
	"fmt"
	"path"
	"strings"

	"berth/gpu"
)

func (h *Host) runCommand(c *container, args []string) (output string, code int) {
	if len(args) == 0 {
		return "", 0
	}
	all, name := h.filesOf(c), c.dataDir()
	if last := args[len(args)-1]; path.IsAbs(last) {
		name = path.Clean(last)
	} else if len(args) > 1 && !strings.HasPrefix(last, "-") {
		name = path.Join(name, last)
	}
	text, isFile := all[name]
	switch program := args[0]; {
	case program == "echo":
		return strings.Join(args[1:], " ") + "\n", 0
	case program == "hostname":
		return c.name + "\n", 0
	case program == "pwd":
		return c.dataDir() + "\n", 0
	case program == "nvidia-smi":
		return h.describeGPUs(c), 0
	case program == "cat" && isFile:
		return text, 0
	case program == "ls" && isFile:
		return name + "\n", 0
	case program == "ls" && len(all.below(name)) > 0:
		return strings.Join(all.entries(name), "  ") + "\n", 0
	case program == "ls" || program == "cat":
		return fmt.Sprintf("%s: %s: no such file\n", program, name), 1
	}
	return shellHelp + "\n", 127
}

func (h *Host) describeGPUs(c *container) string {
	text := fmt.Sprintf("GPU  %-24s %19s %5s\n", "Name (simulated)", "Memory", "Load")
	for n, index := range h.indexesOf(c) {
		v := h.measureGPU([]container{*c}, index, h.Now()).Values
		text += fmt.Sprintf("%3d  %-24s %7.0f / %5d MiB %3.0f %%\n", n, h.model.Name, v[gpu.MemoryUsed]/(1<<20), h.model.MemoryMiB, 100*v[gpu.Utilization])
	}
	return text
}
