package faults

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"berth/test/support/hosts"
)

// runUsers starts the clients, and watches the GPUs. stop ends them and waits.
func (tr *faultTest) runUsers() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var all sync.WaitGroup
	all.Go(func() { tr.traffic.Run(ctx) })
	all.Go(func() { tr.watchGPUs(ctx) })
	return func() {
		cancel()
		all.Wait()
	}
}

// watchGPUs checks in the containers that no GPU is used by two runs, without asking berthd.
func (tr *faultTest) watchGPUs(ctx context.Context) {
	seen := map[string]bool{}
	for ctx.Err() == nil {
		for gpu, runs := range holders(tr.worker) {
			if len(runs) > 1 {
				tr.Errorf("%s has %d holders: %v", gpu, len(runs), runs)
			}
			for _, run := range runs {
				seen[run] = true
			}
		}
		time.Sleep(50 * time.Millisecond)
	}
	tr.Logf("%d runs had a GPU", len(seen))
	if len(seen) < tr.gpuRuns {
		tr.Error("invalid: hardly a container ran")
	}
}

// holders returns the live runs by GPU.
func holders(h *hosts.Host) map[string][]string {
	all := map[string][]string{}
	for run, pids := range h.Containers() {
		root := fmt.Sprintf("/proc/%d/root", pids[0])
		if seesHost(root) {
			continue
		}
		nodes, _ := filepath.Glob(root + "/dev/nvidia[0-9]*") // empty if the container has just ended
		for _, node := range nodes {
			if info, err := os.Stat(node); err == nil && info.Mode()&os.ModeCharDevice != 0 {
				all[filepath.Base(node)] = append(all[filepath.Base(node)], run)
			}
		}
	}
	return all
}

// seesHost reports whether the root directory of a process is the root directory of the host. runc
// changes the root directory of a container's first process shortly after the start.
func seesHost(root string) bool {
	host, hostErr := os.Stat("/")
	own, err := os.Stat(root)
	return hostErr == nil && err == nil && os.SameFile(host, own)
}
