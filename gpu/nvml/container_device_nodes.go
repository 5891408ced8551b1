package nvml

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"berth/gpu"
)

// Minor numbers of the driver's shared device nodes.
const (
	controlMinor  = 255 // /dev/nvidiactl
	uvmMinor      = 0   // /dev/nvidia-uvm
	uvmToolsMinor = 1   // /dev/nvidia-uvm-tools
)

const modprobeTimeout = 10 * time.Second

// makeControlNodes creates the missing device nodes that NVML needs, as nvidia-modprobe
// does. Many hosts have no service that creates these nodes at boot.
func makeControlNodes(root string) error {
	// The driver numbers the GPUs without gaps, so counting them is enough. Don't read their files in /proc for the
	// numbers, because that can hang.
	gpus, _ := filepath.Glob(filepath.Join(root, "proc/driver/nvidia/gpus/*")) // the pattern is valid
	var nodes []gpu.DeviceNode
	for i := range gpus {
		nodes = append(nodes, deviceNode(int64(i)))
	}
	nodes = append(nodes, gpu.DeviceNode{Path: "/dev/nvidiactl", Major: nvidiaMajor, Minor: controlMinor})
	return makeNodes(root, nodes...)
}

// makeUVMNodes creates the nvidia-uvm device nodes that CUDA needs, loading their kernel module first if necessary.
func makeUVMNodes(root string) error {
	if hasDeviceNode(root, "/dev/nvidia-uvm") {
		return nil
	}

	major := majorOf(root, "nvidia-uvm")
	if major == 0 { // the module isn't loaded
		ctx, cancel := context.WithTimeout(context.Background(), modprobeTimeout)
		defer cancel()
		if out, err := exec.CommandContext(ctx, "modprobe", "nvidia-uvm").CombinedOutput(); err != nil {
			reason, _, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
			return fmt.Errorf("modprobe nvidia-uvm: %w %s", err, reason)
		}

		major = majorOf(root, "nvidia-uvm")
		if major == 0 {
			return errors.New("nvidia-uvm isn't in /proc/devices after modprobe")
		}
	}

	return makeNodes(root,
		gpu.DeviceNode{Path: "/dev/nvidia-uvm", Major: major, Minor: uvmMinor},
		gpu.DeviceNode{Path: "/dev/nvidia-uvm-tools", Major: major, Minor: uvmToolsMinor})
}

// makeNodes creates the device nodes that don't exist yet, with the owner and mode set in the driver's parameters.
// It fails if those parameters forbid creating device nodes.
func makeNodes(root string, nodes ...gpu.DeviceNode) error {
	numbers, err := readNumbers(filepath.Join(root, "proc/driver/nvidia/params"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	// The parameters override these defaults.
	params := map[string]int64{"ModifyDeviceFiles": 1, "DeviceFileUID": 0, "DeviceFileGID": 0, "DeviceFileMode": 0o666}
	maps.Copy(params, numbers)
	if params["ModifyDeviceFiles"] == 0 {
		return errors.New("driver parameter ModifyDeviceFiles=0 disables device file creation")
	}

	var errs []error
	for _, node := range nodes {
		if hasDeviceNode(root, node.Path) {
			continue
		}

		path := filepath.Join(root, node.Path)
		number := unix.Mkdev(uint32(node.Major), uint32(node.Minor))        // #nosec G115 -- numbers of devices
		if err := unix.Mknod(path, unix.S_IFCHR, int(number)); err != nil { // #nosec G115 -- as above
			errs = append(errs, fmt.Errorf("create %s: %w", node.Path, err))
			continue
		}

		// Set the mode with Chmod, because Mknod would apply the umask to it.
		mode := fs.FileMode(params["DeviceFileMode"]) & fs.ModePerm // #nosec G115 -- bits of a mode
		errs = append(errs, os.Chown(path, int(params["DeviceFileUID"]), int(params["DeviceFileGID"])))
		errs = append(errs, os.Chmod(path, mode))
	}
	return errors.Join(errs...)
}

// hasDeviceNode reports whether a device node exists on the host.
func hasDeviceNode(root, name string) bool {
	// addNode does the check. The node that it adds to scratch is thrown away.
	scratch := containerDevice{root: root}
	return scratch.addNode(name)
}
