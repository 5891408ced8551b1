package scheduler_test

import (
	"fmt"
	"testing"
	"time"

	"berth/model"
	"berth/state"
)

func notebookWith(gpus int) *state.CreateInstance {
	c := job(gpus)
	c.Kind = model.KindInteractive
	return c
}

// wantRunning checks that the run of an instance has started.
func (s team) wantRunning(name string) {
	s.t.Helper()
	if r := s.runOf(name); r.Phase != model.PhaseRunning {
		s.t.Errorf("%s is %s: %s", name, r.Phase, r.Message)
	}
}

func TestNotebookOvertakesOnlyTheJobsOfItsOwner(t *testing.T) {
	s := newTeam(t, 8, "anna", "ben")
	s.enqueue("lab/anna", 2, job(1))
	s.enqueue("lab/ben", 1, job(1))
	s.enqueue("lab/ben", 2, notebookWith(1))
	s.enqueue("lab/anna", 1, notebookWith(1))
	low := notebookWith(1)
	low.Priority = -1
	s.enqueue("lab/anna", 1, low)
	s.wantOrder("anna ben anna ben ben anna anna")
	if anna, ben := s.rowOf("anna").NextName, s.rowOf("ben").NextName; anna != "anna-3" || ben != "ben-2" {
		t.Errorf("the next runs are %s and %s", anna, ben)
	}
}

// The jobs of a sweep have waited long, so places are reserved for them. These places must not decide the turn.
func TestNextTurnAfterSweepOfAnySize(t *testing.T) {
	for _, gpus := range []int{1, 2, 8} {
		for who, name := range map[string]string{"lab/ben": "ben-1", "lab/anna": "anna-13"} {
			t.Run(fmt.Sprint(name, " with ", gpus), func(t *testing.T) {
				s := newTeam(t, 8, "anna", "ben")
				s.enqueue("lab/anna", 12, job(gpus))
				s.settle()
				s.finish("anna-1", time.Hour, 0)
				s.enqueue(who, 1, notebookWith(gpus))
				s.settle()
				s.now = s.now.Add(10 * time.Minute)
				s.node("n1", 8) // a log entry, so that the next round has this time
				s.settle()
				s.finish("anna-2", time.Minute, 0)
				s.wantRunning(name)
			})
		}
	}
}

// Anna's large jobs can't start beside Cleo's run. If they counted as held, Ben's whole sweep would pass her small job.
func TestBlockedLargeJobsCostNoTurns(t *testing.T) {
	for age, inTheWay := range map[time.Duration]*state.CreateInstance{time.Hour: notebookWith(1), 2 * oneDay: job(1)} {
		s := newTeam(t, 8, "anna", "ben", "cleo")
		s.enqueue("lab/cleo", 1, inTheWay)
		s.settle()
		s.now = s.now.Add(age)
		s.enqueue("lab/ben", 20, job(1))
		s.settle()
		s.enqueue("lab/anna", 2, job(8))
		s.enqueue("lab/anna", 1, job(1))
		s.settle()
		s.finish("ben-1", time.Minute, 0)
		s.wantRunning("anna-3")
	}
}
