package cuda

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/gpu"
	"berth/gpu/gputest"
	"berth/test/support/tier"
)

// TestMain runs the tests, or one of the programs of the package in a process of the tests.
func TestMain(m *testing.M) {
	if os.Getenv("CUDA_TEST_PROGRAM") == "child" {
		if err := ChildMain(os.Args[1:], os.Stdout); err != nil {
			os.Exit(1)
		}
		return
	}
	tier.Gate(m)
	os.Exit(m.Run())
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
		{"wrong results", "cuLaunchKernel@GPU-b=wrong", []string{a, b}, map[string][]string{b: {"computed a wrong value", "Replace the GPU"}}},
		{"crash", "cuModuleLoadData@GPU-b=crash", []string{a, b}, map[string][]string{b: {"crashed while compiling a kernel", "SIGABRT"}}},
		{"unavailable in the default mode", "cuDevicePrimaryCtxRetain=46", []string{a}, map[string][]string{a: {"create a CUDA context"}}},
		{"a short kernel hangs beside a display", "cuCtxSynchronize=702", []string{a}, map[string][]string{a: {"run a kernel"}}},
		{"no uvm", "cuInit=999", []string{a}, map[string][]string{a: {"initialize CUDA", "CUDA_ERROR_UNKNOWN", "nvidia-modprobe"}}},
		{"no fabric manager", "cuInit=802", []string{a}, map[string][]string{a: {"nvidia-fabricmanager"}}},
		{"foreign GPU visible", "cuDeviceGetCount=wrong", []string{a}, map[string][]string{a: {"sees 2 GPUs"}}},
		{"memory error in the compiler", "cuModuleLoadData=214", []string{a}, map[string][]string{a: {"error 214", "Replace the GPU"}}},
		{"damaged copies between GPUs", "cuMemcpyPeer=wrong", []string{a, b}, map[string][]string{a: {"copy corrupted data"}, b: {"copy corrupted data"}}},
		{"one GPU fails with each peer", "cuMemcpyPeer@GPU-b=719", []string{a, b, "GPU-d"}, map[string][]string{b: {"copy to another GPU", "error 719"}}},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Setenv("STUB_CUDA", test.stub)
			results := Run(t.Context(), Config{GPUs: test.gpus, Command: []string{os.Args[0]}})
			if len(results) != len(test.gpus) {
				t.Errorf("results of %d GPUs", len(results))
			}
			for uuid, r := range results {
				if r.IsInconclusive {
					t.Errorf("%s: inconclusive", uuid)
				}
				checkResult(t, uuid, r, test.failures[uuid], len(test.gpus) > 1 && test.failures == nil && uuid != slice)
			}
		})
	}
}

// A failure that says nothing about a GPU must not take all GPUs of a host out of use.
func TestInconclusiveFailures(t *testing.T) {
	useStub(t)
	for stub, want := range map[string]string{
		"cuModuleLoadData=218":  "compile a kernel",
		"cuModuleLoadData=221":  "libnvidia-ptxjitcompiler",
		"cuModuleLoadData=223":  "compile a kernel",
		"cuMemAlloc_v2=2":       "which processes are using GPU memory",
		"cuInit=2":              "which processes are using GPU memory",
		"cuModuleLoadData=2":    "which processes are using GPU memory",
		"cuLaunchKernel=2":      "which processes are using GPU memory",
		"cuMemAllocHost_v2=801": "allocate pinned host memory",
		"cuMemAllocHost_v2=304": "allocate pinned host memory",
		"cuInit=kill":           "killed while initializing CUDA",

		"cuDevicePrimaryCtxRetain=2":                               "which processes are using GPU memory",
		"cuDevicePrimaryCtxRetain=46 cuDeviceGetAttribute=limited": "compute mode is exclusive",
	} {
		t.Setenv("STUB_CUDA", stub)
		if r := Run(t.Context(), Config{GPUs: []string{"GPU-a"}, Command: []string{os.Args[0]}})["GPU-a"]; !r.IsInconclusive || !strings.Contains(r.Failure, want) {
			t.Errorf("%s: %+v", stub, r)
		}
	}
	t.Setenv("STUB_CUDA", "cuMemcpyPeer=kill")
	c, results := Config{GPUs: []string{"GPU-a", "GPU-b"}, Command: []string{os.Args[0]}}, map[string]gpu.HealthCheck{}
	c.checkPeerCopies(t.Context(), results)
	if r := results["GPU-a"]; r.Failure != "" || !strings.Contains(r.Note, "couldn't test GPU-to-GPU copies") {
		t.Errorf("after a killed test of copies: %+v", r)
	}
}

