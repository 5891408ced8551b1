package pid1

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// The process trees in this file are those of PyTorch 2.13 and Accelerate 1.13. torchrun has a handler for SIGTERM,
// and so has each of a data loader's workers. test/training runs the real programs.

func inRank(p process) process {
	p.underTorchrun = true
	return p
}

func plainShell(parent int) process {
	p := simple(parent)
	p.isShell = true
	return p
}

// stopStep is one round of a stop.
type stopStep struct {
	exited  []int  // the PIDs that have exited since the previous round
	gotTerm []int  // the PIDs that init has seen receive SIGTERM since the previous round
	want    string // the signals to send, followed by the processes to keep paused
}

// checkStop stops processes, whose PIDs count up from 10, and checks each round.
func checkStop(t *testing.T, processes []process, steps []stopStep) {
	t.Helper()
	for i := range processes {
		processes[i].pid = 10 + i
	}

	plan := newStopPlan()
	for round, step := range steps {
		processes = slices.DeleteFunc(processes, func(p process) bool { return slices.Contains(step.exited, p.pid) })
		for _, pid := range step.gotTerm {
			delete(plan.awaitingTerm, pid)
		}

		var got []string
		for _, due := range plan.next(processes, time.Unix(1e9, 0)) {
			got = append(got, fmt.Sprint(due.pid, " ", strings.TrimPrefix(unix.SignalName(due.signal), "SIG")))
		}
		for _, pid := range slices.Sorted(maps.Keys(plan.paused)) {
			got = append(got, fmt.Sprint(pid, " paused"))
		}

		if text := strings.Join(got, ", "); text != step.want {
			t.Fatalf("round %d: got %q, want %q", round, text, step.want)
		}
	}
}

func TestStopTorchrun(t *testing.T) {
	for _, test := range []struct {
		name      string
		processes []process
		steps     []stopStep
	}{
		{
			name:      "one rank exits before the other has saved",
			processes: []process{program(1), inRank(program(10)), inRank(program(10)), inRank(program(11))},
			steps: []stopStep{
				{want: "11 TERM, 12 TERM, 10 paused"},
				{exited: []int{12}, want: "10 paused"},
				{exited: []int{11, 13}, want: "10 TERM"},
			},
		},
		{
			name:      "only rank 0 has a handler",
			processes: []process{program(1), inRank(program(10)), inRank(simple(10)), inRank(program(12))},
			steps: []stopStep{
				{want: "11 TERM, 10 paused"},
				{exited: []int{11}, want: "10 TERM"},
			},
		},
		{
			name:      "no rank has a handler",
			processes: []process{program(1), inRank(simple(10)), inRank(program(11))},
			steps:     []stopStep{{want: "10 TERM"}},
		},
		{
			name:      "below a program that forwards signals, such as uv run",
			processes: []process{program(1), program(10), inRank(program(11))},
			steps: []stopStep{
				{want: "12 TERM, 11 paused"},
				{exited: []int{12}, want: "10 TERM"},
			},
		},
		{
			name:      "in a script",
			processes: []process{plainShell(1), program(10), inRank(program(11))},
			steps: []stopStep{
				{want: "12 TERM, 10 STOP, 11 paused"},
				{exited: []int{12}, want: "11 TERM"},
				{exited: []int{11}, want: "10 TERM, 10 CONT"},
			},
		},
		{
			name:      "each rank is a script",
			processes: []process{program(1), inRank(plainShell(10)), inRank(program(11))},
			steps: []stopStep{
				{want: "12 TERM, 11 STOP, 10 paused"},
				{exited: []int{12}, want: "11 TERM, 11 CONT, 10 TERM"},
			},
		},
		{
			name:      "torchrun handles the custom stop signal too",
			processes: []process{onUSR1(1), inRank(onUSR1(10)), inRank(onUSR1(11))},
			steps: []stopStep{
				{want: "11 USR1, 10 paused"},
				{exited: []int{11, 12}, want: "10 USR1"},
			},
		},
		{
			name: "a script traps the custom stop signal",
			processes: []process{
				{handled: unix.SIGUSR1, isShell: true}, program(10), inRank(onUSR1(11)),
			},
			steps: []stopStep{
				{want: "10 USR1, 12 USR1, 11 paused"},
				{want: "11 paused"},
				{exited: []int{12}, want: "11 TERM, 11 CONT"},
			},
		},
	} {
		t.Run(test.name, func(t *testing.T) { checkStop(t, test.processes, test.steps) })
	}
}

// Python restores the default handlers while it exits, which can take a while.
func TestLauncherWaitsForProgramThatDroppedItsHandler(t *testing.T) {
	for name, child := range map[string]process{"rank": inRank(program(10)), "custom signal": onUSR1(10)} {
		processes := []process{program(1), child}
		processes[0].pid = 10
		processes[1].pid = 11

		plan := newStopPlan()
		plan.next(processes, time.Unix(1e9, 0))
		processes[1].handled = 0
		if due := plan.next(processes, time.Unix(1e9, 0)); len(due) != 0 {
			t.Errorf("%s: sent %v", name, due)
		}
	}
}

func TestRecognizeRanks(t *testing.T) {
	for environment, want := range map[string]bool{
		"TORCHELASTIC_RUN_ID=none\x00":                 true,
		"LOCAL_RANK=1\x00TORCHELASTIC_RUN_ID=none\x00": true,
		"LOCAL_RANK=0\x00PET_NNODES=2\x00":             false, // berth sets these for torchrun itself
		"NOTE=TORCHELASTIC_RUN_ID=none\x00":            false,
	} {
		var p process
		p.readEnvironment(environment)
		if p.underTorchrun != want {
			t.Errorf("%q: got %t, want %t", environment, p.underTorchrun, want)
		}
	}
}
