package scheduler_test

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/model"
	"berth/scheduler"
	"berth/state"
	"berth/test/support/tier"
)

// lab is a scene with people. Runs are named USER/NAME, and all are in one workspace.
type lab struct {
	*scene
	lasts map[string]time.Duration // by instance id: how long a run computes; absent: for ever
}

func newLab(t *testing.T, nodes int) *lab {
	l := &lab{newScene(t), map[string]time.Duration{}}
	l.workspace("lab", 1000)
	for i := range nodes {
		l.node(fmt.Sprint("n", i+1), 8)
	}
	return l
}

// An option changes the request for a run.
type option func(*state.CreateInstance)

func notebook(c *state.CreateInstance) { c.Kind = model.KindInteractive }

func maxDuration(d time.Duration) option {
	return func(c *state.CreateInstance) { c.Spec.MaxDuration = int64(d.Seconds()) }
}

func needs(change func(*model.Resources)) option {
	return func(c *state.CreateInstance) { change(&c.Resources) }
}

func (l *lab) lifetime(d time.Duration) option {
	return func(c *state.CreateInstance) { c.ToBeDeletedAt = l.now.Add(d) }
}

// start submits a job. With several ranks, name refers to the first rank of the gang.
func (l *lab) start(name string, ranks, gpus int, options ...option) {
	l.t.Helper()
	c, user := job(gpus), ""
	user, c.Name, _ = strings.Cut(name, "/")
	c.Workspace = "lab"
	for _, apply := range options {
		apply(c)
	}
	c.ID, c.Run = fmt.Sprintf("i%06d", len(l.ids)), fmt.Sprintf("r%06d", len(l.ids))
	if ranks == 1 {
		l.ids[name], ranks = c.ID, 0
	}
	for rank := range ranks {
		c.Ranks = append(c.Ranks, fmt.Sprintf("r%06d", len(l.ids)))
		l.ids[name+strings.Repeat("+", rank)] = model.RankRef(c.ID, rank)
	}
	l.must(model.RoleClusterAdmin, user, c)
	l.settle()
}

// pass lets time go by, and ends the runs that have finished.
func (l *lab) pass(d time.Duration) {
	l.now = l.now.Add(d)
	l.report("n1", model.Report{}) // the loop takes the time from the log
	for _, run := range l.active() {
		if lasts, ends := l.lasts[run.Instance]; ends && !run.Times.Assigned.Add(lasts).After(l.now) {
			l.end(run, model.PhaseSucceeded)
		}
	}
	l.endDueRuns()
	l.settle()
}

func (l *lab) isRunning(name string) bool { return l.runOf(name).Phase == model.PhaseRunning }

func (l *lab) expectRunning(want bool, names ...string) {
	l.t.Helper()
	for _, name := range names {
		if l.isRunning(name) != want {
			l.t.Fatalf("%s is %s: %s\n%s", name, l.runOf(name).Phase, l.runOf(name).Message, l.nodes())
		}
	}
}

func (l *lab) remove(name string) {
	l.admin(&state.DeleteInstance{ID: l.ids[name]})
	l.settle()
}

// notices returns the messages that the owner of an instance has got about waiting runs.
func (l *lab) notices(name string) (messages []string) {
	events, err := l.View().Events("")
	if err != nil {
		l.t.Fatal(err)
	}
	for e := range events {
		if e.Type == "instance.in_the_way" && e.Instance == l.ids[name] {
			messages = append(messages, e.Message)
		}
	}
	return messages
}

// stream keeps two jobs of three people waiting, each for one GPU, without a time limit, and for up to longest. It goes
// on until the time is over or isDone returns true, and returns the GPU hours that were idle meanwhile.
func (l *lab) stream(span, longest time.Duration, isDone func() bool) (idle float64) {
	const step = 10 * time.Minute
	random := rand.New(rand.NewPCG(1, uint64(len(l.ids))))
	for end := l.now.Add(span); l.now.Before(end) && !isDone(); l.pass(step) {
		for l.countWaiting(1) < 2 {
			name := fmt.Sprintf("%s/small-%d", []string{"carl", "dora", "emil"}[len(l.ids)%3], len(l.ids))
			l.start(name, 1, 1)
			l.lasts[l.ids[name]] = step + time.Duration(random.Int64N(int64(longest-step)))
		}
		for d := range l.View().Devices() {
			if len(d.Holders) == 0 {
				idle += step.Hours()
			}
		}
	}
	return idle
}

