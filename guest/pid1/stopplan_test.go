package pid1

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"berth/agent/guard"
)

// Processes of the tests. The PID is the position in the list plus 10.
func program(parent int) process    { p := simple(parent); p.handled = unix.SIGTERM; return p }
func onUSR1(parent int) process     { p := simple(parent); p.handled = unix.SIGUSR1; return p }
func simple(parent int) process     { return process{ProcessStat: guard.ProcessStat{Parent: parent}} }
func trapShell(parent int) process  { p := program(parent); p.isShell = true; return p }
func pipeReader(parent int) process { p := simple(parent); p.readsPipe = true; return p }
func background(p process) process  { p.isBackground = true; return p }
func onTerminal(p process) process  { p.HasTerminal = true; return p }

// simulateStop returns the signals of a stop, step by step. After each step, these processes end:
// programs that have handled their signal, shells whose trap could run, and processes without a handler
// that have got SIGTERM. Processes that read a pipe don't end by themselves: the next step is pipeGrace later.
func simulateStop(processes []process) string {
	for i := range processes {
		processes[i].pid, processes[i].Session = 10+i, 10+i
	}
	plan := newStopPlan()
	var steps []string
	now := time.Unix(1e9, 0)
	for range 10 {
		orders := plan.next(processes, now)
		if len(orders) == 0 {
			now = now.Add(pipeGrace)
			orders = plan.next(processes, now)
		}
		if len(orders) == 0 {
			break
		}
		got := map[int]string{}
		var step []string
		for _, o := range orders {
			got[o.pid] += " " + strings.TrimPrefix(unix.SignalName(o.signal), "SIG")
		}
		for _, p := range processes {
			if got[p.pid] != "" {
				step = append(step, fmt.Sprint(p.pid)+got[p.pid])
			}
		}
		steps = append(steps, strings.Join(step, ", "))
		processes = slices.DeleteFunc(slices.Clone(processes), func(p process) bool {
			waits := p.isShell && slices.ContainsFunc(processes, func(c process) bool { return c.Parent == p.pid && !c.isBackground })
			return plan.terminated.has(&p) && !p.ignoresTerm || plan.isSignaled(&p) && !waits
		})
	}
	return strings.Join(steps, " | ")
}

func TestStopOrder(t *testing.T) {
	for _, test := range []struct {
		name      string
		processes []process
		want      string
	}{
		{"a program", []process{program(1)}, "10 TERM"},
		{"without a handler", []process{simple(1), simple(10)}, "10 TERM CONT, 11 TERM CONT"},
		{"sh -c 'program; next'", []process{simple(1), program(10)}, "10 STOP, 11 TERM | 10 TERM CONT"},
		{"sh -c 'program | tee log'", []process{simple(1), program(10), pipeReader(10)}, "10 STOP, 11 TERM | 10 TERM CONT | 12 TERM CONT"},
		{"trap … TERM; program | tee log", []process{trapShell(1), program(10), pipeReader(10)}, "10 TERM, 11 TERM | 12 TERM CONT"},
		{"a launcher with workers", []process{program(1), program(10), program(10)}, "10 TERM | 11 TERM, 12 TERM"},
		{"workers with a custom signal", []process{program(1), onUSR1(10), simple(10), onUSR1(12)}, "11 USR1, 13 USR1 | 10 TERM | 12 TERM CONT"},
		{"a launcher with a custom signal", []process{onUSR1(1), onUSR1(10)}, "10 USR1 | 11 USR1"},
		{"a trap for another signal", []process{trapShell(1), background(onUSR1(10))}, "11 USR1 | 10 TERM"},
		{"a daemon", []process{simple(1), program(1)}, "11 TERM | 10 TERM CONT"},
		{"berth exec", []process{program(1), program(0)}, "10 TERM, 11 TERM"},
		{"a trap that waits for a program", []process{trapShell(1), program(10), simple(10)}, "10 TERM, 11 TERM | 12 TERM CONT"},
		{"a trap that waits for a command", []process{trapShell(1), simple(10)}, "10 TERM, 11 TERM CONT"},
		{"a trap that passes the signal on", []process{trapShell(1), background(program(10))}, "10 TERM | 11 TERM"},
		{"a trap inside a trap", []process{trapShell(1), trapShell(10), simple(11)}, "10 TERM, 11 TERM, 12 TERM CONT"},
		{"a program in a user's shell", []process{program(1), onTerminal(trapShell(0)), program(11)}, "10 TERM, 12 TERM | 11 TERM HUP CONT"},
		{"a program in tmux", []process{simple(1), program(1), onTerminal(trapShell(11)), program(12)}, "13 TERM | 11 TERM | 10 TERM CONT, 12 TERM HUP CONT"},
		{"a process that ignores the signal", []process{{ProcessStat: guard.ProcessStat{Parent: 1}, ignoresTerm: true}, program(10)}, "11 TERM | 10 TERM CONT"},
	} {
		if got := simulateStop(test.processes); got != test.want {
			t.Errorf("%s: %s\nwant %s", test.name, got, test.want)
		}
	}
}

// TestHandledSignals checks which signals a program handles, for signal masks as bash and programs that wait with
// signalfd have them.
func TestHandledSignals(t *testing.T) {
	for _, test := range []struct {
		name, command, status string
		want                  unix.Signal
	}{
		{"a handler", "train", "SigBlk:\t0000000000000000\nSigCgt:\t0000000000004000\n", unix.SIGTERM},
		{"signalfd", "train", "SigBlk:\t0000000000004000\nSigCgt:\t0000000000000000\n", unix.SIGTERM},
		{"between fork and exec", "train", "SigBlk:\tfffffffe7ffbfeff\nSigCgt:\t0000000000000000\n", 0},
		{"a shell with a trap", "bash", "SigBlk:\t0000000000000000\nSigCgt:\t0000000000014002\n", unix.SIGTERM},
		{"a shell that starts a program", "bash", "SigBlk:\t0000000000014002\nSigCgt:\t0000000000010000\n", 0},
	} {
		var p process
		p.readCommand(test.command)
		if p.readSignals(test.status, unix.SIGTERM); p.handled != test.want {
			t.Errorf("%s: %v, want %v", test.name, p.handled, test.want)
		}
	}
}

func TestRecognizeSSHServers(t *testing.T) {
	for command, want := range map[string]bool{
		"/usr/sbin/sshd\x00-D\x00": true, "/.berth/helper\x00sshd\x00": true, "/.berth/helper\x00pause\x00": false, "man\x00sshd\x00": false,
	} {
		var p process
		if p.readCommand(command); p.hostsSessions() != want {
			t.Errorf("%q: %+v", command, p)
		}
	}
}

// A process with the pid of an earlier process, or a child of a shell after its exec, hasn't got the signals.
func TestSamePidButAnotherProgram(t *testing.T) {
	first := process{pid: 7}
	reused, shell := first, first
	reused.Start, shell.isShell = 1, true
	plan := newStopPlan()
	plan.signaled[first.pid] = first
	plan.terminated.add(&first)
	if !plan.isSignaled(&first) || plan.isSignaled(&reused) || plan.isSignaled(&shell) || !plan.terminated.has(&first) || plan.terminated.has(&reused) {
		t.Error("processes with the same pid are mistaken for each other")
	}
}
