package simhost

import (
	"fmt"
	"path"
	"strings"

	"berth/gpu"
)

// runCommand simulates a command in the demo's shell, and returns its output and exit code. Nothing is executed.
func (h *Host) runCommand(c *container, args []string) (output string, code int) {
	if len(args) == 0 {
		return "", 0
	}

	switch args[0] {
	case "cat":
		return h.runCat(c, pathArgument(c, args))
	case "echo":
		return strings.Join(args[1:], " ") + "\n", 0
	case "hostname":
		return c.name + "\n", 0
	case "ls":
		return h.runLs(c, pathArgument(c, args))
	case "nvidia-smi":
		return h.describeGPUs(c), 0
	case "pwd":
		return c.dataDir() + "\n", 0
	}
	return shellHelp + "\n", 127 // a shell's exit code for "command not found"
}

// pathArgument returns the last argument as an absolute path, or the working directory if the command names no file.
func pathArgument(c *container, args []string) string {
	last := args[len(args)-1]
	switch {
	case len(args) == 1 || strings.HasPrefix(last, "-"):
		return c.dataDir()
	case path.IsAbs(last):
		return path.Clean(last)
	}
	return path.Join(c.dataDir(), last)
}

func (h *Host) runCat(c *container, name string) (output string, code int) {
	if text, isFile := h.filesOf(c)[name]; isFile {
		return text, 0
	}
	return "cat: " + name + ": no such file\n", 1
}

func (h *Host) runLs(c *container, name string) (output string, code int) {
	tree := h.filesOf(c)
	if _, isFile := tree[name]; isFile {
		return name + "\n", 0
	}
	if tree.exists(name) { // a directory
		return strings.Join(tree.entries(name), "  ") + "\n", 0
	}
	return "ls: " + name + ": no such file\n", 1
}

// describeGPUs returns the output of the simulated nvidia-smi.
func (h *Host) describeGPUs(c *container) string {
	text := fmt.Sprintf("GPU  %-24s %19s %5s\n", "Name (simulated)", "Memory", "Util")
	for containerIndex, nodeIndex := range h.indexesOf(c) {
		values := h.measureGPU([]container{*c}, nodeIndex, h.Now()).Values
		usedMiB := values[gpu.MemoryUsed] / (1 << 20)
		percent := 100 * values[gpu.Utilization]
		text += fmt.Sprintf("%3d  %-24s %7.0f / %5d MiB %4.0f%%\n",
			containerIndex, h.model.Name, usedMiB, h.model.MemoryMiB, percent)
	}
	return text
}

const shellHelp = "This is a simulated demo shell. Available commands: cat, echo, exit, hostname, ls, nvidia-smi, pwd"
