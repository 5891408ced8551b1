package gputest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// BuildNVML compiles the stub of NVML to the file out. gpu/nvml/testdata/nvml.c describes the macros in
// defines, such as "OLD", and the files by which a test controls the stub. BuildNVML needs gcc and a
// working directory inside of this module.
func BuildNVML(ctx context.Context, out string, defines ...string) error {
	flags := []string{"-fvisibility=hidden", "-Wl,-soname,libnvidia-ml.so.1", "-DNVML_NO_UNVERSIONED_FUNC_DEFS=1"}
	for _, name := range defines {
		flags = append(flags, "-D"+name)
	}
	return buildStub(ctx, "testdata/nvml.c", out, flags)
}

// BuildCUDA compiles the stub of CUDA's library in the same way as BuildNVML. faults says what goes wrong, as
// gpu/cuda/testdata/cuda.c describes; empty: nothing.
func BuildCUDA(ctx context.Context, out, faults string) error {
	return buildStub(ctx, "../cuda/testdata/cuda.c", out, []string{"-Wl,-soname,libcuda.so.1", "-O2", fmt.Sprintf("-DSTUB_CUDA=%q", faults)})
}

func buildStub(ctx context.Context, source, out string, flags []string) error {
	dirs, err := exec.CommandContext(ctx, "go", "list", "-f", "{{.Dir}}", "berth/gpu/nvml", "github.com/NVIDIA/go-nvml/pkg/nvml").Output()
	if err != nil {
		return fmt.Errorf("find %s and NVML header: %w", source, err)
	}

	own, header, _ := strings.Cut(strings.TrimSpace(string(dirs)), "\n")
	if err := os.MkdirAll(filepath.Dir(out), 0o755); err != nil {
		return err
	}

	// Looking at the directory also tells the test cache that gcc reads it.
	if _, err := os.Stat(filepath.Join(own, filepath.Dir(source))); err != nil {
		return err
	}

	args := append([]string{"-shared", "-fPIC", "-w", "-I" + header, "-o", out, filepath.Join(own, source)}, flags...)
	if text, err := exec.CommandContext(ctx, "gcc", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("compile %s: %w\n%s", source, err, text)
	}
	return nil
}
