package agent

import (
	"strconv"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/agent/checkpoint"
	"berth/agent/containerspec"
	"berth/agent/guard"
	"berth/gpu"
	"berth/model"
	"berth/runtime"
)

// tableNow is the time on the boot clock in all cases.
const tableNow = time.Hour

// wanted returns an assignment in a phase.
func wanted(phase model.Phase) *model.Assignment {
	return &model.Assignment{
		Run: "run-1", Name: "env", Desired: model.RunDesiredRunning, Phase: phase, Epoch: epochAt(20),
		Devices: []model.DeviceAllocation{{UUID: "GPU-1", Milli: 1000}},
		Spec:    model.RunSpec{Image: "demo", StopGrace: 30}, Resources: model.Resources{MemoryMiB: 512},
	}
}

func stopped(phase model.Phase) *model.Assignment {
	a := wanted(phase)
	a.Desired, a.StopReason = model.RunDesiredStopped, "user_stop"
	return a
}

func unreleased(phase model.Phase) *model.Assignment {
	a := wanted(phase)
	a.Unreleased = true
	return a
}

// probed returns an assignment with a probe.
func probed(phase model.Phase) *model.Assignment {
	a := wanted(phase)
	a.Spec.Probe = &model.Probe{Port: "80"}
	return a
}

// containerIn returns the container of run-1 in a state. Its epoch is incarnation
// 2, index 20.
func containerIn(state runtime.State) *runtime.Container {
	a := wanted(model.PhaseAssigned)
	a.Epoch = gpu.Epoch{Incarnation: 2, Index: 20}
	c := &runtime.Container{ID: "run-1", State: state, Labels: containerspec.Labels("cluster-1", a), CreatedAt: time.Unix(1000, 0)}
	if state != runtime.StateExited {
		c.Pid = 7
	}
	return c
}

func exited(exit runtime.Exit) *runtime.Container {
	c := containerIn(runtime.StateExited)
	exit.At = time.Unix(1000, 0).Add(1500 * time.Millisecond)
	c.Exit = exit
	return c
}

func withoutTask() *runtime.Container {
	c := containerIn(runtime.StateCreated)
	c.Pid = 0
	return c
}

func foreign() *runtime.Container {
	c := containerIn(runtime.StateRunning)
	c.Labels[containerspec.LabelCluster] = "cluster-2"
	return c
}

func unlabelled() *runtime.Container {
	return &runtime.Container{ID: "run-1", State: runtime.StateRunning}
}

func beforeNow(d time.Duration) time.Duration { return tableNow - d }

// answered returns a verified answer to GoAhead.
func answered(incarnation, index uint64, known, ended bool) *model.GoAheadAnswer {
	return &model.GoAheadAnswer{
		Cluster: "cluster-1", Known: known, Ended: ended, Start: known && !ended, At: gpu.Epoch{Incarnation: incarnation, Index: index},
	}
}

const hourMS = int64(tableNow / time.Millisecond)

// stampIn returns the time in so many seconds.
func stampIn(seconds int64) *model.BootTimestamp {
	return &model.BootTimestamp{BootID: "boot-1", BoottimeMS: hourMS + seconds*1000}
}

// limited returns an assignment with a lease of a minute until end; nil: not
// granted.
func limited(end *model.BootTimestamp) *model.Assignment {
	a := wanted(model.PhaseRunning)
	a.Lease = &model.Lease{GrantedMS: 60_000, IsDeadline: true}
	if end != nil {
		a.Lease.End = *end
	}
	return a
}

func stoppedToo(a *model.Assignment) *model.Assignment {
	a.Desired, a.StopReason = model.RunDesiredStopped, "user_stop"
	return a
}

// expiringSoon makes an assignment unstarted.
func expiringSoon(a *model.Assignment) *model.Assignment {
	a.Phase = model.PhasePulling
	return a
}

// withMaxDuration returns an assignment with a max_duration.
func withMaxDuration(seconds int64) *model.Assignment {
	a := wanted(model.PhaseRunning)
	a.Spec.MaxDuration = seconds
	return a
}

// withDeadline sets a started run and its lease as stored with the guard, in
// seconds from now.
func withDeadline(term, kill int64) func(*progress) {
	return func(p *progress) {
		p.lifecycle = checkpoint.Lifecycle{BootID: "boot-1", StartedMS: 1, Lease: checkpoint.Deadline{Term: hourMS + term*1000, Kill: hourMS + kill*1000}}
	}
}

func changed(p progress, change func(*progress)) progress {
	change(&p)
	return p
}

// runningProgress returns the progress of a run with a running process.
func runningProgress(change func(*progress)) progress {
	return changed(progress{exitWatched: true, guard: guardProgress{queried: true}}, change)
}

