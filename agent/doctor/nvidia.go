package doctor

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"berth/gpu/simulated"
	"berth/internal/words"
	"berth/model"
)

// driverVersion matches NVIDIA's driver versions, such as 535.129.03.
var driverVersion = regexp.MustCompile(`\b\d{3,}\.\d+(?:\.\d+)?\b`)

// checkGPUs runs all the checks of the NVIDIA driver and its GPUs.
func (e *checker) checkGPUs(ctx context.Context) {
	if e.IsWSL() {
		return // checkKernel explains why GPUs don't work there
	}
	if e.IgnoresDriver {
		e.ok("nvidia-driver", "skipped (%s is set)", simulated.IgnoreDriverVariable)
		return
	}

	loaded := e.read("/proc/driver/nvidia/version")
	if loaded == "" {
		e.checkMissingDriver()
		return
	}
	firstLine, _, _ := strings.Cut(loaded, "\n")
	version := driverVersion.FindString(firstLine)
	e.ok("nvidia-driver", "NVIDIA driver %s is loaded", version)
	e.checkDriverLibraries(version)

	// These checks open every GPU, so they're skipped when running inside berthd, where they would make GPU resets fail
	// and would pile up if the driver hung.
	if !e.inDaemon {
		e.checkGPUHealth(ctx) // also creates the device nodes, which many hosts lack after a boot
		e.checkPersistence(ctx)
	}

	e.checkDeviceNodes()
	e.checkKernelLog()
}

// gpuHealthTimeout gives the driver enough time to initialize eight GPUs without persistence mode.
const gpuHealthTimeout = 2 * time.Minute

// checkGPUHealth records the faults and notices that the driver currently reports. Only the berthd binary can load
// NVML, NVIDIA's management library, so this check runs `berthd check-gpus`, which doesn't need a running daemon.
func (e *checker) checkGPUHealth(ctx context.Context) {
	const name = "nvidia-health"
	if e.skipUnlessRoot(name) {
		return
	}

	program := cmp.Or(e.Berthd, e.findProgram("berthd"))
	if program == "" {
		e.warn(name, "install the berth package", "skipped (requires berthd)")
		return
	}

	ctx, cancel := context.WithTimeout(ctx, gpuHealthTimeout)
	defer cancel()

	var checks []model.Check
	out, err := e.Run(ctx, program, "check-gpus")
	if err == nil {
		err = json.Unmarshal([]byte(out), &checks)
	}
	if err != nil {
		e.warn(name, "check nvidia-smi, and berth status if berthd is running", "can't check GPU health: %v", err)
	}
	e.checks = append(e.checks, checks...)
}

// capabilitiesPattern matches a process's effective capabilities in /proc/<pid>/status.
var capabilitiesPattern = regexp.MustCompile(`(?m)^CapEff:\s+([[:xdigit:]]+)`)

// checkKernelLog checks that berthd can read /dev/kmsg, where the driver logs GPU errors.
func (e *checker) checkKernelLog() {
	const (
		name   = "nvidia-kernel-log"
		effect = "NVSwitch errors go undetected, as do Xid errors that occur while berthd is down"
	)

	// Assume that berthd has CAP_SYSLOG if there's no way to tell, as when it isn't running.
	hasCapability := true
	status := e.read(fmt.Sprintf("/proc/%d/status", e.daemonPid()))
	if m := capabilitiesPattern.FindStringSubmatch(status); m != nil {
		if mask, err := strconv.ParseUint(m[1], 16, 64); err == nil {
			hasCapability = mask&(1<<unix.CAP_SYSLOG) != 0
		}
	}

	switch {
	case !e.exists("/dev/kmsg"):
		e.warn(name, "run berthd directly on the host, or pass /dev/kmsg into its container",
			"/dev/kmsg doesn't exist, so %s", effect)
	case !hasCapability && e.read("/proc/sys/kernel/dmesg_restrict") != "0":
		e.warn(name,
			"add CAP_SYSLOG to CapabilityBoundingSet in berthd.service, then systemctl daemon-reload && systemctl restart berthd",
			"berthd can't read /dev/kmsg without CAP_SYSLOG, so %s", effect)
	default:
		e.ok(name, "berthd can read GPU errors from /dev/kmsg")
	}
}

// checkPersistence recommends persistence mode. Without it, the driver shuts down a GPU whenever no process is using
// it, and has to initialize it again for the next one.
func (e *checker) checkPersistence(ctx context.Context) {
	// Assume that the mode is on if nvidia-persistenced is running. Otherwise, ask nvidia-smi.
	if !e.exists("/run/nvidia-persistenced/socket") {
		modes, err := e.Run(ctx, e.findProgram("nvidia-smi"), "--query-gpu=persistence_mode", "--format=csv,noheader")
		if err != nil || strings.Contains(modes, "Disabled") {
			e.ok("nvidia-persistence", "persistence mode is off, which adds a few seconds per GPU to berthd startup. "+
				"To enable it: systemctl enable --now nvidia-persistenced")
			return
		}
	}
	e.ok("nvidia-persistence", "persistence mode is on")
}

