package agent

import (
	"testing"
	"time"

	"berth/test/support/tier"
)

func TestStartTurns(t *testing.T) {
	turns := startTurns{maxStarts: 2}
	var runners []*runner
	for range 5 {
		runners = append(runners, &runner{wake: make(chan struct{}, 1)})
	}
	now := time.Second
	want := func(allowed ...bool) {
		t.Helper()
		for i, r := range runners {
			ok, askAgain := turns.take(r, "", now)
			if ok != allowed[i] || ok != (askAgain == 0) {
				t.Errorf("run %d: %t, ask again at %s, want %t", i, ok, askAgain, allowed[i])
			}
		}
	}
	want(true, true, false, false, false)
	now += longestTurn / 2
	turns.leave(runners[1])
	if len(runners[2].wake) == 0 {
		t.Error("the next run isn't woken")
	}
	if ok, _ := turns.take(runners[4], "", now); ok {
		t.Error("the last run has overtaken the others")
	}
	runners[1] = runners[0] // has no place in the queue any more
	want(true, true, true, false, false)
	now += longestTurn / 2 // the turn of the first run doesn't count any more
	want(true, true, true, true, false)
}

// A run that asks before the next runs have taken their turns asks again later: those runs may be slow.
func TestSlowTurns(t *testing.T) {
	turns, now := startTurns{maxStarts: 1}, time.Second
	slow, next, last := &runner{}, &runner{}, &runner{}
	for _, r := range []*runner{slow, next, last} {
		turns.take(r, "", now)
	}
	now += longestTurn
	if ok, askAgain := turns.take(last, "", now); ok || askAgain != now+longestTurn {
		t.Errorf("the last run has a turn: %t; otherwise it asks again at %s", ok, askAgain)
	}
}

// TestStartTurnsOfUsers checks that a user with many runs can't delay the starts of others.
func TestStartTurnsOfUsers(t *testing.T) {
	tier.Invariant(t)
	turns, now := startTurns{maxStarts: 2}, time.Second
	newRunner := func() *runner { return &runner{wake: make(chan struct{}, 1)} }
	greedy, other := "mallory", "anna"
	var many []*runner
	for range 100 {
		many = append(many, newRunner())
		turns.take(many[len(many)-1], greedy, now)
	}
	late := newRunner()
	if ok, _ := turns.take(late, other, now); ok {
		t.Fatal("three runs start at a time")
	}
	turns.leave(many[0])
	if ok, _ := turns.take(many[2], greedy, now); ok {
		t.Error("the user with a turn gets another before the user without a turn")
	}
	if ok, _ := turns.take(late, other, now); !ok {
		t.Error("a run waits for the runs of another user")
	}
}
