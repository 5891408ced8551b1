package scheduler_test

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/scheduler"
	"berth/state"
	"berth/test/support/tier"
)

// nameOf is what a member of the workspace lab may see.
func (l *lab) nameOf(r *model.Run) (name, owner string) {
	if r.Workspace != "lab" {
		return "", ""
	}
	return l.View().Instance(r.Instance).Name, r.User
}

func (l *lab) entry(name string) *model.QueueEntry {
	return l.loop.Planner.QueueEntry(l.View(), l.now, l.runOf(name), l.nameOf)
}

// queue returns a line for each waiting run.
func (l *lab) queue() (lines []string) {
	for _, e := range model.QueueEntries(l.loop.Planner.Queue(l.View(), l.now, l.nameOf)) {
		if e.IsHidden {
			continue
		}
		start := e.UnknownBecause
		if !e.StartsAt.IsZero() {
			start = "in " + e.StartsAt.Sub(l.now).String()
		}
		lines = append(lines, fmt.Sprintf("%d %s: %s", e.Position, e.Name, start))
	}
	return lines
}

func (l *lab) expectQueue(want ...string) {
	l.t.Helper()
	if got := l.queue(); !slices.Equal(got, want) {
		l.t.Errorf("the queue is\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func inWorkspace(id string) option { return func(c *state.CreateInstance) { c.Workspace = id } }

func TestExpectedStartsCountTheRunsAhead(t *testing.T) {
	l := newLab(t, 1)
	l.workspace("other", 1000)
	l.start("anna/first", 1, 8, maxDuration(time.Hour))
	l.start("bob/hidden", 1, 8, maxDuration(2*time.Hour), inWorkspace("other"))
	l.start("carl/pair", 2, 4, maxDuration(3*time.Hour))
	l.start("carl/endless", 1, 8)
	l.start("carl/last", 1, 1)
	l.expectQueue("2 pair-0: in 3h0m0s", "3 pair-1: in 3h0m0s", "4 endless: in 6h0m0s", "5 last: endless (carl), which starts first, has no time limit")
	want := []model.Blocker{{Name: "first", Owner: "anna", Node: "n1", Holds: "8 GPUs", EndsBy: l.now.Add(time.Hour), Run: l.runOf("anna/first").ID}}
	if got := l.entry("carl/pair").InTheWay; !slices.Equal(got, want) {
		t.Errorf("in the way: %+v", got)
	}
}

func TestQueueOfTheFrozenLab(t *testing.T) {
	l := newLab(t, 1)
	l.workspace("broke", 1000)
	l.start("anna/nb", 1, 1, notebook)
	l.start("bob/big", 1, 8)
	l.start("carl/small", 1, 1)
	l.expectQueue("1 big: nb (anna) and 1 other run have no known end time", "2 small: in 3m0s")
	if got := l.entry("carl/small").InTheWay; len(got) != 1 || got[0].Name != "big" || got[0].Holds != "reserved resources" {
		t.Errorf("in the way: %+v", got)
	}
	l.remove("carl/small")
	l.expectQueue("1 big: nb (anna) has no time limit")
	l.deleteAt("anna/nb", l.now.Add(500*time.Hour))
	l.expectQueue("1 big: in 500h0m0s")
	l.deleteAt("anna/nb", l.now.Add(501*time.Hour))
	l.expectQueue("1 big: nb (anna) has been extended and may be extended again")
	l.admin(&state.UpdateWorkspace{ID: "lab", Limits: model.LimitChanges{DailyBudget: model.Some(int64(0))}})
	l.settle()
	l.expectQueue("0 big: not queued yet: " + l.runOf("bob/big").Message)
}

func TestQueueHidesOtherWorkspaces(t *testing.T) {
	tier.Invariant(t)
	l := newLab(t, 1)
	l.workspace("other", 1000)
	l.start("anna/secret", 1, 1, notebook, inWorkspace("other"))
	l.start("bob/big", 1, 8)
	l.expectQueue("1 big: a run in another workspace has no time limit")
	if got := l.entry("bob/big").InTheWay; !slices.Equal(got, []model.Blocker{{Node: "n1", Holds: "1 GPU", Run: l.runOf("anna/secret").ID}}) {
		t.Errorf("in the way: %+v", got)
	}
}

// Two readers share a simulation. Each reader sees only the permitted names.
func TestReadersShareASimulation(t *testing.T) {
	tier.Invariant(t)
	l := newLab(t, 1)
	l.start("anna/secret", 1, 1, notebook)
	l.start("anna/job", 1, 7, maxDuration(time.Hour))
	l.start("bob/small", 1, 1, maxDuration(time.Hour))
	l.start("bob/big", 1, 8)
	p, view := scheduler.NewPlanner(), l.View()
	read := func(now time.Time, hiddenUser string) (places *model.DeviceAllocation, why string) {
		entries := model.QueueEntries(p.Queue(view, now, func(run *model.Run) (name, owner string) {
			if run.User == hiddenUser {
				return "", ""
			}
			return "secret", run.User
		}))
		return &entries[0].Devices[0], entries[1].Why // equal addresses mean the same simulation
	}
	first, forAll := read(l.now, "nobody")
	second, forBob := read(l.now, "anna")
	if first != second || forAll != "secret (anna) has no time limit" || forBob != "a run in another workspace has no time limit" {
		t.Errorf("shared: %t, %q, %q", first == second, forAll, forBob)
	}
	if later, _ := read(l.now.Add(time.Second), "anna"); later == first {
		t.Error("a later time has the old simulation")
	}
}

func TestExpectedStartAfterPreemption(t *testing.T) {
	l := newLab(t, 1)
	l.start("anna/spare", 1, 8, func(c *state.CreateInstance) { c.Priority, c.Preemptible = -1, true })
	l.start("bob/big", 1, 8)
	l.expectQueue("1 big: in 0s")
}

func TestNoPreemptionDuringATestOfGPUs(t *testing.T) {
	for _, nodes := range []int{1, 2} {
		l := newLab(t, nodes)
		l.start("anna/spare", 1, 4*nodes, func(c *state.CreateInstance) { c.Priority, c.Preemptible = -1, true })
		setFreeGPUs := func(health gpu.Health, reason string) {
			for d := range l.View().Devices() {
				if node, _, _ := strings.Cut(d.UUID, "-"); len(d.Holders) == 0 {
					l.report(node, model.Report{Health: []model.DeviceHealth{{Device: d.UUID, Health: health, Reason: reason}}})
				}
			}
			l.settle()
		}
		setFreeGPUs(gpu.Unhealthy, gpu.ReasonChecking)
		l.start("bob/next", 1, 4)
		l.expectRunning(false, "bob/next")
		if message := l.runOf("bob/next").Message; !strings.HasSuffix(message, "(GPU health check in progress)") {
			t.Errorf("the run waits because %s", message)
		}
		setFreeGPUs(gpu.Healthy, "")
		if l.expectRunning(true, "anna/spare", "bob/next"); l.runOf("anna/spare").StopReason != "" {
			t.Errorf("%d hosts: a run was preempted", nodes)
		}
	}
}

func TestExpectedStartOnBorrowedGPUs(t *testing.T) {
	l := newLab(t, 1)
	l.workspace("other", 1000)
	l.setLimit("lab", "guaranteed-gpus=4")
	l.start("anna/borrows", 1, 8, inWorkspace("other"))
	l.start("bob/within", 1, 4)
	if e := l.entry("bob/within"); !e.StartsAt.Equal(l.now.Add(model.PreemptWarningTime)) || e.Advice != nil {
		t.Errorf("%+v", e)
	}
}

func TestExpectedStartAfterADrain(t *testing.T) {
	l := newLab(t, 1)
	var uuid string
	for d := range l.View().Devices() {
		uuid = d.UUID
	}
	l.admin(&state.DrainDevice{UUID: uuid, Until: l.now.Add(3 * time.Hour)})
	l.start("anna/all", 1, 8)
	if e := l.entry("anna/all"); !e.StartsAt.Equal(l.now.Add(3*time.Hour)) || !strings.HasPrefix(e.Why, "when the drain on GPU ") {
		t.Errorf("with an end: %+v", e)
	}
	l.admin(&state.DrainDevice{UUID: uuid, Source: "dcgm", Reason: "Xid 48"})
	if e := l.entry("anna/all"); !e.StartsAt.IsZero() || !strings.Contains(e.Why, "drain") {
		t.Errorf("without an end: %+v", e)
	}
	if got := l.loop.Planner.DryRun(l.View(), scheduler.RequestForRun(l.View(), l.runOf("anna/all")),
		1); got[0].Reason == nil || !strings.Contains(got[0].Reason.Message, "Xid 48") {
		t.Errorf("the dry run: %+v", got[0].Reason)
	}
}

func TestExpectedStartsAroundAReservation(t *testing.T) {
	l := newLab(t, 1)
	l.admin(&state.SetMember{Workspace: "lab", User: "bob", Role: model.RoleMember, New: true})
	l.start("anna/nb", 1, 1, notebook)
	l.admin(&state.CreateReservation{ID: "res", Workspace: "lab", User: "bob", GPUCount: 8, From: l.now.Add(10 * time.Hour), Until: l.now.Add(14 * time.Hour)})
	l.start("carl/long", 1, 1, maxDuration(12*time.Hour))
	l.start("bob/big", 1, 8, maxDuration(time.Hour))
	for name, want := range map[string]time.Duration{"bob/big": 10 * time.Hour, "carl/long": 14 * time.Hour} {
		if e := l.entry(name); !e.StartsAt.Equal(l.now.Add(want)) {
			t.Errorf("%s: %+v", name, e)
		}
	}
}

// If all runs use their whole time, each run starts exactly when the queue has said.
func TestExpectedStartsComeTrue(t *testing.T) {
	const tick = 30 * time.Minute
	for seed := range uint64(12) {
		random := rand.New(rand.NewPCG(seed, 1))
		l, jobs, durations := newLab(t, 1+int(seed%2)), 14, 6
		if seed >= 8 { // many equal runs, which the simulation decides together
			jobs, durations = 40, 2
		}
		for i := range jobs {
			l.start(fmt.Sprint("anna/job-", i), 1, 1<<random.IntN(4), maxDuration(tick*time.Duration(1+random.IntN(durations))))
		}
		promised := model.QueueEntries(l.loop.Planner.Queue(l.View(), l.now, l.nameOf))
		for len(l.active()) > 0 {
			l.now = l.now.Add(tick)
			l.endTogether()
		}
		for _, e := range promised {
			if got := l.View().Run(e.Run).Times.Assigned; !got.Equal(e.StartsAt) {
				t.Errorf("seed %d: %s has started at %s, not at %s", seed, e.Name, got, e.StartsAt)
			}
		}
	}
}

// endTogether ends all runs that have reached their max duration before the scheduler looks again.
func (l *lab) endTogether() {
	for n := range l.View().Nodes() {
		var report model.Report
		for r := range l.View().NodeRuns(n.ID) {
			if !r.LatestEnd().After(l.now) {
				report.Runs = append(report.Runs, model.RunReport{Run: r.ID, Epoch: r.Epoch, Phase: model.PhaseSucceeded})
				for _, d := range r.Devices {
					report.Released = append(report.Released, model.DeviceRelease{Device: d.UUID, Run: r.ID, Epoch: r.Epoch})
				}
			}
		}
		l.report(n.ID, report)
	}
	l.settle()
}

// Each advice is followed in a lab of its own, four minutes after it was given.
func TestAdviceIsTrue(t *testing.T) {
	for name, c := range map[string]struct {
		build func(l *lab)
		want  []string
	}{
		"a place with a known start is reserved": {func(l *lab) {
			l.start("anna/nb", 1, 1, notebook, l.lifetime(3*time.Hour+12*time.Minute))
			l.start("bob/big", 1, 8, maxDuration(time.Hour))
			l.start("carl/mine", 1, 1)
		}, []string{"--max-duration 2h now"}},
		"the frozen lab": {func(l *lab) {
			l.start("anna/nb", 1, 3, notebook)
			l.start("carl/mine", 1, 8)
		}, []string{"--gpus 5 now"}},
		"fewer GPUs get free earlier": {func(l *lab) {
			l.start("anna/short", 1, 2, maxDuration(time.Hour))
			l.start("anna/long", 1, 6, maxDuration(5*time.Hour))
			l.start("carl/mine", 1, 4)
		}, []string{"--gpus 2 1h0m0s"}},
		"a run before takes the free GPUs": {func(l *lab) {
			l.start("anna/short", 1, 8, maxDuration(time.Hour))
			l.start("bob/next", 1, 8)
			l.start("carl/mine", 1, 4)
		}, nil},
		"a reservation begins": {func(l *lab) {
			l.admin(&state.SetMember{Workspace: "lab", User: "bob", Role: model.RoleMember, New: true})
			l.admin(&state.CreateReservation{ID: "res", Workspace: "lab", User: "bob", GPUCount: 8, From: l.now.Add(5 * time.Hour), Until: l.now.Add(9 * time.Hour)})
			l.start("carl/mine", 1, 1, maxDuration(8*time.Hour))
		}, []string{"--max-duration 4h now"}},
		"another type": {func(l *lab) {
			l.node("n2", 0)
			l.report("n2", model.Report{Devices: &gpu.Inventory{Source: "simulated",
				Devices: []gpu.Info{{UUID: "t4", Type: "T4", Model: "Tesla T4", MemoryMiB: 16000}}}})
			l.start("anna/nb", 1, 8, notebook)
			l.start("carl/mine", 1, 1, needs(func(r *model.Resources) { r.GPUType = "H100" }))
		}, []string{"--gpu-type T4 now"}},
		"cores": {func(l *lab) {
			l.start("anna/nb", 1, 0, notebook, needs(func(r *model.Resources) { r.CPUMilli = 40_000 }))
			l.start("carl/mine", 1, 1, needs(func(r *model.Resources) { r.CPUMilli = 32_000 }))
		}, []string{"--cpus 24 now"}},
		"memory": {func(l *lab) {
			l.start("anna/nb", 1, 0, notebook, needs(func(r *model.Resources) { r.MemoryMiB = 600_000 }))
			l.start("carl/mine", 1, 1, needs(func(r *model.Resources) { r.MemoryMiB = 64 << 10 }))
		}, []string{"--memory 32GiB now"}},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, 1)
			c.build(l)
			var got []string
			all := l.entry("carl/mine").Advice
			// The message of a run that waits for a reservation has the only advice for a max duration.
			if hint := regexp.MustCompile(`would start now with (--max-duration \w+)`).FindStringSubmatch(l.runOf("carl/mine").Message); hint != nil {
				all = append(all, model.Advice{Flags: hint[1]})
			}
			for _, advice := range all {
				when := "now"
				following := newLab(t, 1)
				c.build(following)
				following.pass(4 * time.Minute)
				following.follow("carl/mine", advice.Flags)
				if !advice.StartsAt.IsZero() {
					when = advice.StartsAt.Sub(l.now).String()
					following.pass(advice.StartsAt.Sub(following.now))
				}
				following.expectRunning(true, "carl/mine")
				got = append(got, advice.Flags+" "+when)
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("the advice is %q, want %q", got, c.want)
			}
		})
	}
}

