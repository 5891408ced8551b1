// Package rdma discovers the InfiniBand and RoCE (RDMA over Ethernet) devices that containers can use, by reading
// sysfs.
package rdma

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"berth/gpu"
	"berth/runtime"
)

// nodeDir holds the RDMA device nodes. Containers are never given the umadN or issmN nodes, because those can manage
// the whole fabric.
const nodeDir = "/dev/infiniband"

// Host discovers a host's RDMA devices.
type Host struct {
	// Root is the directory that contains sys and dev. It's "/" except in tests.
	Root string

	// Include names the devices that containers may use. If it's empty, they may use all of them.
	Include []string
}

// device is an RDMA device with an active port.
type device struct {
	name       string   // such as mlx5_0
	verbs      string   // the device node's name, such as uverbs0
	roce       bool     // true if none of the active ports is InfiniBand
	interfaces []string // the network interfaces of the active Ethernet ports
}

// Find returns the devices that have an active port. On a host with InfiniBand, it leaves out RoCE devices, because
// many ordinary NICs support RoCE too. If no device is usable, the error says why and what to do.
func (h Host) Find() (runtime.RDMA, error) {
	if h.read("sys/module/ib_core/parameters/netns_mode") == "N" {
		return runtime.RDMA{}, errors.New("RDMA devices are hidden from containers. Remove netns_mode=0 from the ib_core module options and reboot")
	}

	devices := h.activeDevices()
	if len(devices) == 0 {
		return runtime.RDMA{}, errors.New("no RDMA device has an active port. Check the output of rdma link, the ib_uverbs module, and the rdma.devices setting")
	}

	hasInfiniBand := slices.ContainsFunc(devices, func(d device) bool { return !d.roce })
	found := runtime.RDMA{IsRoCE: !hasInfiniBand}
	for _, d := range devices {
		// Use devices of only one kind: InfiniBand if the host has it, and RoCE otherwise.
		if d.roce != found.IsRoCE {
			continue
		}

		node, err := h.node(d.verbs)
		if err != nil {
			return runtime.RDMA{}, err
		}

		found.Names = append(found.Names, d.name)
		found.Nodes = append(found.Nodes, node)
		if found.IsRoCE {
			found.Interfaces = append(found.Interfaces, d.interfaces...)
		}
	}

	// rdma_cm comes from the rdma_ucm module, which is optional.
	node, err := h.node("rdma_cm")
	if errors.Is(err, fs.ErrNotExist) {
		return found, nil
	}
	if err != nil {
		return runtime.RDMA{}, err
	}
	found.Nodes = append(found.Nodes, node)
	return found, nil
}

// activeDevices returns the included devices that have an active port.
func (h Host) activeDevices() (devices []device) {
	const class = "sys/class/infiniband_verbs"
	for _, verbs := range h.list(class) {
		d := device{name: h.read(class, verbs, "ibdev"), verbs: verbs}
		excluded := len(h.Include) > 0 && !slices.Contains(h.Include, d.name)
		if d.name == "" || excluded {
			continue
		}

		ports := filepath.Join("sys/class/infiniband", d.name, "ports")
		hasInfiniBand := false
		for _, port := range h.list(ports) {
			if h.read(ports, port, "state") != "4: ACTIVE" {
				continue
			}
			if h.read(ports, port, "link_layer") == "InfiniBand" {
				hasInfiniBand = true
				continue
			}

			// Entry 0 in the port's address table belongs to the port's own interface.
			if name := h.read(ports, port, "gid_attrs/ndevs/0"); name != "" {
				d.interfaces = append(d.interfaces, name)
			}
		}

		d.roce = !hasInfiniBand
		if hasInfiniBand || len(d.interfaces) > 0 {
			devices = append(devices, d)
		}
	}
	return devices
}

// node looks up the named device node. The node's permissions don't matter, because each container has its own copy.
func (h Host) node(name string) (gpu.DeviceNode, error) {
	path := filepath.Join(nodeDir, name)
	var stat unix.Stat_t
	if err := unix.Stat(filepath.Join(h.Root, path), &stat); err != nil {
		return gpu.DeviceNode{}, fmt.Errorf("device node %s: %w", path, err)
	}
	if stat.Mode&unix.S_IFMT != unix.S_IFCHR {
		return gpu.DeviceNode{}, fmt.Errorf("%s isn't a character device. Check the udev rules", path)
	}
	return gpu.DeviceNode{Path: path, Major: int64(unix.Major(stat.Rdev)), Minor: int64(unix.Minor(stat.Rdev))}, nil
}

// read returns the value of a sysfs attribute, or "" if the attribute is missing or has no value.
func (h Host) read(path ...string) string {
	text, _ := os.ReadFile(filepath.Join(h.Root, filepath.Join(path...))) // #nosec G304 -- names from sysfs
	return strings.TrimSpace(string(text))
}

// list returns the sorted names in a directory, or nil if it's missing or unreadable.
func (h Host) list(dir string) (names []string) {
	entries, _ := os.ReadDir(filepath.Join(h.Root, dir))
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	return names
}
