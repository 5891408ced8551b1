package nvml

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"berth/gpu"
	"berth/gpu/gputest"
)

// installSMI puts the stub of nvidia-smi first in PATH. onReset runs during a reset.
func (s *stubDriver) installSMI(onReset string) {
	s.t.Helper()
	if err := os.WriteFile(filepath.Join(s.dir, resetProgram), []byte(gputest.SMIStub), 0o755); err != nil {
		s.t.Fatal(err)
	}
	s.write(filepath.Join(s.dir, "on-reset"), onReset)
	s.t.Setenv("STUB_DIR", s.dir)
	s.t.Setenv("PATH", s.dir+":"+os.Getenv("PATH"))
}

// No process has NVML loaded during a reset. The other GPUs stay healthy meanwhile, and the lost GPU is back afterwards.
func TestReset(t *testing.T) {
	s := newStub(t, "new")
	s.cfg.MaxBackoff = testTimeout // no probe finds the GPU
	s.installSMI(`cd "$STUB_DIR"; touch began; while [ ! -e go-on ]; do sleep 0.01; done`)
	d := s.open()
	watching(t, d)
	var inventory gpu.Inventory
	hasFaults := func(count int) bool {
		var err error
		inventory, err = d.Inventory(t.Context())
		maps.DeleteFunc(inventory.Faults, func(_ string, f gpu.Fault) bool { return f.Reason == "cuda_unavailable" }) // the stub has no CUDA
		return err == nil && len(inventory.Devices) == 2 && len(inventory.Faults) == count
	}
	eventually(t, "the GPUs are listed", func() bool { return hasFaults(0) })
	s.control("lost@1=1")
	eventually(t, "GPU 1 is lost", func() bool { return hasFaults(1) })

	lost, ended := inventory.Devices[1], make(chan error, 1)
	go func() { ended <- d.Reset(t.Context(), []gpu.Info{lost}) }()
	eventually(t, "the reset begins", func() bool {
		_, err := os.Stat(filepath.Join(s.dir, "began"))
		return err == nil || len(ended) > 0
	})
	if _, err := d.Processes(t.Context()); !errors.Is(err, gpu.ErrResetting) {
		t.Errorf("processes during the reset: %v", err)
	}
	if !hasFaults(1) || d.Status().Unresponsive {
		t.Errorf("during the reset: faults %v, status %+v", inventory.Faults, d.Status())
	}
	s.control()
	s.write(filepath.Join(s.dir, "go-on"), "")
	if err := <-ended; err != nil || !hasFaults(0) {
		t.Errorf("after the reset: %v, faults %v", err, inventory.Faults)
	}
	calls, _ := os.ReadFile(filepath.Join(s.dir, "smi-calls"))
	if want := strings.ReplaceAll("-pm 0 -i U\n--gpu-reset -i U\n-pm 1 -i U\n", "U", lost.UUID); !strings.HasSuffix(string(calls), want) {
		t.Errorf("calls:\n%s", calls)
	}

	s.installSMI("echo Unknown Error; exit 255")
	if err := d.Reset(t.Context(), []gpu.Info{lost}); err == nil || !strings.Contains(err.Error(), `(exit status 255): "Unknown Error"`) {
		t.Errorf("a refused reset: %v", err)
	}
	if _, err := d.Processes(t.Context()); err != nil {
		t.Errorf("processes after a refused reset: %v", err)
	}
}

// If nvidia-smi hangs, the timeout passes once, and not for each call and each GPU.
func TestResetWithAHangingProgram(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, resetProgram), []byte("#!/bin/sh\necho >> \"$0.calls\"\nexec sleep 3600\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	err := resetGPUs(t.Context(), []gpu.Info{{UUID: "GPU-0"}, {UUID: "GPU-1"}}, 200*time.Millisecond)
	if calls, _ := os.ReadFile(filepath.Join(dir, resetProgram+".calls")); !errors.Is(err, errResetHangs) || len(calls) > 1 {
		t.Errorf("%v after %d calls", err, len(calls))
	}
}

// A slow driver's samples from before a reset must not show the repaired fault again.
func TestResetForgetsLateAnswers(t *testing.T) {
	s := newStub(t, "new")
	s.installSMI("")
	d := s.open()
	answer := &cachedAnswer{at: time.Now()}
	d.slow.answers[methodSamples] = answer
	if err := d.Reset(t.Context(), []gpu.Info{{UUID: "GPU-0"}}); err != nil || !answer.at.IsZero() {
		t.Errorf("error %v, answer of %v", err, answer.at)
	}
}

func TestFindOpeners(t *testing.T) {
	s := newStub(t, "new")
	for pid, p := range [][2]string{{"nvidia-persiste", "/dev/nvidia1"},
		{"python", "/dev/nvidia10"}, {"nv-fabricmanage", "/dev/nvidia1"}, {"nvtop", "/dev/nvidiactl"}} {
		dir := filepath.Join(s.root, "proc", strconv.Itoa(100+pid))
		s.write(filepath.Join(dir, "comm"), p[0]+"\n")
		if err := errors.Join(os.Mkdir(filepath.Join(dir, "fd"), 0o755), os.Symlink(p[1], filepath.Join(dir, "fd", "7"))); err != nil {
			t.Fatal(err)
		}
	}
	if pids, err := s.open().FindOpeners([]gpu.Info{{Index: 0, Minor: 1}}); err != nil || !slices.Equal(pids, []int{100}) {
		t.Errorf("openers %v, %v", pids, err)
	}
}