func TestStep(t *testing.T) {
	yes := &model.GoAheadAnswer{Start: true}
	no := &model.GoAheadAnswer{Known: true}
	ready := progress{image: "demo", devicesReserved: true, resources: &containerspec.Resources{}, devicesCheckedAt: tableNow}
	granted := func(d time.Duration) progress {
		p := ready
		p.goAhead, p.goAheadAskedAt = yes, beforeNow(d)
		return p
	}
	end := &model.RunReport{Run: "run-1", Phase: model.PhaseFailed, Reason: "image_missing"}
	expired := &model.RunReport{Run: "run-1", Phase: model.PhaseStopped, Reason: model.ReasonLeaseExpired}
	ended := func(phase, reason string) string { return "delete " + phase + " " + reason }

	for _, test := range []struct {
		name       string
		assignment *model.Assignment
		container  *runtime.Container
		progress   progress
		want       string
	}{
		{"nothing at all", nil, nil, progress{}, "forget"},
		{"backing off", wanted(model.PhaseAssigned), nil, progress{retryAt: tableNow + 1}, "nothing until 1ns"},
		{"back-off over", wanted(model.PhaseAssigned), nil, progress{retryAt: tableNow}, "pull"},

		// Starting.
		{"new", wanted(model.PhaseAssigned), nil, progress{}, "pull"},
		{"image here", wanted(model.PhasePulling), nil, progress{image: "demo"}, "reserve-devices"},
		{"devices taken", wanted(model.PhasePulling), nil, progress{image: "demo", devicesReserved: true}, "prepare"},
		{"volume and network there", wanted(model.PhasePulling), nil, ready, "ask-go-ahead"},
		{"GPUs not checked", wanted(model.PhasePulling), nil, changed(ready, func(p *progress) { p.devicesCheckedAt = 0 }), "check-devices"},
		{"GPUs checked a while ago", wanted(model.PhasePulling), nil,
			changed(ready, func(p *progress) { p.devicesCheckedAt = beforeNow(deviceCheckValidity) }), "ask-go-ahead"},
		{"GPUs checked too long ago", wanted(model.PhasePulling), nil, changed(ready, func(p *progress) {
			p.devicesCheckedAt = beforeNow(deviceCheckValidity + 1)
		}), "check-devices"},
		{"refused", wanted(model.PhasePulling), nil, changed(ready, func(p *progress) { p.goAhead, p.goAheadAskedAt = no, beforeNow(time.Second) }), "ask-go-ahead"},
		{"allowed", wanted(model.PhasePulling), nil, granted(0), "create"},
		{"allowed at the window's end", wanted(model.PhasePulling), nil, granted(model.GoAheadWindow), "create"},
		{"allowed too long ago", wanted(model.PhasePulling), nil, granted(model.GoAheadWindow + 1), "ask-go-ahead"},
		{"created", wanted(model.PhaseStarting), containerIn(runtime.StateCreated), granted(time.Second), "start"},
		{"creating took too long", wanted(model.PhaseStarting), containerIn(runtime.StateCreated), granted(model.GoAheadWindow + 1), "ask-go-ahead"},
		{"running", wanted(model.PhaseRunning), containerIn(runtime.StateRunning), progress{exitWatched: true}, "nothing"},
		{"running, not ready", probed(model.PhaseStarting), containerIn(runtime.StateRunning), progress{exitWatched: true}, "probe"},
		{"running, and ready", probed(model.PhaseStarting), containerIn(runtime.StateRunning), progress{exitWatched: true, phase: model.PhaseRunning}, "nothing"},
		{"running, and ready before", probed(model.PhaseRunning), containerIn(runtime.StateRunning), progress{exitWatched: true}, "nothing"},
		{"decided to fail", wanted(model.PhasePulling), nil, progress{end: end}, "report-end failed image_missing"},

		// With a deadline.
		{"lease not granted", expiringSoon(limited(nil)), nil, ready, "await-lease"},
		{"lease not granted, and told so", expiringSoon(limited(nil)), nil, changed(ready, func(p *progress) { p.reason = reasonAwaitingLease }), "nothing"},
		{"lease of another boot", expiringSoon(limited(&model.BootTimestamp{BootID: "boot-0", BoottimeMS: hourMS + 60_000})), nil, ready, "await-lease"},
		{"lease nearly over", expiringSoon(limited(stampIn(30))), nil, ready, "await-lease"},
		{"lease granted", expiringSoon(limited(stampIn(31))), nil, ready, "ask-go-ahead"},
		{"lease granted, made, allowed", limited(stampIn(60)), containerIn(runtime.StateCreated), granted(0), "set-deadline"},
		{"lease granted, made, not granted any more", limited(stampIn(29)), containerIn(runtime.StateCreated), granted(0), "await-lease"},
		{"end stored", limited(stampIn(60)), containerIn(runtime.StateCreated), changed(granted(0), withDeadline(30, 60)), "start"},
		{"end stored, of another container", limited(stampIn(60)), containerIn(runtime.StateCreated),
			changed(granted(0), func(p *progress) { withDeadline(30, 60)(p); p.guard.deadlineUnknown = true }), "set-deadline"},
		{"ended by the guard before it was started", expiringSoon(limited(stampIn(60))), containerIn(runtime.StateCreated),
			changed(granted(0), func(p *progress) { p.guard.killedBeforeStart = true }), "delete"},
		{"max duration, made, allowed", withMaxDuration(60), containerIn(runtime.StateCreated), granted(0), "set-deadline"},
		{"lease renewed", limited(stampIn(90)), containerIn(runtime.StateRunning), runningProgress(withDeadline(30, 60)), "set-deadline"},
		{"lease renewed, guard away", limited(stampIn(90)), containerIn(runtime.StateRunning),
			runningProgress(func(p *progress) { withDeadline(30, 60)(p); p.guard.retryAt = tableNow + 5*time.Second }), "nothing until 5s"},
		{"lease as it was", limited(stampIn(60)), containerIn(runtime.StateRunning), runningProgress(withDeadline(30, 60)), "nothing until 30s"},
		{"lease earlier than it was", limited(stampIn(50)), containerIn(runtime.StateRunning), runningProgress(withDeadline(30, 60)), "nothing until 30s"},
		{"lease taken away", wanted(model.PhaseRunning), containerIn(runtime.StateRunning), runningProgress(withDeadline(30, 60)), "set-deadline"},
		{"lease over", limited(stampIn(30)), containerIn(runtime.StateRunning), runningProgress(withDeadline(0, 30)), "expire"},
		{"lease over while something else waits", limited(stampIn(30)), containerIn(runtime.StateRunning),
			runningProgress(func(p *progress) { withDeadline(0, 30)(p); p.retryAt = tableNow + time.Second }), "expire"},
		{"waits for something else, not longer than the lease", limited(stampIn(30)), containerIn(runtime.StateRunning),
			runningProgress(func(p *progress) { withDeadline(1, 30)(p); p.retryAt = tableNow + 5*time.Second }), "nothing until 1s"},
		{"asked by the guard", limited(stampIn(60)), containerIn(runtime.StateRunning),
			runningProgress(func(p *progress) { withDeadline(30, 60)(p); p.guard.entry = &guard.Entry{Termed: hourMS - 5} }), "expire"},
		{"decided to end", limited(stampIn(30)), containerIn(runtime.StateRunning),
			runningProgress(func(p *progress) { withDeadline(0, 30)(p); p.end = expired }), "term"},
		{"asked, in what is left", limited(stampIn(20)), containerIn(runtime.StateRunning),
			runningProgress(func(p *progress) {
				withDeadline(-10, 20)(p)
				p.end, p.stop.graceStart, p.stop.termSent = expired, beforeNow(10*time.Second), true
			}), "nothing until 20s"},
		{"asked, and over", limited(stampIn(0)), containerIn(runtime.StateRunning),
			runningProgress(func(p *progress) {
				withDeadline(-30, 0)(p)
				p.end, p.stop.graceStart, p.stop.termSent = expired, beforeNow(20*time.Second), true
			}), "kill"},
		{"not asked, and over", limited(stampIn(0)), containerIn(runtime.StateRunning),
			runningProgress(func(p *progress) { withDeadline(-30, 0)(p); p.end = expired }), "kill"},
		{"stop, lease over before its grace", stoppedToo(limited(stampIn(0))), containerIn(runtime.StateRunning),
			runningProgress(func(p *progress) {
				withDeadline(-30, 0)(p)
				p.stop.graceStart, p.stop.termSent = beforeNow(5*time.Second), true
			}), "kill"},
		{"max duration over", withMaxDuration(60), containerIn(runtime.StateRunning),
			runningProgress(func(p *progress) {
				p.lifecycle = checkpoint.Lifecycle{BootID: "boot-1", StartedMS: hourMS - 30_000, Max: checkpoint.Deadline{Term: hourMS, Kill: hourMS + 30_000}}
			}), "expire"},
		{"adopted, guard not asked yet", limited(stampIn(60)), containerIn(runtime.StateRunning),
			runningProgress(func(p *progress) { withDeadline(30, 60)(p); p.guard.queried = false }), "query-guard"},
		{"adopted, guard doesn't answer", limited(stampIn(60)), containerIn(runtime.StateRunning),
			runningProgress(func(p *progress) {
				withDeadline(30, 60)(p)
				p.guard.queried, p.guard.retryAt = false, tableNow+time.Second
			}), "nothing until 1s"},
		{"guard has lost its end", limited(stampIn(60)), containerIn(runtime.StateRunning),
			runningProgress(func(p *progress) { withDeadline(30, 60)(p); p.guard.deadlineUnknown = true }), "set-deadline"},
		{"ended, guard not asked yet", limited(stampIn(60)), exited(runtime.Exit{Known: true, Code: 137}), changed(ready, withDeadline(30, 60)), "query-guard"},
		{"ended, guard doesn't answer", limited(stampIn(60)), exited(runtime.Exit{Known: true, Code: 137}),
			changed(ready, func(p *progress) { withDeadline(30, 60)(p); p.guard.retryAt = tableNow + time.Second }), "nothing until 1s"},
		{"ended by the guard", limited(stampIn(0)), exited(runtime.Exit{Known: true, Code: 137}),
			runningProgress(func(p *progress) { withDeadline(-30, 0)(p); p.guard.entry = &guard.Entry{Killed: hourMS} }), ended("stopped", model.ReasonLeaseExpired)},
		{"ended by itself before that", limited(stampIn(0)), exited(runtime.Exit{Known: true, Code: 3}),
			runningProgress(func(p *progress) {
				withDeadline(-30, 0)(p)
				p.guard.entry, p.exitedMS = &guard.Entry{Killed: hourMS}, hourMS-40_000
			}), ended("failed", model.ReasonExited)},
		{"ended by the guard, and gone", limited(stampIn(0)), nil,
			runningProgress(func(p *progress) { withDeadline(-30, 0)(p); p.guard.entry = &guard.Entry{Killed: hourMS} }), "report-end stopped lease_expired"},
		{"gone, guard not asked yet", limited(stampIn(0)), nil,
			runningProgress(func(p *progress) { withDeadline(-30, 0)(p); p.guard.queried = false }), "query-guard"},
		{"something new to read", wanted(model.PhaseRunning), containerIn(runtime.StateRunning),
			progress{exitWatched: true, noticeText: "old"}, "write-notice"},
		{"new SSH keys", wanted(model.PhaseRunning), containerIn(runtime.StateRunning),
			progress{exitWatched: true, noticeText: warningNotice(wanted(model.PhaseRunning)), keysText: "old"}, "write-notice"},

		// Found by a new agent.
		{"found running", wanted(model.PhaseRunning), containerIn(runtime.StateRunning), progress{}, "adopt"},
		{"found running, report lost", wanted(model.PhaseAssigned), containerIn(runtime.StateRunning), progress{}, "adopt"},
		{"found created", wanted(model.PhaseStarting), containerIn(runtime.StateCreated), progress{}, "ask-go-ahead"},
		{"found without a task", wanted(model.PhaseStarting), withoutTask(), progress{}, "delete"},
		{"found without a task, but it ran", wanted(model.PhaseRunning), withoutTask(), progress{}, ended("failed", model.ReasonExitUnknown)},
		{"container gone before it ran", wanted(model.PhaseStarting), nil, progress{}, "pull"},
		{"container gone", wanted(model.PhaseRunning), nil, progress{}, "report-end failed exit_unknown"},
		{"container gone, reported by us", wanted(model.PhaseStarting), nil, progress{phase: model.PhaseRunning}, "report-end failed exit_unknown"},
		{"end kept by the agent before", wanted(model.PhaseRunning), nil, progress{end: end}, "report-end failed image_missing"},
		{"end kept, container left", wanted(model.PhaseRunning), containerIn(runtime.StateExited), progress{end: end}, ended("failed", "image_missing")},

		// Exits.
		{"exit 0", wanted(model.PhaseRunning), exited(runtime.Exit{Known: true}), progress{}, ended("succeeded", model.ReasonExited)},
		{"exit 3", wanted(model.PhaseRunning), exited(runtime.Exit{Known: true, Code: 3}), progress{}, ended("failed", model.ReasonExited)},
		{"out of memory", wanted(model.PhaseRunning), exited(runtime.Exit{Known: true, Code: 137, OOM: true}), progress{}, ended("failed", model.ReasonOOM)},
		{"nobody saw how", wanted(model.PhaseRunning), exited(runtime.Exit{}), progress{}, ended("failed", model.ReasonExitUnknown)},
		{"gone before it was ready", probed(model.PhaseStarting), nil, progress{lifecycle: checkpoint.Lifecycle{StartedMS: 1}}, "report-end failed exit_unknown"},
		{"ended, network left", wanted(model.PhaseRunning), nil, progress{end: end, endSent: true, networkAttached: true, mountedDisk: "v"}, "detach"},
		{"ended, volume left", wanted(model.PhaseRunning), nil, progress{end: end, endSent: true, mountedDisk: "v"}, "unmount"},
		{"deleted, not reported", wanted(model.PhaseRunning), nil, progress{end: end, endSent: true}, "release"},
		{"all done here", wanted(model.PhaseRunning), nil, progress{end: end, endSent: true, release: releaseProgress{done: true}}, "nothing"},

		// Stopping.
		{"stop before anything", stopped(model.PhaseAssigned), nil, progress{}, "report-end stopped user_stop"},
		{"stop before create", stopped(model.PhasePulling), nil, granted(0), "report-end stopped user_stop"},
		{"stop before start", stopped(model.PhaseStarting), containerIn(runtime.StateCreated), granted(0), ended("stopped", "user_stop")},
		{"stop", stopped(model.PhaseRunning), containerIn(runtime.StateRunning), progress{exitWatched: true}, "term"},
		{"stop of what an agent before ran", stopped(model.PhaseRunning), containerIn(runtime.StateRunning), progress{}, "adopt"},
		{"not ready in time", wanted(model.PhaseStarting), containerIn(runtime.StateRunning),
			progress{exitWatched: true, end: &model.RunReport{Reason: reasonNotReady}}, "term"},
		{"not ready in time, grace over", wanted(model.PhaseStarting), containerIn(runtime.StateRunning),
			progress{exitWatched: true, end: &model.RunReport{Reason: reasonNotReady}, stop: stopProgress{graceStart: beforeNow(30 * time.Second)}}, "kill"},
		{"in grace", stopped(model.PhaseStopping), containerIn(runtime.StateRunning),
			progress{exitWatched: true, stop: stopProgress{graceStart: beforeNow(29 * time.Second), termSent: true}}, "nothing until 1s"},
		{"in grace, TERM not sent", stopped(model.PhaseStopping), containerIn(runtime.StateRunning),
			progress{exitWatched: true, stop: stopProgress{graceStart: beforeNow(29 * time.Second)}}, "term"},
		{"grace over", stopped(model.PhaseStopping), containerIn(runtime.StateRunning),
			progress{exitWatched: true, stop: stopProgress{graceStart: beforeNow(30 * time.Second)}}, "kill"},
		{"just killed", stopped(model.PhaseStopping), containerIn(runtime.StateRunning),
			progress{exitWatched: true, stop: stopProgress{graceStart: beforeNow(time.Minute),
				killedAt: beforeNow(time.Second), nextKillAt: tableNow + 9*time.Second}}, "nothing until 9s"},
		{"doesn't die", stopped(model.PhaseStopping), containerIn(runtime.StateRunning),
			progress{exitWatched: true, stop: stopProgress{graceStart: beforeNow(time.Minute), killedAt: beforeNow(killTimeout), nextKillAt: tableNow}}, "report-stuck"},
		{"still doesn't die", unreleased(model.PhaseFailed), containerIn(runtime.StateRunning),
			progress{exitWatched: true, stop: stopProgress{killedAt: beforeNow(time.Minute), nextKillAt: tableNow}, stuckReported: true}, "kill"},
		{"killed and ended", stopped(model.PhaseStopping), containerIn(runtime.StateExited),
			progress{stop: stopProgress{killedAt: beforeNow(killTimeout)}}, ended("stopped", "user_stop")},
		{"can't be deleted", wanted(model.PhaseRunning), containerIn(runtime.StateExited),
			progress{end: end, stop: stopProgress{deleteFailed: true}}, ended("failed", "image_missing")},
		{"couldn't be deleted, and runs after all", wanted(model.PhaseRunning), containerIn(runtime.StateRunning),
			progress{end: end, stop: stopProgress{deleteFailed: true}, exitWatched: true}, "kill"},
		{"can't be deleted, end reported", wanted(model.PhaseRunning), containerIn(runtime.StateExited),
			progress{end: end, endSent: true, stop: stopProgress{deleteFailed: true}}, ended("failed", "image_missing")},
		{"ended after TERM", stopped(model.PhaseStopping), exited(runtime.Exit{Known: true, Code: 143}),
			progress{stop: stopProgress{graceStart: beforeNow(time.Second)}}, ended("stopped", "user_stop")},
		{"ended, nobody saw how, but asked to", stopped(model.PhaseStopping), exited(runtime.Exit{}), progress{}, ended("stopped", "user_stop")},
		{"stopped and gone", stopped(model.PhaseStopping), nil, progress{}, "report-end stopped user_stop"},

		// Ended by the cluster.
		{"ended there, running here", unreleased(model.PhaseLost), containerIn(runtime.StateRunning), progress{exitWatched: true}, "kill"},
		{"ended there, left here", unreleased(model.PhaseFailed), containerIn(runtime.StateExited), progress{}, "delete"},
		{"ended there, gone here", unreleased(model.PhaseFailed), nil, progress{}, "release"},
		{"ended there and released", wanted(model.PhaseFailed), nil, progress{}, "nothing"},

		// Orphans.
		{"orphan", nil, containerIn(runtime.StateRunning), progress{}, "ask-go-ahead"},
		{"orphan, ended", nil, containerIn(runtime.StateRunning), progress{goAhead: answered(2, 20, true, true), exitWatched: true}, "kill"},
		{"orphan, ended, exited", nil, containerIn(runtime.StateExited), progress{goAhead: answered(2, 99, true, true)}, "delete"},
		{"orphan, ended, but in an older view", nil, containerIn(runtime.StateRunning), progress{goAhead: answered(2, 19, true, true)}, "ask-go-ahead"},
		{"orphan, unknown in an older view", nil, containerIn(runtime.StateRunning), progress{goAhead: answered(2, 19, false, false)}, "ask-go-ahead"},
		{"orphan, answer of another cluster", nil, containerIn(runtime.StateRunning),
			progress{goAhead: &model.GoAheadAnswer{Cluster: "cluster-2", Known: true, Ended: true, At: gpu.Epoch{Incarnation: 2, Index: 99}}}, "ask-go-ahead"},
		{"orphan, still wanted", nil, containerIn(runtime.StateRunning), progress{goAhead: answered(2, 99, true, false)}, "ask-go-ahead"},
		{"orphan, unknown", nil, containerIn(runtime.StateRunning), progress{goAhead: answered(2, 99, false, false)}, "quarantine unknown_run"},
		{"orphan, ended after a restore", nil, containerIn(runtime.StateRunning), progress{goAhead: answered(3, 5, true, true)}, "quarantine earlier_incarnation"},
		{"orphan of another cluster", nil, foreign(), progress{goAhead: answered(2, 99, true, true)}, "quarantine other_cluster"},
		{"not one of ours", nil, unlabelled(), progress{}, "quarantine not_ours"},
		{"in quarantine", nil, unlabelled(), progress{orphanReason: "not_ours"}, "nothing"},
		{"gone, network left", nil, nil, progress{networkAttached: true, mountedDisk: "v"}, "detach"},
		{"gone, volume left", nil, nil, progress{mountedDisk: "v"}, "unmount"},
		{"reaped", nil, nil, progress{release: releaseProgress{orphanDevices: []model.DeviceRelease{{Device: "GPU-1"}}}}, "release"},
		{"reaped and released", nil, nil, progress{release: releaseProgress{orphanDevices: []model.DeviceRelease{{Device: "GPU-1"}}, done: true}}, "forget"},
		{"reassigned", wanted(model.PhaseRunning), containerIn(runtime.StateRunning), progress{orphanReason: "unknown_run"}, "adopt"},
	} {
		t.Run(test.name, func(t *testing.T) {
			in := input{assignment: test.assignment, container: test.container,
				clusterID: "cluster-1", bootID: "boot-1", progress: reported(test.assignment, test.progress), now: tableNow}
			if got := describe(step(in)); got != test.want {
				t.Errorf("step: %s, want %s", got, test.want)
			}
		})
	}
}

