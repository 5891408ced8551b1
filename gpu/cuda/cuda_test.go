package cuda

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/gpu"
	"berth/gpu/gputest"
)

// TestMain runs the tests, or one of the programs of the package in a process of the tests.
func TestMain(m *testing.M) {
	switch os.Getenv("CUDA_TEST_PROGRAM") {
	case "child":
		if err := ChildMain(os.Args[1:], os.Stdout); err != nil {
			os.Exit(1)
		}
	default:
		os.Exit(m.Run())
	}
}

// useStub compiles the stub of the driver's library. Child processes load the stub.
func useStub(t *testing.T) {
	t.Helper()
	dir := t.TempDir()
	if err := gputest.BuildCUDA(t.Context(), filepath.Join(dir, "libcuda.so.1"), ""); err != nil {
		t.Fatal(err)
	}
	t.Setenv("LD_LIBRARY_PATH", dir)
	t.Setenv("CUDA_TEST_PROGRAM", "child")
}

func TestGPUs(t *testing.T) {
	useStub(t)
	const a, b, slice = "GPU-a", "GPU-b", "MIG-c"
	for _, test := range []struct {
		name, stub string
		gpus       []string
		failures   map[string][]string // GPU → parts of its failure
	}{
		{"sound", "", []string{a, b, slice}, nil},
		{"wrong results", "cuLaunchKernel@GPU-b=wrong", []string{a, b}, map[string][]string{b: {"computed a wrong value", "replace the GPU"}}},
		{"crash", "cuModuleLoadData@GPU-b=crash", []string{a, b}, map[string][]string{b: {"ended the test while compiling a kernel", "SIGABRT"}}},
		{"no uvm", "cuInit=999", []string{a}, map[string][]string{a: {"initialise CUDA", "CUDA_ERROR_UNKNOWN", "nvidia-modprobe"}}},
		{"no fabric manager", "cuInit=802", []string{a}, map[string][]string{a: {"nvidia-fabricmanager"}}},
		{"no compiler", "cuModuleLoadData=221", []string{a}, map[string][]string{a: {"libnvidia-ptxjitcompiler"}}},
		{"foreign GPU visible", "cuDeviceGetCount=wrong", []string{a}, map[string][]string{a: {"shows 2 GPUs"}}},
		{"memory in use", "cuMemGetInfo_v2=wrong", []string{a}, map[string][]string{a: {"only 1 MB", "nvidia-smi"}}},
		{"damaged copies between GPUs", "cuMemcpyPeer=wrong", []string{a, b}, map[string][]string{a: {"between GPUs has changed"}, b: {"between GPUs has changed"}}},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Setenv("STUB_CUDA", test.stub)
			results := Run(t.Context(), Config{GPUs: test.gpus, Command: []string{os.Args[0]}})
			if len(results) != len(test.gpus) {
				t.Errorf("results of %d GPUs", len(results))
			}
			for uuid, r := range results {
				checkResult(t, uuid, r, test.failures[uuid], len(test.gpus) > 1 && test.failures == nil && uuid != slice)
			}
		})
	}
}

func checkResult(t *testing.T, uuid string, r gpu.Verification, failure []string, hasPeer bool) {
	t.Helper()
	if len(failure) == 0 && (r.Failure != "" || r.ToDevice <= 0 || r.FromDevice <= 0 || r.ToPeer > 0 != hasPeer) {
		t.Errorf("%s: %+v", uuid, r)
	}
	for _, part := range failure {
		if !strings.Contains(r.Failure, part) {
			t.Errorf("%s: failure %q doesn't say %q", uuid, r.Failure, part)
		}
	}
}

func TestLoad(t *testing.T) {
	useStub(t)
	r := Run(t.Context(), Config{GPUs: []string{"GPU-a"}, Load: time.Second, Command: []string{os.Args[0]}})["GPU-a"]
	if r.Failure != "" || r.LoadSeconds != 1 {
		t.Errorf("%+v", r)
	}
}

func TestHangingGPU(t *testing.T) {
	useStub(t)
	t.Setenv("STUB_CUDA", "cuInit=hang")
	c := Config{Command: []string{os.Args[0]}, timeout: time.Second}
	if _, err := c.runChild(t.Context(), "GPU-a", "one", 0); err == nil || !strings.Contains(err.Error(), "doesn't answer while starting") {
		t.Errorf("error %v", err)
	}
}

func TestMissingLibrary(t *testing.T) {
	t.Setenv("CUDA_TEST_PROGRAM", "child")
	r := Run(t.Context(), Config{GPUs: []string{"GPU-a"}, Command: []string{os.Args[0]}})["GPU-a"]
	if !strings.Contains(r.Failure, "libcuda.so.1: cannot open") || !strings.Contains(r.Failure, "install") {
		t.Errorf("failure %q", r.Failure)
	}
}

// TestAfter compares the composed function with single rounds.
func TestAfter(t *testing.T) {
	x := uint32(7)
	for rounds := range uint32(100) {
		if got := functionOfRounds(rounds).apply(7); got != x {
			t.Errorf("after %d rounds: %d, want %d", rounds, got, x)
		}
		x = oneRound.apply(x)
	}
}

// TestSilentExit checks the failure of a test whose process ends without an error and without a result.
func TestSilentExit(t *testing.T) {
	c := Config{Command: []string{"true"}}
	if _, err := c.runChild(t.Context(), "GPU-a", "one", 0); err == nil || !strings.Contains(err.Error(), "while starting (exit status 0)") {
		t.Errorf("error %v", err)
	}
}
