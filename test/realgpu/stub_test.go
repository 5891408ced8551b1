package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/test/support/hosts"
	"berth/test/support/need"
)

// stub makes the stub driver react to the processes that use it, as a real driver does. So the steps are the same on both.
type stub struct {
	t     *testing.T
	dir   string   // has nvidia-smi and its answers
	gpus  int      // GPU I has the UUID stubUUID(I)
	lines []string // for the driver's control file
	busy  int      // index of a GPU that somebody else uses, or -1

	host    *hosts.Host
	mu      sync.Mutex
	used    map[string]bool // UUIDs that CUDA programs have been seen on
	control []string
	faulted map[string]bool // by PID
}

func stubUUID(index int) string { return fmt.Sprintf("GPU-00000000-0000-0000-0000-%012d", index) }

const (
	stubModel = "NVIDIA A100-SXM4-80GB"
	// secret is in a process's arguments and in the environment.
	secret     = "hunter2"
	keySecret  = "589788b03e7312deef21527e33624f3f9d2a2658d2f1c49ffc85ef459d4cf7d3"
	stubSerial = "1320000000000"
)

const smiScript = `#!/bin/sh
case $1 in
-L) for node in /dev/nvidia[0-9]*; do printf 'GPU 0: A100 (UUID: GPU-00000000-0000-0000-0000-%012d)\n' "${node#/dev/nvidia}"; done ;;
-q) printf '    Serial Number     : ` + stubSerial + `\n    Processes\n            Name      : train --token ` + secret + `\n' ;;
--query-gpu=index,*) cat "${0%/*}/cards" ;;
--query-gpu=uuid,*) cat "${0%/*}/metrics" ;;
--query-compute-apps=*) cat "${0%/*}/apps" ;;
--query-gpu=persistence_mode) echo Enabled ;;
topo | nvlink) ;;
*) echo "$*" >>"${0%/*}/unexpected"; exit 1 ;;
esac
`

func newStub(t *testing.T, gpus, busy int, lines ...string) *stub {
	need.NoGPUDriver(t)
	s := &stub{t: t, dir: t.TempDir(), gpus: gpus, busy: busy, lines: append(lines, fmt.Sprint("gpus=", gpus)),
		used: map[string]bool{}, faulted: map[string]bool{}}
	cards, apps := "", ""
	for i := range gpus {
		cards += fmt.Sprintf("%d, %s, %s\n", i, stubUUID(i), stubModel)
	}
	if busy >= 0 {
		apps = stubUUID(busy) + ", 4242\n"
	}
	if err := errors.Join(s.write("nvidia-smi", smiScript), s.write("cards", cards), s.write("apps", apps)); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", "/usr/local/sbin:"+os.Getenv("PATH"))
	t.Cleanup(func() {
		if calls, err := os.ReadFile(filepath.Join(s.dir, "unexpected")); err == nil {
			t.Errorf("calls of nvidia-smi that may change a GPU:\n%s", calls)
		}
	})
	return s
}

func (s *stub) write(name, text string) error {
	path := filepath.Join(s.dir, name)
	return errors.Join(os.WriteFile(path+".new", []byte(text), 0o755), os.Rename(path+".new", path))
}

// attach is options.onHost.
func (s *stub) attach(h *hosts.Host) error {
	s.host = h
	install := h.NetworkCommand(s.t.Context(), "sh", "-ec", // in the host's own mount namespace
		`mount --bind "$0" /usr/local/sbin; cd /usr/lib/x86_64-linux-gnu; ln -s nvidia/current/libcuda.so.* libcuda.so.1`, s.dir)
	if err := errors.Join(install.Run(), s.update(s.t.Context())); err != nil {
		return err
	}
	ctx, done := s.t.Context(), make(chan struct{})
	s.t.Cleanup(func() { <-done })
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			_ = s.update(ctx) // fails once the host is gone
			time.Sleep(250 * time.Millisecond)
		}
	}()
	return nil
}

// cudaProcess is a process on the host that has opened a GPU.
type cudaProcess struct {
	pid, uuid               string
	paused, faulty, inBerth bool
}

func (s *stub) findProcesses() (found []cudaProcess) {
	dirs, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range dirs {
		read := func(name string) string {
			text, _ := os.ReadFile(filepath.Join(dir, name)) // empty after an exit
			return string(text)
		}
		line := read("cmdline")
		p := cudaProcess{pid: filepath.Base(dir), faulty: line == "sleep\x00300\x00"} // what the buggy job becomes
		if !p.faulty && !strings.Contains(line, "\x00check-gpus-compute-child\x00one\x00") {
			continue
		}
		environment := read("environ")
		p.inBerth = strings.Contains(read("cgroup"), s.host.CgroupParent()+"/")
		if !p.inBerth && !strings.Contains(environment, s.host.Socket()) {
			continue // of another test
		}
		for _, name := range []string{"BERTH_GPU_UUIDS=", "CUDA_VISIBLE_DEVICES="} {
			if _, value, ok := strings.Cut(environment, name); ok {
				p.uuid, _, _ = strings.Cut(value, "\x00")
			}
		}
		p.paused = strings.Contains(read("stat"), ") T ")
		found = append(found, p)
	}
	return found
}

func (s *stub) update(ctx context.Context) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	lines, metrics := slices.Clone(s.lines), ""
	processes := s.findProcesses()
	for i := range s.gpus {
		utilization := 0
		for _, p := range processes {
			switch {
			case p.uuid != stubUUID(i):
				continue
			case p.faulty && !s.faulted[p.pid]:
				s.faulted[p.pid], err = true, s.host.Driver().SendXid(ctx, i, 31)
			case !p.faulty && !p.paused:
				utilization = 98
			}
			s.used[p.uuid] = true
			lines = append(lines, fmt.Sprintf("compute_process@%d=%s,8192", i, p.pid))
			if !p.inBerth {
				lines = append(lines, "# foreign")
			}
		}
		lines = append(lines, fmt.Sprintf("utilization@%d=%d", i, utilization))
		metrics += fmt.Sprintf("%s, %d, 0, 34, 61.00\n", stubUUID(i), utilization)
	}
	if slices.Equal(lines, s.control) {
		return err
	}
	err = errors.Join(err, s.host.Driver().Control(lines...), s.write("metrics", metrics))
	if slices.Contains(lines, "# foreign") != slices.Contains(s.control, "# foreign") {
		err = errors.Join(err, s.host.Driver().SendXid(ctx, 0, 154)) // harmless, and berthd looks at once instead of in 30s
	}
	s.control = lines
	return err
}

func (s *stub) hasUsed(index int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.used[stubUUID(index)]
}
