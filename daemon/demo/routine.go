package demo

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"berth/daemon/demo/simhost"
	"berth/gpu"
	"berth/model"
	"berth/state"
)

// The routine is the random work that the demo's fictional users submit, all of which is placed by the scheduler.
// It pauses around the start of the demo (lab.opening), when a fixed script takes over (script.go).

// routineWork lists the kinds of work to choose from. A kind that is listed twice is chosen twice as often. The pattern
// is the shape of the simulated GPU load.
var routineWork = []struct {
	pattern           simhost.Pattern
	gpus              int
	shortest, longest float64 // in hours
}{
	{notebook, 1, 3, 11},
	{notebook, 1, 3, 11},
	{notebook, 1, 3, 11},
	{serve, 1, 2, 9},
	{serve, 2, 6, 20},
	{train, 1, 4, 22},
	{train, 1, 4, 22},
	{train, 2, 8, 28},
	{train, 2, 8, 28},
	{train, 4, 12, 36},
	{train, 8, 14, 34},
}

// doRoutine cleans up old work and submits new work as a random user. It also schedules its own next call.
func (l *lab) doRoutine(ctx context.Context) error {
	// Users submit less at night.
	delay := l.randomHours(0.1, 0.7)
	if hour := l.now.Local().Hour(); hour < 8 || hour > 21 {
		delay *= 4
	}
	l.plan(l.now.Add(delay), l.doRoutine)

	// A failed cleanup is reported, but doesn't prevent new work.
	cleanupErr := l.deleteOldWork(ctx)

	sinceOpening := l.now.Sub(l.opening)
	paused := sinceOpening >= routineEnd && sinceOpening < routineResumption
	if paused {
		return cleanupErr
	}

	w := l.inventWork()
	if !l.isWorthSubmitting(w) {
		return cleanupErr
	}

	// Add a numeric suffix to make the name unique.
	l.lastSuffix[w.name]++
	w.name = fmt.Sprintf("%s-%d", w.name, l.lastSuffix[w.name])
	submitErr := l.submit(ctx, w)
	return errors.Join(cleanupErr, submitErr)
}

// randomHours returns a random duration between least and most hours.
func (l *lab) randomHours(least, most float64) time.Duration {
	return hours(least + (most-least)*l.random.Float64())
}

// inventWork returns a random job or notebook for a random user.
func (l *lab) inventWork() *work {
	const (
		forgetChance  = 0.55 // the owner forgets a notebook, so it goes idle
		divergeChance = 0.06 // a job diverges and fails early
	)

	who := people[l.random.IntN(len(people))]
	kind := routineWork[l.random.IntN(len(routineWork))]
	length := l.randomHours(kind.shortest, kind.longest)
	gpuType := nodeGPUTypes[l.random.IntN(len(nodeGPUTypes))]
	w := newJob(who.name, who.topic, kind.gpus, gpuType, length)
	w.program.Pattern = kind.pattern

	chance := l.random.Float64()
	switch {
	case w.isNotebook():
		w.name = who.topic + "-notes"
		w.maxDuration = notebookLimit
		if chance < forgetChance {
			// The notebook goes idle 20% to 60% of the way through, and stays idle.
			w.program.Idle = []simhost.Span{{
				From: l.randomHours(0.2*length.Hours(), 0.6*length.Hours()),
				To:   simhost.Forever,
			}}
		}
	case chance < divergeChance:
		w.program.Length = length / 3
		w.program.Diverges = true
	}
	return w
}

// isWorthSubmitting reports whether w can be submitted without making the queue too long.
func (l *lab) isWorthSubmitting(w *work) bool {
	view := l.cluster.View()

	// Only H100 jobs may wait in the queue. All other work must be able to start immediately.
	if w.gpuType == h100 && !w.isNotebook() {
		const maxQueued = 2
		queued := slices.Collect(view.PendingRuns())
		return len(queued) < maxQueued
	}

	free := 0
	for d := range view.Devices() {
		if gpu.Matches(w.gpuType, &d.Info) && len(d.Holders) == 0 && d.Health == gpu.Healthy {
			free++
		}
	}
	if w.gpuType == h100 {
		return free >= w.gpus
	}
	return free > w.gpus // leave one A100 for the visitor
}

// deleteOldWork deletes the fictional users' instances three days after they finish. It only looks at l.works, so it
// never deletes an instance that the visitor created.
func (l *lab) deleteOldWork(ctx context.Context) (err error) {
	view := l.cluster.View()
	for _, id := range slices.Sorted(maps.Keys(l.works)) {
		inst := view.Instance(id)
		if inst == nil {
			delete(l.works, id)
			continue
		}

		finished := inst.Status == model.StatusStopped || inst.Status == model.StatusFailed
		if finished && l.now.Sub(inst.Since) > 3*day {
			err = errors.Join(err, l.propose(ctx, inst.Owner, &state.DeleteInstance{ID: id}))
		}
	}
	return err
}