// An order of an operator ends only a quarantined container.
func TestStepKillsOrphans(t *testing.T) {
	for _, test := range []struct {
		name       string
		assignment *model.Assignment
		container  *runtime.Container
		progress   progress
		want       string
	}{
		{"not shown yet", nil, unlabelled(), progress{}, "quarantine not_ours"},
		{"in quarantine", nil, unlabelled(), progress{orphanReason: "not_ours", exitWatched: true}, "kill"},
		{"ended", nil, containerIn(runtime.StateExited), progress{orphanReason: "unknown_run"}, "delete"},
		{"assigned since", wanted(model.PhaseRunning), containerIn(runtime.StateRunning), progress{exitWatched: true}, "nothing"},
	} {
		in := input{assignment: test.assignment, container: test.container, clusterID: "cluster-1",
			bootID: "boot-1", killOrphan: true, progress: reported(test.assignment, test.progress), now: tableNow}
		if got := describe(step(in)); got != test.want {
			t.Errorf("%s: %s, want %s", test.name, got, test.want)
		}
	}
}

// Every action waits for the result of a running task, even an action that would
// undo the task.
func TestStepWaitsForTasks(t *testing.T) {
	for _, a := range []*model.Assignment{wanted(model.PhasePulling), stopped(model.PhasePulling), nil} {
		in := input{assignment: a, clusterID: "cluster-1", preparing: true, progress: progress{networkAttached: true}, now: tableNow}
		if got := describe(step(in)); got != "nothing" {
			t.Errorf("%+v: %s", a, got)
		}
	}
	probing := input{assignment: probed(model.PhaseStarting), container: containerIn(runtime.StateRunning), probing: true}
	probing.progress = reported(probing.assignment, progress{exitWatched: true})
	if got := describe(step(probing)); got != "nothing" {
		t.Errorf("while it is probed: %s", got)
	}
}