// follow changes a waiting instance as berth set does with one flag.
func (l *lab) follow(name, flags string) {
	l.t.Helper()
	l.expectRunning(false, name)
	c := &state.UpdateInstance{ID: l.ids[name]}
	flag, value, _ := strings.Cut(flags, " ")
	number, _ := strconv.ParseInt(strings.TrimSuffix(value, "GiB"), 10, 64)
	switch flag {
	case "--max-duration":
		d, _ := time.ParseDuration(value)
		c.Spec.MaxDuration = new(int64(d.Seconds()))
	case "--gpus":
		c.Resources.GPUCount = new(int(number))
	case "--gpu-type":
		c.Resources.GPUType = &value
	case "--cpus":
		c.Resources.CPUMilli = new(1000 * number)
	case "--memory":
		c.Resources.MemoryMiB = new(1024 * number)
	}
	l.admin(c)
	l.settle()
}

// A sweep of 200 jobs gets expected starts. In a much longer queue, each run still has its position.
func TestLongQueueHasPositions(t *testing.T) {
	l := newLab(t, 1)
	for i := range 8 + 401 {
		c := job(1)
		c.Workspace, c.Name, c.ID, c.Run, c.Spec.MaxDuration = "lab", fmt.Sprint("job-", i), fmt.Sprintf("i%04d", i), fmt.Sprintf("r%04d", i), 3600
		l.admin(c)
	}
	l.settle()
	if got := l.queue(); got[399] != "400 job-407: in 50h0m0s" || got[400] != "401 job-408: too many runs ahead to estimate" {
		t.Errorf("the queue ends with %q", got[399:])
	}
}