func never() bool { return false }

func (l *lab) countWaiting(gpus int) (n int) {
	for run := range l.View().PendingRuns() {
		if run.Resources.GPUCount == gpus {
			n++
		}
	}
	return n
}

// One node has 8 GPUs, a notebook without an end holds one, and a job for 8 waits. The other 7 serve everybody.
func TestFrozenLab(t *testing.T) {
	l := newLab(t, 1)
	l.start("anna/nb", 1, 1, notebook)
	l.start("bob/big", 1, 8)
	l.start("carl/limited", 1, 1, maxDuration(30*24*time.Hour))
	l.expectRunning(true, "carl/limited")
	l.end(l.runOf("carl/limited"), model.PhaseSucceeded)

	l.start("dora/unlimited", 1, 1)
	l.pass(3*time.Minute - time.Second)
	l.expectRunning(false, "dora/unlimited")
	l.pass(time.Second)
	l.expectRunning(true, "dora/unlimited")
	l.end(l.runOf("dora/unlimited"), model.PhaseSucceeded)

	if idle := l.stream(48*time.Hour, 8*time.Hour, never); idle > 0 {
		t.Errorf("%.1f GPU hours were idle while jobs waited", idle)
	}
	want := []string{"nb is blocking big (bob), which has been waiting for 8 GPUs since 2026-01-01 12:00 UTC"}
	if got := l.notices("anna/nb"); !slices.Equal(got, want) {
		t.Errorf("anna was told %q", got)
	}

	l.end(l.runOf("anna/nb"), model.PhaseSucceeded)
	l.stream(8*time.Hour+10*time.Minute, 8*time.Hour, func() bool { return l.isRunning("bob/big") })
	l.expectRunning(true, "bob/big")
}

// The loop gives up a reserved place by its clock, although nothing changes in the state.
func TestLoopEndsTheGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t, 1)
		began := l.now
		l.start("anna/nb", 1, 1, notebook)
		l.start("bob/big", 1, 8)
		l.start("carl/small", 1, 1)
		ahead := time.Until(began)
		l.clock = func() time.Time { return time.Now().Add(ahead) }
		l.loop.Now = l.clock
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() {
			if err := l.loop.Run(ctx); err != nil {
				t.Error(err)
			}
		}()
		time.Sleep(3*time.Minute + 20*time.Second) // simulated
		synctest.Wait()
		if run := l.runOf("carl/small"); run.Phase != model.PhaseAssigned {
			t.Errorf("the small job is %s: %s", run.Phase, run.Message)
		}
	})
}

