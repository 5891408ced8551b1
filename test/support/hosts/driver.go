package hosts

import (
	"context"
	"crypto/rand"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"berth/gpu/gputest"
)

// Driver is a host's fake NVIDIA driver. Its libraries, NVML and CUDA, are stubs. A test controls them through files in
// dir, which the stubs read while berthd is running. Because the host has its own mount namespace, berthd finds the
// driver at the usual paths.
type Driver struct {
	dir     string   // directory with the files that are mounted into the namespace
	host    int      // the host's index, which is part of its GPUs' UUIDs
	version string   // version of the loaded driver
	lines   []string // lines last passed to Control
	records int      // number of records in the kernel log since boot
}

// driverVersion is the version of the driver on a new host.
const driverVersion = "550.54.15"

// noInstance is the instance ID that NVML reports for an event that doesn't concern a MIG instance (a GPU partition).
const noInstance = 1<<32 - 1

// Control sets the driver's behavior, replacing all earlier settings. Each line has the form KEY=VALUE or
// KEY@INDEX=VALUE, as described in gpu/nvml/testdata/nvml.c.
func (d *Driver) Control(lines ...string) error {
	d.lines = lines
	settings := append(slices.Clone(lines), "driver="+d.version, fmt.Sprint("host=", d.host))
	return d.write("control", strings.Join(settings, "\n")+"\n")
}

// SendXid makes the driver report an Xid error (NVIDIA's numbered GPU fault) for the GPU with the given index. It first
// waits until berthd has consumed the previous event, which removes the event file.
func (d *Driver) SendXid(ctx context.Context, gpu, code int) error {
	err := Eventually(ctx, func(context.Context) error {
		if _, err := os.Stat(filepath.Join(d.dir, "event")); err == nil {
			return errors.New("berthd doesn't take the events of the driver")
		}
		return nil
	})
	if err != nil {
		return err
	}

	// 8 is NVML's event type for a critical Xid error.
	return d.write("event", fmt.Sprintf("8 %d %d %d %d", code, gpu, uint32(noInstance), uint32(noInstance)))
}