// Without a runtime, runs are still ended in time. All other actions wait for the
// container's real state.
func TestStepWithoutARuntime(t *testing.T) {
	orphan := progress{goAhead: answered(2, 20, true, true)}
	for _, test := range []struct {
		name       string
		assignment *model.Assignment
		container  *runtime.Container
		progress   progress
		want       string
	}{
		{"nothing seen yet", wanted(model.PhaseRunning), nil, progress{}, "nothing"},
		{"nothing seen yet, to stop", stopped(model.PhaseRunning), nil, progress{}, "nothing"},
		{"nothing seen yet, no run", nil, nil, progress{}, "nothing"},
		{"created", wanted(model.PhaseStarting), containerIn(runtime.StateCreated), progress{}, "nothing"},
		{"running", wanted(model.PhaseRunning), containerIn(runtime.StateRunning), progress{}, "nothing"},
		{"exited", stopped(model.PhaseStopping), containerIn(runtime.StateExited), progress{}, "nothing"},
		{"stop", stopped(model.PhaseRunning), containerIn(runtime.StateRunning), progress{}, "term"},
		{"in grace", stopped(model.PhaseStopping), containerIn(runtime.StateRunning),
			progress{stop: stopProgress{graceStart: beforeNow(29 * time.Second), termSent: true}}, "nothing until 1s"},
		{"grace over", stopped(model.PhaseStopping), containerIn(runtime.StateRunning),
			progress{stop: stopProgress{graceStart: beforeNow(30 * time.Second)}}, "kill"},
		{"ended there", unreleased(model.PhaseLost), containerIn(runtime.StateRunning), progress{}, "kill"},
		{"orphan", nil, containerIn(runtime.StateRunning), orphan, "kill"},
	} {
		t.Run(test.name, func(t *testing.T) {
			in := input{assignment: test.assignment, container: test.container, clusterID: "cluster-1",
				bootID: "boot-1", containerStale: true, progress: reported(test.assignment, test.progress), now: tableNow}
			if got := describe(step(in)); got != test.want {
				t.Errorf("step: %s, want %s", got, test.want)
			}
		})
	}
}