// Whatever is in the way for ever, and whatever waits: a run with a time limit starts at once, and another run after
// minutes. The owner in the way is told.
func TestSiblingsOfTheFrozenLab(t *testing.T) {
	fraction := func(milli int) option { return needs(func(r *model.Resources) { r.GPUFraction = milli }) }
	cores := func(n int64) option { return needs(func(r *model.Resources) { r.CPUMilli = 1000 * n }) }
	memory := func(mib int64) option { return needs(func(r *model.Resources) { r.MemoryMiB = mib }) }
	slice := func(name string) option { return needs(func(r *model.Resources) { r.GPUType = "mig-" + name }) }
	for name, c := range map[string]struct {
		freeze func(l *lab)
		small  option
		ranks  int
		told   string
	}{
		"a job without an end": {freeze: func(l *lab) { l.start("anna/nb", 1, 1); l.start("bob/big", 1, 8) }, told: "8 GPUs"},
		"a gang waits": {freeze: func(l *lab) {
			l.node("n2", 8)
			l.start("anna/nb", 1, 1, notebook)
			l.start("bob/big", 2, 8)
		}, told: "8 GPUs per rank (2 ranks)"},
		"a gang wants to pass": {freeze: func(l *lab) { l.start("anna/nb", 1, 1, notebook); l.start("bob/big", 1, 8) }, ranks: 2, told: "8 GPUs"},
		"cores": {freeze: func(l *lab) {
			l.start("anna/nb", 1, 0, notebook, cores(8))
			l.start("bob/big", 1, 8, cores(64))
		}, told: "64 CPUs"},
		"memory": {freeze: func(l *lab) {
			l.start("anna/nb", 1, 0, notebook, memory(1000))
			l.start("bob/big", 1, 0, memory(640_000))
		}, told: "625 GiB of memory"},
		"GPU fractions": {freeze: func(l *lab) {
			l.node("n1", 8, func(f *model.NodeFacts) { f.Sharing = "time" })
			l.start("anna/nb", 1, 1, notebook, fraction(250))
			l.start("bob/big", 1, 8)
		}, small: fraction(250), told: "8 GPUs"},
		"MIG slices": {freeze: func(l *lab) {
			l.slicedNode("n1", slices.Repeat([]string{"1g.10gb"}, 7)...)
			l.start("anna/nb", 1, 1, notebook, slice("1g.10gb"))
			l.start("bob/big", 1, 7, slice("1g.10gb"))
		}, small: slice("1g.10gb"), told: "7 GPUs"},
		"a run with a volume is pinned to the node": {freeze: func(l *lab) {
			l.start("bob/big", 1, 8, notebook, func(c *state.CreateInstance) {
				c.Spec.VolumePath, c.Resources.StorageMiB, c.Resources.NodeSelector = "/home", 100, "n1"
			})
			l.end(l.runOf("bob/big"), model.PhaseSucceeded)
			l.start("anna/nb", 1, 1, notebook)
			l.node("n2", 8)
			l.must(model.RoleClusterAdmin, "bob", &state.StartInstance{ID: l.ids["bob/big"], Run: "r-again"})
			l.start("emil/other", 1, 8, maxDuration(time.Hour))
		}, told: "8 GPUs"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, 0)
			if name != "MIG slices" {
				l.node("n1", 8)
			}
			c.freeze(l)
			small, ranks := []option{}, cmp.Or(c.ranks, 1)
			if c.small != nil {
				small = append(small, c.small)
			}
			l.start("carl/limited", ranks, 1, append(small, maxDuration(2*time.Hour))...)
			l.expectRunning(true, "carl/limited")
			l.start("dora/unlimited", ranks, 1, small...)
			l.expectRunning(false, "dora/unlimited")
			l.pass(3 * time.Minute)
			l.expectRunning(true, "dora/unlimited")
			l.expectRunning(false, "bob/big")
			if got := l.notices("anna/nb"); len(got) != 1 || !strings.Contains(got[0], "(bob), which has been waiting for "+c.told+" since") {
				t.Errorf("anna was told %q", got)
			}
		})
	}
}

// A place is reserved for the last 25 hours before a known end, and not before.
func TestEndThatIsWeeksAway(t *testing.T) {
	const weeks = 21 * 24 * time.Hour
	l := newLab(t, 1)
	l.start("anna/nb", 1, 1, notebook, l.lifetime(weeks))
	l.start("bob/big", 1, 8)
	for i, wait := range []time.Duration{0, weeks - 25*time.Hour - time.Second} {
		l.pass(wait)
		name := fmt.Sprint("carl/small-", i)
		l.start(name, 1, 1)
		l.expectRunning(true, name)
		l.end(l.runOf(name), model.PhaseSucceeded)
	}
	l.pass(time.Second)
	l.start("carl/late", 1, 1)
	l.expectRunning(false, "carl/late")
}

// An end that was postponed once is no reason to keep GPUs free.
func TestEndThatIsPostponed(t *testing.T) {
	tier.Invariant(t)
	l := newLab(t, 1)
	l.start("anna/nb", 1, 1, notebook, l.lifetime(4*time.Hour))
	l.start("bob/big", 1, 8)
	l.start("carl/small", 1, 1)
	l.pass(time.Hour)
	l.deleteAt("anna/nb", l.now.Add(2*time.Hour))
	l.expectRunning(false, "carl/small")
	l.deleteAt("anna/nb", l.now.Add(4*time.Hour))
	l.expectRunning(true, "carl/small")
}

func (l *lab) deleteAt(name string, at time.Time) {
	l.admin(&state.UpdateInstance{ID: l.ids[name], ToBeDeletedAt: model.Some(at)})
	l.settle()
}

// A run that its node doesn't get rid of has no known end.
func TestRunThatIsStuckWhileItStops(t *testing.T) {
	l := newLab(t, 1)
	l.start("anna/nb", 1, 1, notebook)
	l.start("bob/big", 1, 8)
	nb := l.runOf("anna/nb")
	l.report("n1", model.Report{Runs: []model.RunReport{{Run: nb.ID, Epoch: nb.Epoch, Phase: model.PhaseSucceeded}}}) // without a release
	l.start("carl/small", 1, 1, maxDuration(time.Hour))
	l.pass(15 * time.Minute)
	l.expectRunning(false, "carl/small")
	l.pass(time.Minute)
	l.expectRunning(true, "carl/small")
}

