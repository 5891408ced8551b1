package containerd

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/opencontainers/runtime-spec/specs-go"
	"tags.cncf.io/container-device-interface/pkg/cdi"
	cdispecs "tags.cncf.io/container-device-interface/specs-go"

	"berth/gpu"
	"berth/internal/message"
	"berth/runtime"
)

// Containers get GPUs through the Container Device Interface (CDI). SetDevices writes a single CDI spec with each GPU's
// device nodes, files and environment variables. injectDevices copies the entries for the requested GPUs into a
// container's OCI spec.

const (
	deviceKind = "berth.dev/gpu"
	deviceFile = "berth-gpu.json"
)

func openCDICache(dir string) (*cdi.Cache, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create CDI spec directory: %w", err)
	}

	devices, err := cdi.NewCache(cdi.WithSpecDirs(dir), cdi.WithAutoRefresh(false))
	if err != nil {
		return nil, fmt.Errorf("read CDI specs in %s: %w", dir, err)
	}
	return devices, nil
}

// SetDevices implements runtime.Runtime. It atomically replaces the only CDI spec in cdiDir.
func (r *Runtime) SetDevices(_ context.Context, devices []gpu.ContainerDevice) error {
	if err := r.writeDevices(devices); err != nil {
		return fmt.Errorf("write CDI spec in %s: %w", r.cfg.cdiDir(), err)
	}
	if err := r.devices.Refresh(); err != nil {
		return message.Errorf("read CDI specs in %s: %w", r.cfg.cdiDir(), err).
			Advise("Remove any specs there that berth didn't create")
	}
	return nil
}

func (r *Runtime) writeDevices(devices []gpu.ContainerDevice) error {
	if len(devices) == 0 { // a CDI spec can't be empty
		return r.devices.RemoveSpec(deviceFile)
	}

	spec := &cdispecs.Spec{Kind: deviceKind}
	for _, device := range devices {
		spec.Devices = append(spec.Devices, cdispecs.Device{Name: device.Name, ContainerEdits: containerEdits(device)})
	}

	version, err := cdispecs.MinimumRequiredVersion(spec)
	if err != nil {
		return err
	}

	spec.Version = version
	return r.devices.WriteSpec(spec, deviceFile)
}

// containerEdits returns the changes that a device makes to a container. It sets every field of the device nodes, so
// that CDI doesn't look up missing values on the host.
func containerEdits(device gpu.ContainerDevice) cdispecs.ContainerEdits {
	var edits cdispecs.ContainerEdits
	for _, node := range device.Nodes {
		edits.DeviceNodes = append(edits.DeviceNodes, &cdispecs.DeviceNode{
			Path:        node.Path,
			HostPath:    node.Path,
			Type:        "c",
			Major:       node.Major,
			Minor:       node.Minor,
			FileMode:    new(os.FileMode(0o666)),
			Permissions: "rw",
		})
	}

	for _, file := range device.Files {
		edits.Mounts = append(edits.Mounts, &cdispecs.Mount{
			HostPath:      file.Source,
			ContainerPath: file.Target,
			Type:          "bind",
			Options:       bindOptions(runtime.Mount{ReadOnly: true}),
		})
	}

	for _, name := range slices.Sorted(maps.Keys(device.Env)) {
		edits.Env = append(edits.Env, name+"="+device.Env[name])
	}
	return edits
}

// injectDevices adds the named devices to an OCI spec, and makes the driver's files readable by all of the container's
// users.
func (r *Runtime) injectDevices(spec *specs.Spec, names []string, files *hostFiles) error {
	if len(names) == 0 {
		return nil
	}

	qualified := make([]string, len(names))
	for i, name := range names {
		qualified[i] = deviceKind + "=" + name
	}

	// CDI adds mounts for the driver's files and then sorts the list. Remember the original mounts to tell them apart.
	originalMounts := slices.Clone(spec.Mounts)
	if unknown, err := r.devices.InjectDevices(spec, qualified...); err != nil {
		if len(unknown) > 0 {
			return fmt.Errorf("%w: device %q not found on this node", runtime.ErrInvalid, unknown)
		}
		return fmt.Errorf("inject devices: %w", err)
	}

	for i, mount := range spec.Mounts {
		if slices.ContainsFunc(originalMounts, func(m specs.Mount) bool { return m.Source == mount.Source }) {
			continue
		}
		spec.Mounts[i].Source = files.pathForAllUsers(mount.Source)

		// CDI asks for an ID-mapped mount, which overlayfs, NFS and older versions of tmpfs don't support. It isn't
		// needed, since the file is world-readable.
		spec.Mounts[i].Options = bindOptions(runtime.Mount{ReadOnly: true})
	}
	return nil
}

// addDeviceNodes adds device nodes to a container, and allows its cgroup to open them.
func addDeviceNodes(linux *specs.Linux, nodes []gpu.DeviceNode) {
	for _, node := range nodes {
		linux.Devices = append(linux.Devices, specs.LinuxDevice{
			Path:  node.Path,
			Type:  "c",
			Major: node.Major,
			Minor: node.Minor,
		})

		linux.Resources.Devices = append(linux.Resources.Devices, specs.LinuxDeviceCgroup{
			Allow:  true,
			Type:   "c",
			Major:  &node.Major,
			Minor:  &node.Minor,
			Access: "rw",
		})
	}
}