// checkMissingDriver looks for NVIDIA GPUs on the PCI bus of a host that has no NVIDIA driver loaded.
func (e *checker) checkMissingDriver() {
	const (
		vendorNVIDIA = "0x10de"
		classDisplay = "0x03" // display controllers, which include data center GPUs
	)

	found := 0
	for _, dir := range e.glob("/sys/bus/pci/devices/*") {
		if e.exists("/sys/bus/pci/drivers/vfio-pci/" + filepath.Base(dir)) {
			continue // reserved for virtual machines
		}
		if e.read(dir+"/vendor") == vendorNVIDIA && strings.HasPrefix(e.read(dir+"/class"), classDisplay) {
			found++
		}
	}

	switch {
	case found == 0:
		e.ok("nvidia-driver", "no NVIDIA GPUs or driver found; this node can only use CPUs or simulated GPUs")
	case e.exists("/sys/module/nouveau"):
		e.warn("nvidia-driver", "install the NVIDIA driver (Debian: nvidia-driver) and reboot",
			"can't use %s with the nouveau driver", words.Count(found, "NVIDIA GPU"))
	default:
		e.warn("nvidia-driver", "install the NVIDIA driver, or check why it isn't loaded: modprobe nvidia; dmesg",
			"found %s, but no driver is loaded", words.Count(found, "NVIDIA GPU"))
	}
}

// libraryDirs are the directories where distributions and NVIDIA's installer put the driver's libraries.
var libraryDirs = []string{
	"/usr/lib/*-linux-gnu",
	"/usr/lib/*-linux-gnu/nvidia/current",
	"/usr/lib64",
	"/usr/lib",
	"/usr/local/lib",
}

// checkDriverLibraries checks that the driver's libraries match the version of the loaded kernel module. After a
// package upgrade without a reboot they differ, and don't work together.
func (e *checker) checkDriverLibraries(version string) {
	libraries := []struct{ name, install string }{
		{"libnvidia-ml", "install the driver libraries (Debian: libnvidia-ml1)"},
		{"libcuda", "install the CUDA driver library (Debian: libcuda1)"},
	}
	for _, library := range libraries {
		// The version is in the file name, as in libcuda.so.535.129.03. Programs load the library by its soname, which
		// ends in .so.1.
		var versions []string
		hasSoname := false
		for _, dir := range libraryDirs {
			for _, file := range e.glob(dir + "/" + library.name + ".so.*") {
				if filepath.Base(file) == library.name+".so.1" {
					hasSoname = true
				}

				// The file with the version in its name can be in any directory, as long as a link leads there.
				target, _ := filepath.EvalSymlinks(e.path(file)) // a broken link has no version
				if v := driverVersion.FindString(filepath.Base(target)); v != "" && !slices.Contains(versions, v) {
					versions = append(versions, v)
				}
			}
		}

		name := "nvidia-" + library.name
		switch {
		case len(versions) == 0 && !hasSoname:
			e.fail(name, library.install, "%s.so.1 isn't installed", library.name)
		case len(versions) == 0:
			e.warn(name, "",
				"can't determine the version of %s.so.1; it may not match driver %s", library.name, version)
		case !slices.Contains(versions, version):
			e.fail(name, "stop the instances on this node, then reboot",
				"reboot required: driver %s is loaded, but %s is version %s",
				version, library.name, strings.Join(versions, ", "))
		case !hasSoname:
			e.fail(name, "ldconfig",
				"%s.so.%s exists, but the %s.so.1 symlink is missing", library.name, version, library.name)
		default:
			e.ok(name, "%s.so.1 matches the loaded driver", library.name)
		}
	}
}

var (
	deviceMinorPattern = regexp.MustCompile(`(?m)^Device Minor:\s+(\d+)`)
	uvmMajorPattern    = regexp.MustCompile(`(?m)^\s*(\d+) nvidia-uvm$`)
)

// deviceMajor returns the major number of the character device at path, or "" if there is none.
func (e *checker) deviceMajor(path string) string {
	var stat unix.Stat_t
	if err := unix.Stat(e.path(path), &stat); err != nil {
		return ""
	}
	if stat.Mode&unix.S_IFMT != unix.S_IFCHR {
		return ""
	}
	return fmt.Sprint(unix.Major(stat.Rdev))
}

// checkDeviceNodes checks that the NVIDIA device files in /dev exist. Their owners and modes don't matter, because each
// container has its own copies with the same device numbers.
func (e *checker) checkDeviceNodes() {
	want := []string{"/dev/nvidiactl"}
	gpus := e.glob("/proc/driver/nvidia/gpus/*/information")
	for _, file := range gpus {
		if m := deviceMinorPattern.FindStringSubmatch(e.read(file)); m != nil {
			want = append(want, "/dev/nvidia"+m[1])
		}
	}

	missing := slices.DeleteFunc(want, func(path string) bool { return e.deviceMajor(path) != "" })
	uvmMajor := e.deviceMajor("/dev/nvidia-uvm")

	// The earlier checks create missing device files, but only when run as root. For any other user, a missing file
	// doesn't indicate a problem.
	if len(missing) > 0 || uvmMajor == "" {
		if e.skipUnlessRoot("nvidia-devices") {
			return
		}
	}

	// /dev/nvidia-uvm must have the major number of the nvidia-uvm module that's loaded now.
	loadedMajor := ""
	if m := uvmMajorPattern.FindStringSubmatch(e.read("/proc/devices")); m != nil {
		loadedMajor = m[1]
	}

	switch {
	case len(missing) > 0:
		e.fail("nvidia-devices", "run nvidia-smi to create them; if that fails, check dmesg",
			"missing device nodes: %s", strings.Join(missing, ", "))
	case uvmMajor == "":
		e.warn("nvidia-devices", "start berthd to create it, or run nvidia-modprobe -c 0 -u",
			"CUDA won't work in containers: /dev/nvidia-uvm is missing")
	case loadedMajor != "" && uvmMajor != loadedMajor:
		e.fail("nvidia-devices", "rm /dev/nvidia-uvm*, then restart berthd",
			"CUDA won't work in containers: /dev/nvidia-uvm has major number %s, but the loaded module uses %s",
			uvmMajor, loadedMajor)
	default:
		e.ok("nvidia-devices", "found device nodes for %s, nvidiactl and nvidia-uvm", words.Count(len(gpus), "GPU"))
	}
}