// A run that a limit holds back keeps nothing free, and bothers nobody.
func TestLimitedRunIsInNobodysWay(t *testing.T) {
	l := newLab(t, 1)
	l.workspace("broke", 1000)
	l.admin(&state.UpdateWorkspace{ID: "broke", Limits: model.LimitChanges{DailyBudget: model.Some(int64(0))}})
	l.start("anna/nb", 1, 1, notebook, l.lifetime(time.Hour))
	l.start("bob/big", 1, 8, func(c *state.CreateInstance) { c.Workspace = "broke" })
	l.start("carl/small", 1, 1)
	l.expectRunning(true, "carl/small")
	if got := l.notices("anna/nb"); got != nil {
		t.Errorf("anna was told %q", got)
	}
}

// A rank submits huge jobs only to keep GPUs idle.
func TestHugeJobsFreezeNothing(t *testing.T) {
	tier.Invariant(t)
	t.Run("again and again, beside a notebook", func(t *testing.T) {
		l := newLab(t, 1)
		l.start("anna/nb", 1, 1, notebook)
		l.pass(time.Hour)
		for i := range 5 {
			huge, small := fmt.Sprint("mallory/huge-", i), fmt.Sprint("carl/small-", i)
			l.start(huge, 1, 8)
			l.start(small, 1, 1)
			l.expectRunning(true, small)
			l.remove(huge)
		}
		if got := l.notices("anna/nb"); len(got) != 1 {
			t.Errorf("anna was told %q", got)
		}
	})
	for _, ranks := range []int{1, 2} {
		t.Run(fmt.Sprint("beside an own job with a known end, members: ", ranks), func(t *testing.T) {
			l := newLab(t, ranks)
			l.start("mallory/cheap", 1, 1, maxDuration(24*time.Hour))
			l.start("mallory/huge", ranks, 8)
			l.start("mallory/next", 1, 1)
			l.start("carl/small", 1, 1)
			l.expectRunning(true, "carl/small")
			l.expectRunning(false, "mallory/next")
		})
	}
	t.Run("to take the only reserved place", func(t *testing.T) {
		l := newLab(t, 1)
		l.start("mallory/cheap", 1, 1, maxDuration(24*time.Hour))
		l.start("mallory/huge", 1, 8)
		l.start("bob/big", 1, 8)
		l.start("carl/small", 1, 1)
		l.expectRunning(false, "carl/small")
	})
}

// No small job has a time limit, and there is always a next one. A large job still starts, after at most three times
// the length of the longest small job.
func TestLargeJobAmongEndlessSmallJobs(t *testing.T) {
	tier.Gate(t)
	const longest = 3 * time.Hour
	for _, c := range []struct{ nodes, ranks int }{{1, 1}, {3, 1}, {3, 2}, {3, 3}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			l := newLab(t, c.nodes)
			l.stream(longest, longest, never)
			l.start("bob/big", c.ranks, 8)
			asked := l.now
			idle := l.stream(3*longest+10*time.Minute, longest, func() bool { return l.isRunning("bob/big") })
			l.expectRunning(true, "bob/big")
			t.Logf("waited for %s, and %.1f GPU hours were idle", l.now.Sub(asked), idle)
		})
	}
}

// A run that has passed the large job and never ends keeps GPUs idle for a limited time.
func TestGapHasAnEnd(t *testing.T) {
	for kind, gap := range map[model.RunKind]time.Duration{model.KindInteractive: 3 * time.Minute, model.KindJob: 24 * time.Hour} {
		l := newLab(t, 1)
		l.start("anna/nb", 1, 1, notebook)
		l.start("bob/big", 1, 8)
		l.pass(10 * 24 * time.Hour)
		l.start("carl/endless", 1, 1, func(c *state.CreateInstance) { c.Kind, c.Priority = kind, 1 }) // it makes no room for a lower priority
		l.end(l.runOf("anna/nb"), model.PhaseSucceeded)
		l.start("dora/small", 1, 1)
		l.pass(gap - time.Second)
		l.expectRunning(false, "dora/small")
		l.pass(time.Second)
		l.expectRunning(true, "dora/small")
	}
}

