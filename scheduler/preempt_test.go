package scheduler_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

// kindsOfWork has commands that each occupy two GPUs. The argument is the name with further options.
var kindsOfWork = map[string]string{
	"job":      "submit %s gpus=2",
	"instance": "submit %s gpus=2 notebook",
	"array":    "submit %s gpus=2 array=0-99%%1",
	"gang":     "gang %s gpus=1",
}

// liveRuns returns the pending and active runs of an instance, array or gang.
func (s *scene) liveRuns(name string) []*model.Run {
	return slices.DeleteFunc(slices.Collect(s.View().AllRuns()), func(r *model.Run) bool {
		return r.Phase.IsTerminal() || !strings.HasPrefix(s.nameOf(r), name)
	})
}

func (s *scene) requirePhase(name string, phase model.Phase) {
	s.t.Helper()
	if live := s.liveRuns(name); len(live) == 0 || slices.ContainsFunc(live, func(r *model.Run) bool { return r.Phase != phase }) {
		clear(s.shown)
		s.t.Fatalf("%s isn't %s:\n%s", name, phase, s.describeChanges())
	}
}

// finishStops ends the runs that were told to stop, and reports whether there were any.
func (s *scene) finishStops(name string) (hasStopped bool) {
	for _, r := range s.liveRuns(name) {
		if r.Desired == model.RunDesiredStopped {
			s.end(r, model.PhaseStopped)
			hasStopped = true
		}
	}
	return hasStopped
}

func TestPreemptionUnderEveryLimit(t *testing.T) {
	obstacles := map[string]func(s *scene, runs int64){"full node": func(s *scene, _ int64) { s.command("submit ws/rest gpus=6") }}
	for _, l := range model.Limits {
		limits := func(runs int64) (c model.LimitChanges) {
			*model.LimitIn(&c, l) = model.Some(map[string]int64{"gpus": 2, "runs": runs}[l.Holds])
			return c
		}
		if l.Holds != "" {
			obstacles["workspace "+l.Flag] = func(s *scene, runs int64) { s.admin(&state.UpdateWorkspace{ID: "lab", Limits: limits(runs)}) }
		}
		if l.Holds != "" && l.IsForCluster {
			obstacles["cluster "+l.Flag] = func(s *scene, runs int64) { s.admin(&state.UpdateCluster{Limits: limits(runs)}) }
		}
	}
	for obstacle, impose := range obstacles {
		for victim, low := range kindsOfWork {
			for waiting, normal := range kindsOfWork {
				t.Run(obstacle+"/"+waiting+" preempts "+victim, func(t *testing.T) {
					s, runs := newScene(t), int64(1)
					if victim == "gang" || waiting == "gang" {
						runs = 2
					}
					s.commands("node n1 gpus=8", "workspace lab")
					impose(s, runs)
					s.commands(fmt.Sprintf(low, "lab/low priority=-10 preemptible"), fmt.Sprintf(normal, "lab/normal"))
					s.finishStops("lab/low")
					s.requirePhase("lab/normal", model.PhaseRunning)
					s.requirePhase("lab/low", model.PhasePending)
				})
			}
		}
	}
}

// loopForAnHour ends each run of lab/loop at once, and returns the minutes in which a victim was stopped.
func (s *scene) loopForAnHour(victim string, end model.Phase) (stops []int) {
	for minute := range 60 {
		if s.finishStops(victim) {
			stops = append(stops, minute)
		}
		for _, r := range s.liveRuns("lab/loop") {
			if r.Phase.IsActive() {
				s.end(r, end)
			}
		}
		s.command("pass 1m tick")
	}
	return stops
}