// reported sets the notice of the assignment unless there is another one.
func reported(a *model.Assignment, p progress) progress {
	if a != nil && p.noticeText == "" {
		p.noticeText, p.keysText = warningNotice(a), keysText(a)
	}
	return p
}

func describe(a action) string {
	text := string(a.do)
	if a.until != 0 {
		text += " until " + (a.until - tableNow).String()
	}
	if a.end != nil {
		text += " " + string(a.end.Phase) + " " + a.end.Reason
	}
	if a.reason != "" {
		text += " " + a.reason
	}
	return text
}

// Messages about an end tell the cause and what to do.
func TestEndMessages(t *testing.T) {
	code := func(n int) *int { return &n }
	for _, test := range []struct {
		exit runtime.Exit
		want model.RunReport
	}{
		{runtime.Exit{Known: true, Code: 3}, model.RunReport{Phase: model.PhaseFailed, Reason: "exited",
			Message: "exit code 3 after 1.5s", ExitCode: code(3), LivedMS: 1500}},
		{runtime.Exit{Known: true}, model.RunReport{Phase: model.PhaseSucceeded, Reason: "exited",
			Message: "exit code 0 after 1.5s", ExitCode: code(0), LivedMS: 1500}},
		{runtime.Exit{Known: true, Code: 1, OOM: true}, model.RunReport{Phase: model.PhaseFailed, Reason: "child_oom_killed",
			Message: "out of memory (limit 512 MiB): a child process was killed, then the run " +
				"exited with code 1 after 1.5s. Request more with --memory", ExitCode: code(1), OOM: true, LivedMS: 1500}},
		{runtime.Exit{Known: true, OOM: true}, model.RunReport{Phase: model.PhaseSucceeded, Reason: "exited",
			Message:  "exit code 0 after 1.5s; a child process ran out of memory (limit 512 MiB)",
			ExitCode: code(0), OOM: true, LivedMS: 1500}},
		{runtime.Exit{Known: true, Code: 137, OOM: true}, model.RunReport{Phase: model.PhaseFailed, Reason: "oom_killed",
			Message: "out of memory (limit 512 MiB) after 1.5s. Request more with --memory", ExitCode: code(137), OOM: true, LivedMS: 1500}},
		{runtime.Exit{Known: true, Code: 1, PidsExceeded: true}, model.RunReport{Phase: model.PhaseFailed, Reason: "pids_limit_reached",
			Message: "hit the process and thread limit (4096) and exited with code 1 after 1.5s. " +
				"Raise it with --pids-limit", ExitCode: code(1), LivedMS: 1500}},
		{runtime.Exit{Known: true, PidsExceeded: true}, model.RunReport{Phase: model.PhaseSucceeded, Reason: "exited",
			Message: "exit code 0 after 1.5s; hit the process and thread limit (4096)", ExitCode: code(0), LivedMS: 1500}},
		{runtime.Exit{Known: true, Code: 139}, model.RunReport{Phase: model.PhaseFailed, Reason: "exited",
			Message: "exit code 139 after 1.5s: segmentation fault (SIGSEGV)", ExitCode: code(139), LivedMS: 1500}},
		{runtime.Exit{Known: true, Code: 129}, model.RunReport{Phase: model.PhaseFailed, Reason: "exited",
			Message: "exit code 129 after 1.5s: killed by SIGHUP", ExitCode: code(129), LivedMS: 1500}},
		{runtime.Exit{Known: true, Code: 135}, model.RunReport{Phase: model.PhaseFailed, Reason: "exited",
			Message: "exit code 135 after 1.5s: bus error (SIGBUS), often caused by a full /dev/shm. " +
				"Try a larger --shm-size (currently 256 MiB)", ExitCode: code(135), LivedMS: 1500}},
	} {
		test.want.Run, test.want.Epoch = "run-1", epochAt(20)
		test.want.At.BoottimeMS = 2500
		got := step(input{assignment: wanted(model.PhaseRunning), container: exited(test.exit), now: tableNow,
			progress: progress{lifecycle: checkpoint.Lifecycle{StartedMS: 1000}, exitedMS: 2500}}).end
		if diff := cmp.Diff(&test.want, got); diff != "" {
			t.Errorf("exit %d: %s", test.exit.Code, diff)
		}
	}
}

