package agent

import (
	"testing"

	"berth/agent/checkpoint"
	"berth/runtime"
)

// Neither a reused pid nor the times of an earlier boot make a lifetime longer.
func TestLifetimeOfAnotherProcess(t *testing.T) {
	r := newIdleRunner(t, nil)
	for startTicks, want := range map[uint64]int64{5: 900, 4: 10} {
		r.process = processInfo{startedMS: 100, livedMS: 10, pid: 7, startTicks: startTicks}
		if got := r.agent.lifetimeAt(r, 1000); got != want {
			t.Errorf("a process that started at tick %d has lived %d ms, want %d", startTicks, got, want)
		}
	}
	r.process, r.container = processInfo{}, containerIn(runtime.StateRunning)
	r.progress.lifecycle = checkpoint.Lifecycle{BootID: "boot-0", StartedMS: 100, LivedMS: 10, Lease: checkpoint.Deadline{Kill: 2000}}
	if r.publishProcess(); r.process != (processInfo{livedMS: 10}) {
		t.Errorf("after a reboot: %+v", r.process)
	}
}
