package agent

import (
	"testing"
	"time"

	"berth/test/support/tier"
)

func TestStartLimiter(t *testing.T) {
	limiter := startLimiter{maxStarts: 2}
	var runners []*runner
	for range 5 {
		runners = append(runners, &runner{wake: make(chan struct{}, 1)})
	}
	now := time.Second
	want := func(allowed ...bool) {
		t.Helper()
		for i, r := range runners {
			ok, retryAt := limiter.tryAcquire(r, "", now)
			if ok != allowed[i] || ok != (retryAt == 0) {
				t.Errorf("run %d: %t, ask again at %s, want %t", i, ok, retryAt, allowed[i])
			}
		}
	}
	want(true, true, false, false, false)
	now += maxSlotTime / 2
	limiter.release(runners[1])
	if len(runners[2].wake) == 0 {
		t.Error("the next run isn't woken")
	}
	if ok, _ := limiter.tryAcquire(runners[4], "", now); ok {
		t.Error("the last run has overtaken the others")
	}
	runners[1] = runners[0] // has no place in the queue any more
	want(true, true, true, false, false)
	now += maxSlotTime / 2 // the first run's slot has expired
	want(true, true, true, true, false)
}

// A run that asks before the next runs have taken their slots asks again later: those runs may be slow.
func TestSlowStarts(t *testing.T) {
	limiter, now := startLimiter{maxStarts: 1}, time.Second
	slow, next, last := &runner{}, &runner{}, &runner{}
	for _, r := range []*runner{slow, next, last} {
		limiter.tryAcquire(r, "", now)
	}
	now += maxSlotTime
	if ok, retryAt := limiter.tryAcquire(last, "", now); ok || retryAt != now+maxSlotTime {
		t.Errorf("the last run has a slot: %t; otherwise it asks again at %s", ok, retryAt)
	}
}

// TestStartLimiterIsFair checks that a user with many runs can't delay the starts of others.
func TestStartLimiterIsFair(t *testing.T) {
	tier.Invariant(t)
	limiter, now := startLimiter{maxStarts: 2}, time.Second
	newRunner := func() *runner { return &runner{wake: make(chan struct{}, 1)} }
	greedy, other := "mallory", "anna"
	var many []*runner
	for range 100 {
		many = append(many, newRunner())
		limiter.tryAcquire(many[len(many)-1], greedy, now)
	}
	late := newRunner()
	if ok, _ := limiter.tryAcquire(late, other, now); ok {
		t.Fatal("three runs start at a time")
	}
	limiter.release(many[0])
	if ok, _ := limiter.tryAcquire(many[2], greedy, now); ok {
		t.Error("the user with a slot gets another before the user without a slot")
	}
	if ok, _ := limiter.tryAcquire(late, other, now); !ok {
		t.Error("a run waits for the runs of another user")
	}
}
