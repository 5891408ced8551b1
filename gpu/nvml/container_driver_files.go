package nvml

import (
	"cmp"
	"debug/elf"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
	"github.com/NVIDIA/nvidia-container-toolkit/pkg/nvcdi"
	"github.com/sirupsen/logrus"

	"berth/gpu"
	"berth/internal/message"
)

// openCLFile tells OpenCL programs the name of the driver's library.
const openCLFile = "/etc/OpenCL/vendors/nvidia.icd"

// discoverFiles returns the driver's libraries, programs and firmware that a GPU container needs mounted. It uses
// NVIDIA's container toolkit to find them under root, and leaves out the toolkit's hooks and sockets. It also creates
// CUDA's device nodes if they're missing. If CUDA can't work in containers, problem says why and what to do.
func discoverFiles(root, version string) (files []gpu.DriverFile, problem message.Text) {
	mounted := map[string]bool{} // keyed by path in the container
	for _, f := range findFiles(root, version) {
		for _, m := range containerMounts(f) {
			if !mounted[m.Target] {
				mounted[m.Target] = true
				files = append(files, m)
			}
		}
	}

	// If the driver includes OpenCL, add the file that programs use to find it.
	if mounted[gpu.DriverLibDir+"/libnvidia-opencl.so.1"] && !mounted[openCLFile] {
		source := filepath.Join(root, openCLFile)
		if _, err := os.Stat(source); err == nil {
			files = append(files, gpu.DriverFile{Source: source, Target: openCLFile})
		}
	}
	slices.SortFunc(files, func(a, b gpu.DriverFile) int { return cmp.Compare(a.Target, b.Target) })

	// Check that everything CUDA needs is there.
	if !mounted[gpu.DriverLibDir+"/libcuda.so.1"] {
		return files, missingCUDA(root, version)
	}
	if err := makeUVMNodes(root); err != nil {
		return files, message.New("CUDA is unavailable because /dev/nvidia-uvm can't be created: %v", err).
			Advise("Run nvidia-modprobe -c 0 -u and check the kernel log for \"nvidia\"")
	}
	if !hasDeviceNode(root, "/dev/nvidiactl") {
		return files, message.New("CUDA is unavailable: /dev/nvidiactl is missing").
			Advise("Run nvidia-modprobe to create it")
	}
	return files, message.Text{}
}

// cudaLibraryDirs lists the directories where distributions and NVIDIA's installer put libcuda.
var cudaLibraryDirs = []string{
	"usr/lib/*-linux-gnu", "usr/lib/*-linux-gnu/nvidia/current", "usr/lib64", "usr/lib", "usr/local/lib",
}

// missingCUDA explains why there is no libcuda that matches the loaded driver's version.
func missingCUDA(root, version string) message.Text {
	for _, dir := range cudaLibraryDirs {
		files, _ := filepath.Glob(filepath.Join(root, dir, "libcuda.so.*.*")) // the pattern is valid
		if len(files) == 0 {
			continue
		}

		installed := strings.TrimPrefix(filepath.Base(files[0]), "libcuda.so.")
		return message.New("CUDA is unavailable: driver library version %s doesn't match kernel module version %s",
			installed, version).Advise(reloadAdvice)
	}

	return message.New("CUDA is unavailable: libcuda.so.%s isn't installed", version).
		Advise("Install the driver's CUDA library (libcuda1 on Debian)")
}

// findFiles returns the driver files found by nvcdi, the discovery library in NVIDIA's container toolkit. If nvcdi
// fails, findFiles returns no files and drops the error, because missingCUDA gives better advice.
func findFiles(root, version string) (found []gpu.DriverFile) {
	quiet := logrus.New()
	quiet.SetLevel(logrus.ErrorLevel)
	lib, err := nvcdi.New(
		nvcdi.WithMode(nvcdi.ModeManagement),
		nvcdi.WithDriverRoot(root),
		nvcdi.WithNvmlLib(fixedVersion{version: version}),
		nvcdi.WithDisabledHooks("all"),
		nvcdi.WithFeatureFlags(nvcdi.FeatureDisableNvsandboxUtils, nvcdi.FeatureDisableIPCDiscoverer),
		nvcdi.WithLogger(quiet),
	)
	if err != nil {
		return nil
	}

	edits, err := lib.GetCommonEdits()
	if err != nil {
		return nil
	}

	for _, m := range edits.Mounts {
		found = append(found, gpu.DriverFile{Source: m.HostPath, Target: m.ContainerPath})
	}
	return found
}

// fixedVersion is an NVML stub that keeps nvcdi from loading the real library. It knows only the driver version, and
// any other call panics.
type fixedVersion struct {
	nvml.Interface
	version string
}

// Init does nothing.
func (fixedVersion) Init() nvml.Return { return nvml.SUCCESS }

// Shutdown does nothing.
func (fixedVersion) Shutdown() nvml.Return { return nvml.SUCCESS }

// SystemGetDriverVersion returns the known version.
func (k fixedVersion) SystemGetDriverVersion() (string, nvml.Return) { return k.version, nvml.SUCCESS }

// containerMounts returns the mounts for a driver file. A library is mounted under its soname, because the container
// doesn't have the usual symlink to it. A program is mounted in /usr/bin, because the container has its own PATH.
func containerMounts(f gpu.DriverFile) []gpu.DriverFile {
	if dir := path.Base(path.Dir(f.Target)); dir == "bin" || dir == "sbin" {
		return []gpu.DriverFile{{Source: f.Source, Target: path.Join("/usr/bin", path.Base(f.Target))}}
	}
	if !strings.Contains(path.Base(f.Target), ".so.") {
		return []gpu.DriverFile{f}
	}

	soname, ok := sonameOf(f.Source)
	if !ok {
		return nil
	}

	mounts := []gpu.DriverFile{{Source: f.Source, Target: path.Join(gpu.DriverLibDir, soname)}}
	name, _, _ := strings.Cut(soname, ".so.")
	if name == "libcuda" {
		// Some programs open libcuda.so without a version.
		mounts = append(mounts, gpu.DriverFile{Source: f.Source, Target: path.Join(gpu.DriverLibDir, "libcuda.so")})
	}
	return mounts
}

// sonameOf returns a library's soname, falling back to its file name. It returns false if the library can't be read or
// was built for another architecture.
func sonameOf(file string) (string, bool) {
	// Our own executable tells us which architecture to expect.
	self, err := elf.Open("/proc/self/exe")
	if err != nil {
		return "", false
	}
	defer func() { _ = self.Close() }()

	lib, err := elf.Open(file)
	if err != nil {
		return "", false
	}
	defer func() { _ = lib.Close() }()

	if lib.Machine != self.Machine || lib.Class != self.Class {
		return "", false
	}

	names, err := lib.DynString(elf.DT_SONAME)
	if err != nil || len(names) == 0 || names[0] != filepath.Base(names[0]) {
		return filepath.Base(file), true
	}
	return names[0], true
}