// The GPUs that get free together go to a first run, and the rest is reserved for the next run in the same round.
func TestNoRunOvertakesInTheRoundOfAStart(t *testing.T) {
	l := newLab(t, 1)
	l.start("anna/all", 1, 8)
	l.start("bob/first", 1, 2, maxDuration(time.Hour))
	l.start("carl/big", 1, 8)
	l.start("dora/endless", 1, 1)
	l.end(l.runOf("anna/all"), model.PhaseSucceeded)
	l.expectRunning(true, "bob/first")
	l.expectRunning(false, "dora/endless")
}

// Small shares don't refill the only GPU for ever.
func TestWholeGPUAmongFractions(t *testing.T) {
	l := newLab(t, 0)
	l.node("n1", 1, func(f *model.NodeFacts) { f.Sharing = "time" })
	quarter := needs(func(r *model.Resources) { r.GPUFraction = 250 })
	l.start("carl/first", 1, 1, quarter)
	l.start("bob/whole", 1, 1)
	l.start("dora/next", 1, 1, quarter)
	l.end(l.runOf("carl/first"), model.PhaseSucceeded)
	l.expectRunning(true, "bob/whole")
}

func TestNoticeFollowsTheWaitingRun(t *testing.T) {
	tier.Invariant(t)
	l := newLab(t, 1)
	l.start("anna/nb", 1, 1, notebook)
	l.start("bob/big", 1, 8)
	l.start("carl/quiet", 1, 8)
	l.pass(48 * time.Hour)
	if got := l.notices("anna/nb"); len(got) != 1 {
		t.Fatalf("anna was told %q", got)
	}
	l.expectRunning(true, "anna/nb")

	inTheWay := func() string {
		return state.InTheWayMessage(l.View(), l.runOf("anna/nb"), func(string) bool { return true })
	}
	l.remove("bob/big")
	if got := inTheWay(); !strings.HasPrefix(got, "nb is blocking quiet (carl)") {
		t.Errorf("after bob has given up: %q", got)
	}
	l.remove("carl/quiet")
	if got := inTheWay(); got != "" {
		t.Errorf("nobody waits, but: %q", got)
	}
}

// Two users take turns with large jobs, as two sweeps do.
func TestUsersWhoTakeTurnsFloodNobody(t *testing.T) {
	tier.Invariant(t)
	l := newLab(t, 1)
	l.start("anna/nb", 1, 1, notebook)
	for i := range 10 {
		name := fmt.Sprintf("%s/big-%d", []string{"bob", "carl"}[i%2], i)
		l.start(name, 1, 8)
		l.pass(10 * time.Minute)
		l.remove(name)
	}
	if got := l.notices("anna/nb"); len(got) != 2 {
		t.Errorf("in 100 minutes, anna was told %q", got)
	}
}

// The expected place of a run is the result of a search on all nodes.
func TestSearchesForPlacesAreLimited(t *testing.T) {
	l := newLab(t, 1)
	l.start("anna/nb", 1, 1, notebook)
	l.pass(time.Hour)
	for i := range 65 {
		l.start(fmt.Sprint("mallory/big-", i), 1, 8, needs(func(r *model.Resources) { r.MemoryMiB += int64(i) }))
	}
	for name, want := range map[string]bool{"mallory/big-63": true, "mallory/big-64": false} {
		if d := scheduler.Explain(l.View(), l.runOf(name)); (d.Expected != nil) != want {
			t.Errorf("%s has the expected place %+v", name, d.Expected)
		}
	}
}

func TestNoNoticeAboutOwnJobs(t *testing.T) {
	l := newLab(t, 1)
	l.start("anna/first", 1, 8)
	l.pass(time.Hour)
	l.start("anna/second", 1, 8)
	if got := l.notices("anna/first"); got != nil {
		t.Errorf("anna was told %q", got)
	}
	l.start("bob/next", 1, 8)
	if got := l.notices("anna/first"); len(got) != 1 {
		t.Errorf("when bob waits, anna was told %q", got)
	}
}

func TestNoticeHidesOtherWorkspaces(t *testing.T) {
	tier.Invariant(t)
	l := newLab(t, 1)
	l.workspace("other", 1000)
	l.start("anna/nb", 1, 1, notebook)
	l.start("bob/secret", 1, 8, func(c *state.CreateInstance) { c.Workspace = "other" })
	want := []string{"nb is blocking a run in another workspace, which has been waiting for 8 GPUs since 2026-01-01 12:00 UTC"}
	if got := l.notices("anna/nb"); !slices.Equal(got, want) {
		t.Errorf("anna was told %q", got)
	}
}