// A library that has only cuInit can still show that a GPU is broken.
func TestLibraryWithMissingFunctions(t *testing.T) {
	dir := t.TempDir()
	gcc := exec.CommandContext(t.Context(), "gcc", "-shared", "-fPIC", "-xc", "-", "-o", filepath.Join(dir, "libcuda.so.1"))
	gcc.Stdin = strings.NewReader(`char *getenv(const char *); int cuInit(unsigned flags) { return getenv("CUDA_VISIBLE_DEVICES")[4] == 'a' ? 802 : 0; }`)
	if out, err := gcc.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	t.Setenv("LD_LIBRARY_PATH", dir)
	t.Setenv("CUDA_TEST_PROGRAM", "child")
	results := Run(t.Context(), Config{GPUs: []string{"GPU-a", "GPU-b"}, Command: []string{os.Args[0]}})
	if r := results["GPU-a"]; r.IsInconclusive || !strings.Contains(r.Failure, "error 802") {
		t.Errorf("the broken GPU: %+v", r)
	}
	if r := results["GPU-b"]; !r.IsInconclusive || !strings.Contains(r.Failure, "cuDeviceGetCount") {
		t.Errorf("the other GPU: %+v", r)
	}
}

func checkResult(t *testing.T, uuid string, r gpu.HealthCheck, failure []string, hasPeer bool) {
	t.Helper()
	if len(failure) == 0 && (r.Failure != "" || r.ToDevice <= 0 || r.FromDevice <= 0 || r.Compute <= 0 || r.ToPeer > 0 != hasPeer) {
		t.Errorf("%s: %+v", uuid, r)
	}
	for _, part := range failure {
		if !strings.Contains(r.Failure, part) {
			t.Errorf("%s: failure %q doesn't say %q", uuid, r.Failure, part)
		}
	}
}

// The stub takes at least a known time, so the load of the CPU can't break this test.
func TestSlowGPUIsMeasured(t *testing.T) {
	useStub(t)
	t.Setenv("STUB_CUDA", "cuLaunchKernel=slow cuMemcpyHtoD_v2=slow")
	r := Run(t.Context(), Config{GPUs: []string{"GPU-a"}, Command: []string{os.Args[0]}})["GPU-a"]
	const bytesPerSecond = 0.51e9
	if r.Failure != "" || r.Compute <= 0 || r.Compute > bytesPerSecond/wordSize*testRounds || r.ToDevice > bytesPerSecond {
		t.Errorf("%+v", r)
	}
}

func TestBlameForFailedPairs(t *testing.T) {
	for _, test := range []struct{ gpus, broken, want string }{ // broken has GPUs and links
		{"ab", "a", "ab"},
		{"abc", "a", "a"},
		{"abcdefgh", "h", "h"},
		{"abcd", "b c", "bc"},
		{"abcd", "ac", "ac"},
		{"abcd", "ab", "ab"},
		{"abcd", "a b c d", "abcd"},
	} {
		gpus, results, got := strings.Split(test.gpus, ""), pairResults{}, ""
		for round := results.nextRound(gpus); len(round) > 0; round = results.nextRound(gpus) {
			for _, p := range round {
				results[p] = pairResult{}
				if slices.ContainsFunc(strings.Fields(test.broken), func(part string) bool { return strings.Contains(p[0]+p[1], part) }) {
					results[p] = pairResult{err: errors.New("failed")}
				}
			}
		}
		for _, uuid := range gpus {
			if len(results.failedPeers(uuid, gpus)) > 0 {
				got += uuid
			}
		}
		if got != test.want {
			t.Errorf("GPUs %s, broken %q: blamed %q, want %q", test.gpus, test.broken, got, test.want)
		}
	}
}