// Each case exits as soon as it starts, for an hour. The training may be stopped once, and then ever more rarely.
func TestCrashLoopSparesNewWork(t *testing.T) {
	tier.Gate(t)
	for preemptReason, setup := range map[string][]string{
		"guarantee":  {"node n1 gpus=2", "set lab guaranteed-gpus=2", "submit ws/train gpus=2"},
		"preemption": {"node n1 gpus=2", "submit ws/train gpus=2 priority=-10 preemptible"},
		"limit":      {"node n1 gpus=8", "set lab gpus=2", "submit lab/train gpus=2 priority=-10 preemptible"},
	} {
		for kind, submit := range kindsOfWork {
			ends := map[string]model.Phase{"restart=on-failure": model.PhaseFailed}
			if kind != "array" {
				ends["restart=always"] = model.PhaseSucceeded
			} else if preemptReason == "guarantee" { // the training goes before each next task
				ends["priority=-1"], ends["priority=-2"] = model.PhaseFailed, model.PhaseSucceeded
			}
			for option, end := range ends {
				t.Run(preemptReason+"/"+kind+"/"+option, func(t *testing.T) {
					s, train := newScene(t), strings.Fields(setup[len(setup)-1])[1]
					s.command("workspace lab")
					s.commands(setup...)
					s.command(fmt.Sprintf(submit, "lab/loop "+option))
					stops := s.loopForAnHour(train, end)
					if !slices.Equal(stops, []int{0, 10, 30}) && !slices.Equal(stops, []int{1, 12, 33}) {
						t.Errorf("the training was stopped in minutes %v", stops)
					}
				})
			}
		}
	}
}

func TestCrashLoopDelaysNoOtherStop(t *testing.T) {
	for _, next := range []string{"start lab/loop", "submit lab/other gpus=1"} {
		s := newScene(t)
		s.commands("workspace lab", "node n1 gpus=1", "submit lab/train gpus=1 priority=-10 preemptible",
			"submit lab/loop gpus=1 restart=on-failure", "stopped lab/train", "fail lab/loop", "pass 1m tick")
		train := s.runOf("lab/train")
		s.must(model.RoleSystem, "system", &state.PlaceRuns{Placements: []state.Placement{{Run: s.runOf("lab/loop").ID, Suggestion: state.Suggestion{
			Kind: state.SuggestPreempt, PreemptReason: model.PreemptForPriority, Node: "n1", Devices: train.Devices, Victims: []string{train.ID}}}}})
		if s.finishStops("lab/train") {
			t.Fatal("the state let a crash loop preempt new work")
		}
		if s.command(next); !s.finishStops("lab/train") {
			t.Errorf("%s: no preemption", next)
		}
	}

	s := newScene(t)
	s.commands("workspace lab", "node n1 gpus=1", "submit lab/train gpus=1 priority=-10 preemptible",
		"submit lab/long gpus=1 restart=on-failure", "stopped lab/train")
	s.now = s.now.Add(time.Hour)
	if s.commands("fail lab/long", "pass 5s tick"); !s.finishStops("lab/train") {
		t.Error("a failure after an hour counts as a crash")
	}
}

// The restart of an overdue run isn't overdue, but it keeps its priority.
func TestCrashLoopSparesOvertakingWork(t *testing.T) {
	for option, most := range map[string]int{"priority=0": 1, "priority=5": 3} {
		for kind, submit := range kindsOfWork {
			t.Run(kind+"/"+option, func(t *testing.T) {
				s := newScene(t)
				s.commands("workspace lab", "node n1 gpus=2", "submit ws/first gpus=1", fmt.Sprintf(submit, "lab/loop restart=on-failure "+option),
					"pass 25h tick", "submit ws/train gpus=1")
				s.requirePhase("ws/train", model.PhaseRunning)
				s.command("end ws/first")
				if stops := s.loopForAnHour("ws/train", model.PhaseFailed); len(stops) == 0 || len(stops) > most {
					t.Errorf("the training was stopped in minutes %v", stops)
				}
			})
		}
	}
}

func TestShortTasksDelayNoFirstStop(t *testing.T) {
	s := newScene(t)
	s.commands("workspace lab", "node n1 gpus=2", "set lab guaranteed-gpus=2", "submit lab/loop gpus=2 array=0-99%1 priority=-1")
	s.loopForAnHour("ws/", model.PhaseSucceeded)
	for _, train := range []string{"ws/first", "ws/second"} {
		s.command("submit " + train + " gpus=2")
		s.end(s.liveRuns("lab/loop")[0], model.PhaseSucceeded)
		if s.commands("pass 1s tick", "pass 1m tick"); !s.finishStops(train) {
			t.Fatalf("%s wasn't stopped", train)
		}
		s.command("stop " + train)
	}
}