// Log appends kernel log records to the host's /dev/kmsg.
func (d *Driver) Log(texts ...string) error {
	var records strings.Builder
	for _, text := range texts {
		d.records++
		// The fields are the log level, sequence number, timestamp and flags.
		fmt.Fprintf(&records, "4,%d,%d,c;%s\n", d.records, d.records, text)
	}

	file, err := os.OpenFile(filepath.Join(d.dir, "kmsg"), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = file.WriteString(records.String())
	return errors.Join(err, file.Close())
}

// Load replaces the driver with another version while berthd is running.
func (d *Driver) Load(version string) error {
	if err := os.Rename(d.cuda(d.version), d.cuda(version)); err != nil {
		return err
	}
	d.version = version

	return errors.Join(
		d.Log("NVRM: loading NVIDIA UNIX x86_64 Kernel Module  "+version),
		d.Control(d.lines...),
		d.writeVersion(),
	)
}

// BreakCUDA gives new containers a CUDA library with the given faults, which are described in
// gpu/cuda/testdata/cuda.c. If faults is empty, the library works.
func (d *Driver) BreakCUDA(ctx context.Context, faults string) error {
	next := d.cuda(d.version) + ".new"
	if err := gputest.BuildCUDA(ctx, next, faults); err != nil {
		return err
	}
	return os.Rename(next, d.cuda(d.version))
}

// InstallRepairPrograms installs stubs of nvidia-smi and systemctl on the host. onReset contains shell commands to run
// when a GPU is reset.
func (d *Driver) InstallRepairPrograms(onReset string) error {
	const systemctl = "#!/bin/sh\n[ $1 = reboot ] && echo >> \"$STUB_DIR/reboots\"\n"
	return errors.Join(
		os.MkdirAll(d.bin(), 0o755),
		d.write("on-reset", onReset),
		os.WriteFile(filepath.Join(d.bin(), "nvidia-smi"), []byte(gputest.SMIStub), 0o755), // #nosec G306 -- a program
		os.WriteFile(filepath.Join(d.bin(), "systemctl"), []byte(systemctl), 0o755),        // #nosec G306 -- a program
	)
}

// Reboots returns how many times berthd has asked the systemctl stub to reboot.
func (d *Driver) Reboots() int {
	// The stub appends one newline per reboot, so the file doesn't exist before the first.
	newlines, _ := os.ReadFile(filepath.Join(d.dir, "reboots"))
	return len(newlines)
}

// bin returns the directory for stub programs, which comes first in the host's PATH.
func (d *Driver) bin() string { return filepath.Join(d.dir, "bin") }

// cuda returns the path of the given version of the CUDA library.
func (d *Driver) cuda(version string) string {
	return filepath.Join(d.dir, "lib", "libcuda.so."+version)
}

// writeVersion writes the file that the host sees as /proc/driver/nvidia/version.
func (d *Driver) writeVersion() error {
	text := "NVRM version: NVIDIA UNIX x86_64 Kernel Module  " + d.version + "  Tue Mar  5 22:23:56 UTC 2024\n"
	return d.write("proc/nvidia/version", text)
}

// write replaces a file atomically, because the driver may read it at any time.
func (d *Driver) write(name, text string) error {
	path := filepath.Join(d.dir, name)
	if err := os.WriteFile(path+".new", []byte(text), 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// newBootID changes the host's boot ID. It overwrites the file in place, because a bind mount would keep showing the
// old file after a rename.
func (d *Driver) newBootID() error {
	return os.WriteFile(filepath.Join(d.dir, "boot_id"), []byte(rand.Text()+"\n"), 0o600)
}

// createDirs creates the directories that the host's mount namespace needs, whether or not the host has a driver. They
// are on a tmpfs, because the stub library opens a file on every call, and must not wait for a disk that other tests
// keep busy.
func (d *Driver) createDirs() error {
	private := filepath.Join(d.dir, "private")
	return errors.Join(
		os.MkdirAll(d.dir, 0o755),
		syscall.Mount("driver", d.dir, "tmpfs", 0, "mode=755"),
		os.Mkdir(filepath.Join(d.dir, "procfs"), 0o755),

		// unshare requires the namespace's file to be on a private mount.
		os.Mkdir(private, 0o755),
		syscall.Mount("driver", private, "tmpfs", 0, "size=16m"),
		syscall.Mount("", private, "", syscall.MS_PRIVATE, ""),
	)
}

// install creates the driver's files and the host's mount namespace.
func (d *Driver) install(ctx context.Context) error {
	if err := d.createDirs(); err != nil {
		return err
	}

	for _, dir := range []string{"proc/nvidia", "lib"} {
		if err := os.MkdirAll(filepath.Join(d.dir, dir), 0o755); err != nil {
			return err
		}
	}

	err := errors.Join(
		d.Control(),
		d.writeVersion(),
		gputest.BuildNVML(ctx, filepath.Join(d.dir, "lib", "libnvidia-ml.so.1")),
		gputest.BuildCUDA(ctx, d.cuda(d.version), ""),
	)
	if err != nil {
		return err
	}
	return d.boot(ctx)
}

// mountDriver is the shell script that mounts the driver's files inside a new mount namespace.
//
//go:embed driver.sh
var mountDriver string

// mountNamespace returns the file that the host's mount namespace is bound to. nsenter uses it to enter the namespace.
func (d *Driver) mountNamespace() string { return filepath.Join(d.dir, "private", "namespace") }

// boot simulates booting the host: it replaces the mount namespace with a new one that has a new boot ID and, if a
// driver is installed, the driver's files. No processes may be left in the previous namespace.
func (d *Driver) boot(ctx context.Context) error {
	if err := syscall.Unmount(d.mountNamespace(), syscall.MNT_DETACH); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	d.records = 0
	if err := errors.Join(d.newBootID(), os.WriteFile(d.mountNamespace(), nil, 0o600)); err != nil {
		return err
	}

	_, err := runCommand(ctx, "", "unshare", "--mount="+d.mountNamespace(), "--propagation", "slave",
		"sh", "-euc", mountDriver, "sh", d.dir)
	return err
}