func TestResultsOfPairs(t *testing.T) {
	useStub(t)
	for _, test := range []struct{ gpus, stub, peers, failure string }{ // peers of a: working, failed, staged
		{"ab", "cuCtxEnablePeerAccess=217", "[b] [] [b]", ""},
		{"abc", "cuMemcpyPeer@a+b=wrong cuCtxEnablePeerAccess@a+c=217", "[c] [b] [c]", "corrupted data"},
		{"abcd", "cuMemcpyPeer@a=719 cuMemcpyPeer@b=719", "[] [b c d] []", "719"},
		{"ab", "cuMemcpyPeer=hang cuCtxEnablePeerAccess=217", "[] [b] [b]", "while copying (timed out after 5"},
	} {
		t.Setenv("STUB_CUDA", test.stub)
		c, results := Config{GPUs: strings.Split(test.gpus, ""), Command: []string{os.Args[0]}}, map[string]gpu.HealthCheck{}
		c.checkPeerCopies(t.Context(), results)
		if r := results["a"]; fmt.Sprint(r.WorkingPeers, r.FailedPeers, r.StagedPeers) != test.peers || !strings.Contains(r.Failure, test.failure) {
			t.Errorf("%s: %+v", test.stub, r)
		}
	}
}

// A process that exits closes its output first, and may then hang in the driver.
func TestHangAfterTheResult(t *testing.T) {
	c := Config{Command: []string{"sh", "-c", "echo {}; exec sleep 600 >&-"}, timeout: time.Second}
	if _, err := c.runChild(t.Context(), "GPU-a", "one", 0); err == nil || !strings.Contains(err.Error(), "stopped responding") {
		t.Errorf("error %v", err)
	}
}

func TestLoad(t *testing.T) {
	useStub(t)
	r := Run(t.Context(), Config{GPUs: []string{"GPU-a"}, Load: time.Second, Command: []string{os.Args[0]}})["GPU-a"]
	if r.Failure != "" || r.LoadSeconds != 1 {
		t.Errorf("%+v", r)
	}
}

func TestLoadOnAWorkstation(t *testing.T) {
	useStub(t)
	for name, stub := range map[string]string{
		"the page cache fills unified memory": "cuMemGetInfo_v2=wrong",
		"the desktop has just taken memory":   "cuMemAlloc_v2=limited",
		"the display has a watchdog":          "cuLaunchKernel=limited",
	} {
		t.Setenv("STUB_CUDA", stub)
		if r := Run(t.Context(), Config{GPUs: []string{"GPU-a"}, Load: time.Nanosecond, Command: []string{os.Args[0]}})["GPU-a"]; r.Failure != "" {
			t.Errorf("%s: %s", name, r.Failure)
		}
	}
}

func TestHangingGPU(t *testing.T) {
	useStub(t)
	t.Setenv("STUB_CUDA", "cuInit=hang")
	c := Config{Command: []string{os.Args[0]}, timeout: time.Second}
	hangs := regexp.MustCompile(`stopped responding while (starting|initializing CUDA)`) // a slow child may not reach cuInit
	if _, err := c.runChild(t.Context(), "GPU-a", "one", 0); err == nil || !hangs.MatchString(err.Error()) {
		t.Errorf("error %v", err)
	}
}

func TestMissingLibrary(t *testing.T) {
	t.Setenv("CUDA_TEST_PROGRAM", "child")
	r := Run(t.Context(), Config{GPUs: []string{"GPU-a"}, Command: []string{os.Args[0]}})["GPU-a"]
	if !r.IsInconclusive || !strings.Contains(r.Failure, "libcuda.so.1: cannot open") || !strings.Contains(r.Failure, "Install") {
		t.Errorf("failure %q", r.Failure)
	}
}

// TestFunctionOfRounds compares the composed function with single rounds.
func TestFunctionOfRounds(t *testing.T) {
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
