package scheduler_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"berth/model"
	"berth/state"
)

// Small runs with a max duration arrive without end, each before a GPU gets free. A large run still gets its node
// when the runs there have ended: in the same workspace, and also if other workspaces have a
// smaller share. A gang that needs two nodes starts too.
func TestLargeRunIsNotStarved(t *testing.T) {
	const longest = 3 * time.Hour
	for _, c := range []struct {
		ranks   int
		streams []string
	}{{1, []string{"red"}}, {1, []string{"blue", "green", "pink"}}, {2, []string{"red"}}, {2, []string{"blue", "green", "pink"}}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			streams, large := c.streams, "red/large"
			random := rand.New(rand.NewPCG(1, uint64(len(streams))))
			s := newScene(t)
			for i := range 4 {
				s.node(fmt.Sprint("n", i), 8)
			}
			for _, w := range []string{"red", "blue", "green", "pink"} {
				s.workspace(w, 1000)
			}
			s.submit("red/holds-much", job(8))
			ends := map[string]time.Time{} // by run
			var asked time.Time
			for minute := 0; ; minute++ {
				s.now = s.now.Add(time.Minute)
				for _, run := range s.active() {
					if ends[run.ID].IsZero() {
						ends[run.ID] = s.now.Add(time.Duration(random.Int64N(int64(longest))))
					}
					if ends[run.ID].Before(s.now) && run.Resources.GPUCount == 1 {
						s.end(run, model.PhaseSucceeded)
					}
				}
				for i := 0; len(slices.Collect(s.View().PendingRuns())) < 3; i++ {
					small := job(1)
					small.Spec.MaxDuration = int64(longest.Seconds())
					s.submit(fmt.Sprintf("%s/small-%d-%d", streams[i%len(streams)], minute, i), small)
				}
				if minute == 120 {
					if c.ranks > 1 {
						s.gang(large, c.ranks, job(8))
						large += "-0"
					} else {
						s.submit(large, job(8))
					}
					asked = s.now
				}
				if minute <= 120 {
					continue
				}
				waited := s.now.Sub(asked)
				if s.runOf(large).Phase == model.PhaseRunning {
					t.Logf("it waited for %s", waited)
					return
				}
				if waited > longest+time.Minute {
					t.Fatalf("after %s it still waits: %s", waited, s.runOf(large).Message)
				}
			}
		})
	}
}

func (s *scene) active() (runs []*model.Run) {
	for n := range s.View().Nodes() {
		runs = slices.AppendSeq(runs, s.View().NodeRuns(n.ID))
	}
	return runs
}

// Runs that exceed a limit change neither the time nor the place of other runs. The test
// compares a scene with and without them.
func TestDeniedRunsChangeNothing(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		with, without := newScene(t), newScene(t)
		both := []*scene{with, without}
		one, none := 1, int64(0)
		for _, s := range both {
			s.node("n1", 8)
			for _, w := range []string{"red", "blue", "single", "broke"} {
				s.workspace(w, 1000)
			}
			s.admin(&state.UpdateWorkspace{ID: "single", Limits: model.LimitChanges{MaxConcurrentRuns: model.Some(int64(one))}})
			s.admin(&state.UpdateWorkspace{ID: "broke", Limits: model.LimitChanges{DailyBudget: model.Some(none)}})
			s.submit("single/runs", job(0))
		}
		var others []string
		for i := range rapid.IntRange(5, 25).Draw(rt, "steps") {
			c := job(rapid.SampledFrom([]int{1, 1, 2, 4, 8}).Draw(rt, "gpus"))
			c.Spec.MaxDuration = rapid.SampledFrom([]int64{0, 600, 7200}).Draw(rt, "max duration")
			c.Priority = rapid.SampledFrom([]int{0, 0, 10}).Draw(rt, "priority")
			switch of := rapid.SampledFrom([]string{"red", "blue", "single", "broke", "end"}).Draw(rt, "of"); of {
			case "end":
				running := slices.DeleteFunc(slices.Clone(others), func(name string) bool { return without.runOf(name).Phase != model.PhaseRunning })
				if len(running) > 0 {
					name := rapid.SampledFrom(running).Draw(rt, "which")
					for _, s := range both {
						s.end(s.runOf(name), model.PhaseSucceeded)
					}
				}
			case "single", "broke":
				with.submit(fmt.Sprintf("%s/%d", of, i), c)
			default:
				name := fmt.Sprintf("%s/%d", of, i)
				others = append(others, name)
				for _, s := range both {
					again := *c
					s.submit(name, &again)
				}
			}
			for _, name := range others {
				got, want := with.runOf(name), without.runOf(name)
				if got.Phase != want.Phase || got.Message != want.Message {
					rt.Fatalf("%s is %s (%s), without the denied ones it is %s (%s)", name, got.Phase, got.Message, want.Phase, want.Message)
				}
			}
		}
	})
}

// Later runs never delay a run or a gang with a reservation, if all active runs have a max
// duration and use all of it. The test compares a scene with and without later runs.
func TestLaterRunsDontDelayReservations(t *testing.T) {
	const tick = 30 * time.Minute
	rapid.Check(t, func(rt *rapid.T) {
		hours := func(of string) int64 { return rapid.Int64Range(1, 16).Draw(rt, of) * int64(tick.Seconds()) }
		with, without := newScene(t), newScene(t)
		lasting := make([]int64, 7)
		for i := range lasting {
			lasting[i] = hours("max duration")
		}
		first, ranks, each := "red/first", rapid.IntRange(1, 3).Draw(rt, "members"), rapid.IntRange(1, 4).Draw(rt, "gpus of each")
		if ranks > 1 {
			first += "-0"
		}
		for _, s := range []*scene{with, without} {
			s.node("n1", 4)
			s.node("n2", 4)
			s.workspace("red", 1000)
			s.workspace("blue", 1000)
			for i, most := range lasting {
				c := job(1)
				c.Spec.MaxDuration = most
				s.submit(fmt.Sprintf("red/%d", i), c)
			}
			if ranks > 1 {
				s.gang("red/first", ranks, job(each))
			} else {
				s.submit("red/first", job(each))
			}
		}
		for n := 0; without.runOf(first).Phase == model.PhasePending; n++ {
			if rapid.Bool().Draw(rt, "comes") {
				c := job(rapid.IntRange(1, 2).Draw(rt, "gpus"))
				c.Spec.MaxDuration = hours("max duration") - int64(maxStartupTime.Seconds())
				with.submit(fmt.Sprintf("blue/%d", n), c)
			}
			for _, s := range []*scene{with, without} {
				s.now = s.now.Add(tick)
				s.endDueRuns()
			}
		}
		if run := with.runOf(first); run.Phase == model.PhasePending {
			rt.Fatalf("without later runs it has started, with later runs not: %s\n%s", run.Message, with.nodes())
		}
	})
}

const maxStartupTime = 10 * time.Minute // the scheduler's constant

// endDueRuns ends all runs that have reached their max duration.
func (s *scene) endDueRuns() {
	for _, r := range s.active() {
		if last := r.LatestEnd(); !last.IsZero() && !last.After(s.now) {
			s.end(r, model.PhaseSucceeded)
		}
	}
}