func itoa(n uint64) string { return strconv.FormatUint(n, 10) }

func TestStepDisplaced(t *testing.T) {
	for _, test := range []struct {
		assignment *model.Assignment
		progress   progress
		want       verb
	}{
		{wanted(model.PhaseAssigned), progress{}, doReportEnd},
		{unreleased(model.PhaseAssigned), progress{endSent: true}, doNothing},
		{wanted(model.PhaseFailed), progress{}, doNothing},
		{unreleased(model.PhaseFailed), progress{}, doReleaseUnstarted},
		{unreleased(model.PhaseFailed), progress{release: releaseProgress{done: true}}, doNothing},
	} {
		if got := stepDisplaced(input{assignment: test.assignment, progress: test.progress}).do; got != test.want {
			t.Errorf("%s, unreleased %t: %s, want %s", test.assignment.Phase, test.assignment.Unreleased, got, test.want)
		}
	}
}

func TestStoppingRunGetsNoSecondContainer(t *testing.T) {
	if in := (input{assignment: wanted(model.PhaseStopping)}); !in.isTooLateToCreate() {
		t.Error("a run in phase stopping can get a container")
	}
}

// While the guard is in back-off, step doesn't ask it again.
func TestBackoffOfTheGuard(t *testing.T) {
	a := limited(stampIn(60))
	for name, c := range map[string]struct {
		container *runtime.Container
		progress  progress
		want      verb
	}{
		"query": {containerIn(runtime.StateRunning), runningProgress(func(p *progress) { withDeadline(30, 60)(p); p.guard.queried = false }), doQueryGuard},
		"set": {containerIn(runtime.StateRunning), runningProgress(func(p *progress) {
			withDeadline(30, 60)(p)
			p.guard.deadlineUnknown = true
		}), doSetDeadline},
		"after exit": {exited(runtime.Exit{Known: true}),
			changed(progress{}, func(p *progress) { withDeadline(30, 60)(p); p.guard.queried = false }), doQueryGuard},
		"no container": {nil, runningProgress(func(p *progress) { withDeadline(30, 60)(p); p.guard.queried = false }), doQueryGuard},
	} {
		for retryAt, want := range map[time.Duration]verb{tableNow: c.want, tableNow + 1: doNothing} {
			p := reported(a, c.progress)
			p.guard.retryAt = retryAt
			in := input{assignment: a, container: c.container, clusterID: "cluster-1", bootID: "boot-1", progress: p, now: tableNow}
			if got := step(in); got.do != want {
				t.Errorf("%s, retry in %s: %s, want %s", name, retryAt-tableNow, got.do, want)
			}
		}
	}
}
