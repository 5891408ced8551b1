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

// Driver is the NVIDIA driver of a host. Its library is a stub, whose behaviour the test controls. berthd finds
// the driver at the usual paths, because the host has a mount namespace of its own.
type Driver struct {
	dir     string   // folder that the mount namespace uses
	host    int      // number in the UUIDs of the GPUs; 0: the first host
	version string   // of the loaded driver
	lines   []string // of the control file
	records int      // in the kernel's log since the boot
}

// driverVersion is the version of the driver on a new host.
const driverVersion = "550.54.15"

// noInstance is the number of NVML that an event has in place of a MIG instance.
const noInstance = 1<<32 - 1

// Control sets the behaviour of the driver: lines KEY=VALUE and KEY@INDEX=VALUE, which
// gpu/nvml/testdata/nvml.c describes. The lines replace all earlier lines.
func (d *Driver) Control(lines ...string) error {
	d.lines = lines
	return d.write("control", strings.Join(append(slices.Clone(lines), "driver="+d.version, fmt.Sprint("host=", d.host)), "\n")+"\n")
}

// SendXid makes the driver report an Xid error of the GPU with this index, after berthd has taken earlier errors.
func (d *Driver) SendXid(ctx context.Context, gpu, code int) error {
	if err := Eventually(ctx, func(context.Context) error {
		if _, err := os.Stat(filepath.Join(d.dir, "event")); err == nil {
			return errors.New("berthd doesn't take the events of the driver")
		}
		return nil
	}); err != nil {
		return err
	}
	return d.write("event", fmt.Sprintf("8 %d %d %d %d", code, gpu, uint32(noInstance), uint32(noInstance)))
}

// Log appends records of the kernel to the host's /dev/kmsg.
func (d *Driver) Log(texts ...string) error {
	var records strings.Builder
	for _, text := range texts {
		d.records++
		fmt.Fprintf(&records, "4,%d,%d,c;%s\n", d.records, d.records, text)
	}
	file, err := os.OpenFile(filepath.Join(d.dir, "kmsg"), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = file.WriteString(records.String())
	return errors.Join(err, file.Close())
}

// Load replaces the driver by another version, while berthd runs.
func (d *Driver) Load(version string) error {
	if err := os.Rename(d.cuda(d.version), d.cuda(version)); err != nil {
		return err
	}
	d.version = version
	return errors.Join(d.Log("NVRM: loading NVIDIA UNIX x86_64 Kernel Module  "+version), d.Control(d.lines...), d.writeVersion())
}

// BreakCUDA replaces the library of CUDA for new containers. gpu/cuda/testdata/cuda.c describes the faults;
// empty: nothing goes wrong.
func (d *Driver) BreakCUDA(ctx context.Context, faults string) error {
	next := d.cuda(d.version) + ".new"
	if err := gputest.BuildCUDA(ctx, next, faults); err != nil {
		return err
	}
	return os.Rename(next, d.cuda(d.version))
}

// InstallRepairPrograms gives the host stubs of nvidia-smi and systemctl. onReset has shell commands that run during the
// reset of a GPU.
func (d *Driver) InstallRepairPrograms(onReset string) error {
	const systemctl = "#!/bin/sh\n[ $1 = reboot ] && echo >> \"$STUB_DIR/reboots\"\n"
	return errors.Join(os.MkdirAll(d.bin(), 0o755), d.write("on-reset", onReset),
		os.WriteFile(filepath.Join(d.bin(), "nvidia-smi"), []byte(gputest.SMIStub), 0o755), // #nosec G306 -- a program
		os.WriteFile(filepath.Join(d.bin(), "systemctl"), []byte(systemctl), 0o755))        // #nosec G306 -- a program
}

// Reboots returns how often berthd has asked the stub of systemctl for a reboot.
func (d *Driver) Reboots() int {
	lines, _ := os.ReadFile(filepath.Join(d.dir, "reboots")) // missing before the first call
	return len(lines)
}

// bin returns the first folder in the PATH of the host.
func (d *Driver) bin() string { return filepath.Join(d.dir, "bin") }

func (d *Driver) cuda(version string) string {
	return filepath.Join(d.dir, "lib", "libcuda.so."+version)
}

func (d *Driver) writeVersion() error {
	return d.write("proc/nvidia/version", "NVRM version: NVIDIA UNIX x86_64 Kernel Module  "+d.version+"  Tue Mar  5 22:23:56 UTC 2024\n")
}

// write replaces a file as a whole, because the driver may read the file at any time.
func (d *Driver) write(name, text string) error {
	path := filepath.Join(d.dir, name)
	if err := os.WriteFile(path+".new", []byte(text), 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// newBootID changes the boot id of the host. The file keeps its inode, which is mounted.
func (d *Driver) newBootID() error {
	return os.WriteFile(filepath.Join(d.dir, "boot_id"), []byte(rand.Text()+"\n"), 0o600)
}

// createDirs creates what a mount namespace needs, with or without a driver. The files are in memory, because each call of
// the stub opens a file, and must not wait for a disk that other tests keep busy.
func (d *Driver) createDirs() error {
	private := filepath.Join(d.dir, "private")
	return errors.Join(os.MkdirAll(d.dir, 0o755), syscall.Mount("driver", d.dir, "tmpfs", 0, "mode=755"),
		os.Mkdir(filepath.Join(d.dir, "procfs"), 0o755), os.Mkdir(private, 0o755),
		syscall.Mount("driver", private, "tmpfs", 0, "size=16m"),
		syscall.Mount("", private, "", syscall.MS_PRIVATE, "")) // as unshare requires for the file of a namespace
}

// install creates the driver's files and the mount namespace of the host.
func (d *Driver) install(ctx context.Context) error {
	if err := d.createDirs(); err != nil {
		return err
	}

	for _, dir := range []string{"proc/nvidia", "lib"} {
		if err := os.MkdirAll(filepath.Join(d.dir, dir), 0o755); err != nil {
			return err
		}
	}

	err := errors.Join(d.Control(), d.writeVersion(),
		gputest.BuildNVML(ctx, filepath.Join(d.dir, "lib", "libnvidia-ml.so.1")), gputest.BuildCUDA(ctx, d.cuda(d.version), ""))
	if err != nil {
		return err
	}
	return d.boot(ctx)
}

//go:embed driver.sh
var mountDriver string

func (d *Driver) mountNamespace() string { return filepath.Join(d.dir, "private", "namespace") }

// boot creates the mount namespace with the files of a loaded driver. An earlier namespace must have no
// processes.
func (d *Driver) boot(ctx context.Context) error {
	if err := syscall.Unmount(d.mountNamespace(), syscall.MNT_DETACH); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	d.records = 0
	if err := errors.Join(d.newBootID(), os.WriteFile(d.mountNamespace(), nil, 0o600)); err != nil {
		return err
	}
	_, err := runCommand(ctx, "", "unshare", "--mount="+d.mountNamespace(), "--propagation", "slave", "sh", "-euc", mountDriver, "sh", d.dir)
	return err
}
