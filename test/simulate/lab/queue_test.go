package lab

import (
	"testing"
	"time"

	"berth/state"
)

func runUntil(t *testing.T, l *lab, end time.Time) {
	t.Helper()
	for l.now.Before(end) {
		if err := l.runNextEvent(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// An ordinary job starts in its owner's reservation, ahead of an overdue job of the same size, and outlasts the
// reservation. If it's already waiting, it starts as soon as the GPUs are cleared, just before the reservation begins.
func TestJobInItsOwnReservationPassesNobody(t *testing.T) {
	from := firstDay.Add(30 * time.Hour)
	for name, submitAt := range map[string]time.Time{"waiting before": from.Add(-2 * tick), "submitted later": from.Add(tick)} {
		t.Run(name, func(t *testing.T) {
			l, err := newLab(t.Context(), Config{Hosts: 2}) // Without days, people submit nothing by themselves.
			if err != nil {
				t.Fatal(err)
			}
			submit := func(at time.Time, owner *person, duration time.Duration) *job {
				j := &job{kind: "job with 8 GPUs", owner: owner, gpus: gpusPerNode, duration: duration}
				l.at(at, func() { l.submit(j) })
				return j
			}

			people := l.people[greedyPeople:]
			submit(firstDay, people[0], week)
			submit(firstDay, people[1], week)
			overdue := submit(firstDay.Add(time.Hour), people[2], time.Hour)
			held := submit(submitAt, people[3], 9*time.Hour)
			l.at(from.Add(-4*time.Hour), func() {
				l.must(admin, &state.CreateReservation{ID: l.newID(), Workspace: openWorkspace.id, User: held.owner.name,
					GPUCount: gpusPerNode, From: from, Until: from.Add(2 * time.Hour)})
			})

			runUntil(t, l, from.Add(8*time.Hour))
			if !held.hasStarted || overdue.hasStarted {
				t.Fatalf("the holder's job has started: %t; the overdue job has started: %t", held.hasStarted, overdue.hasStarted)
			}
			if r := l.result; len(r.Violations) > 0 {
				t.Errorf("got violations %v, want none", r.Violations)
			}
		})
	}
}

// A user's own job keeps her overdue job over her limit. Meanwhile, other people fill the cluster.
func TestRunsOutsideAFullLimitPassNobody(t *testing.T) {
	l, err := newLab(t.Context(), Config{Hosts: 2})
	if err != nil {
		t.Fatal(err)
	}
	submit := func(after time.Duration, owner *person, gpus int, duration time.Duration) *job {
		j := &job{kind: "job", owner: owner, gpus: gpus, duration: duration}
		l.after(after, func() { l.submit(j) })
		return j
	}

	student := l.memberOf(classWorkspace)
	submit(0, student, 1, 30*time.Hour)
	overdue := submit(time.Hour, student, int(classWorkspace.userGPUs), time.Hour)
	for i := range 2*gpusPerNode - 1 {
		submit(27*time.Hour, l.people[i], 1, week)
	}

	runUntil(t, l, firstDay.Add(35*time.Hour))
	if overdue.hasStarted {
		t.Fatal("the overdue job has started")
	}
	if r := l.result; len(r.Violations) > 0 {
		t.Errorf("got violations %v, want none", r.Violations)
	}
}
