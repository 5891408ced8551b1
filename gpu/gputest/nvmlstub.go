package gputest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// BuildNVML compiles a stub of NVIDIA's management library (NVML) into the file out. defines lists the C macros to
// set, such as "OLD". gpu/nvml/testdata/nvml.c describes those macros, and the files that a test uses to control the
// stub. BuildNVML needs gcc, and the working directory must be inside this module.
func BuildNVML(ctx context.Context, out string, defines ...string) error {
	flags := []string{"-fvisibility=hidden", "-Wl,-soname,libnvidia-ml.so.1", "-DNVML_NO_UNVERSIONED_FUNC_DEFS=1"}
	for _, name := range defines {
		flags = append(flags, "-D"+name)
	}
	return buildStub(ctx, "testdata/nvml.c", out, flags)
}

// BuildCUDA is like BuildNVML, but compiles the CUDA stub. faults says what should go wrong, in the format described in
// gpu/cuda/testdata/cuda.c. If it's empty, everything works.
func BuildCUDA(ctx context.Context, out, faults string) error {
	flags := []string{"-Wl,-soname,libcuda.so.1", "-O2", fmt.Sprintf("-DSTUB_CUDA=%q", faults)}
	return buildStub(ctx, "../cuda/testdata/cuda.c", out, flags)
}

// buildStub compiles source, which is relative to gpu/nvml, into the shared library out.
func buildStub(ctx context.Context, source, out string, flags []string) error {
	list := exec.CommandContext(ctx, "go", "list", "-f", "{{.Dir}}",
		"berth/gpu/nvml", "github.com/NVIDIA/go-nvml/pkg/nvml")
	dirs, err := list.Output()
	if err != nil {
		return fmt.Errorf("find %s and NVML header: %w", source, err)
	}
	packageDir, headerDir, _ := strings.Cut(strings.TrimSpace(string(dirs)), "\n")

	if err := os.MkdirAll(filepath.Dir(out), 0o755); err != nil {
		return err
	}

	// Go's test cache can't see what gcc reads. Calling Stat tells it that the test depends on the source directory.
	if _, err := os.Stat(filepath.Join(packageDir, filepath.Dir(source))); err != nil {
		return err
	}

	args := []string{"-shared", "-fPIC", "-w", "-I" + headerDir, "-o", out, filepath.Join(packageDir, source)}
	args = append(args, flags...)
	if output, err := exec.CommandContext(ctx, "gcc", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("compile %s: %w\n%s", source, err, output)
	}
	return nil
}
