package lab

import "time"

// dailyWork lists the ordinary work, with the mean number of submissions on a working day. Together with the rare
// events in episodes, it needs about 70% of the GPU time.
//
// plan is called at the start of the day and makes all the random choices. The function that it returns is called
// later that day to submit the work.
var dailyWork = []struct {
	perDay float64
	plan   func(*lab, *person) (submit func())
}{
	{18, (*lab).planNotebook},
	{30, (*lab).planJob},
	{3.3, (*lab).planSweep},
	{3, (*lab).planChain},
	{0.8, (*lab).planGang},
}

// activityOn returns how busy a day is compared to a normal working day. Day 0 is a Monday.
func activityOn(dayIndex int) float64 {
	factor := 1.0
	if dayIndex%7 >= 5 { // the weekend
		factor *= 0.3
	}
	if dayIndex/7%6 == 2 { // every sixth week has a deadline
		factor *= 1.5
	}
	return factor
}

// planDay randomly chooses and schedules everything that people and nodes will do on a day.
func (l *lab) planDay(dayIndex int) {
	factor := activityOn(dayIndex) * (float64(l.Hosts) / DefaultHosts)
	for _, work := range dailyWork {
		// Counting exponential gaps gives a Poisson-distributed number of submissions.
		for n := l.random.ExpFloat64(); n < factor*work.perDay; n += l.random.ExpFloat64() {
			timeOfDay := l.between(7*time.Hour, 20*time.Hour)
			submit := work.plan(l, l.anybody())
			l.after(timeOfDay, submit)
		}
	}

	// Each episode happens on its fixed day in the first week, and at random after that.
	for _, e := range episodes {
		drawn := l.oneIn(e.everyDays)
		if dayIndex == e.firstDay || (dayIndex >= 7 && drawn) {
			l.after(e.hour*time.Hour, func() { e.start(l) })
		}
	}
}

// oneIn returns true with a probability of 1/n.
func (l *lab) oneIn(n int) bool { return l.random.IntN(n) == 0 }

// between returns a random duration from least up to most, rounded down to whole ticks.
func (l *lab) between(least, most time.Duration) time.Duration {
	extra := time.Duration(l.random.Int64N(int64(most - least)))
	return (least + extra).Truncate(tick)
}

// pick returns one of its arguments at random. Callers repeat a value to make it more likely.
func pick[T any](l *lab, from ...T) T { return from[l.random.IntN(len(from))] }

// anybody returns a random person other than the greedy ones, who try to get more than their fair share.
func (l *lab) anybody() *person { return pick(l, l.people[greedyPeople:]...) }

// memberOf returns a random member of w who isn't greedy.
func (l *lab) memberOf(w *workspace) *person {
	for {
		if p := l.anybody(); p.workspace == w {
			return p
		}
	}
}

func newNotebook(p *person, duration time.Duration) *job {
	return &job{kind: "notebook", owner: p, gpus: 1, duration: duration, dataMiB: 27 << 10, isNotebook: true}
}

// planNotebook plans a notebook without a time limit. One in ten is forgotten for days.
func (l *lab) planNotebook(p *person) func() {
	j := newNotebook(p, l.between(time.Hour, 8*time.Hour))
	wantsNew := l.oneIn(5)
	restartsOnce := l.oneIn(10)
	if l.oneIn(10) {
		j.duration = l.between(day, 4*day)
	}
	return func() { l.openNotebook(j, wantsNew, restartsOnce) }
}

// drawJob returns a job with a disk and random settings. Two in three have a max duration, half have checkpoints, and
// one in ten fails.
func (l *lab) drawJob(kind string, p *person, gpus int, duration time.Duration) *job {
	j := &job{
		kind:           kind,
		owner:          p,
		gpus:           gpus,
		duration:       duration,
		dataMiB:        2 << 10,
		hasCheckpoints: l.oneIn(2),
		retries:        pick(l, 0, 0, 1, 2),
	}

	if limit := int(p.workspace.userGPUs); limit > 0 {
		j.gpus = min(gpus, limit)
	}
	if !l.oneIn(3) {
		j.maxDuration = duration * pick[time.Duration](l, 2, 2, 3)
	}
	if l.oneIn(10) {
		j.failures = pick(l, 1, 1, 2, 5)
	}
	return j
}

func (l *lab) planJob(p *person) func() {
	gpus := pick(l, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 2, 2, 2, 2, 2, 4, 4, 4, 4, 8)
	duration := l.between(30*time.Minute, 10*time.Hour)
	j := l.drawJob("", p, gpus, duration)

	// drawJob may have lowered the GPU count to the user's limit.
	switch j.gpus {
	case 1:
		j.kind = "job with 1 GPU"
	case 2, 4:
		j.kind = "job with 2 or 4 GPUs"
	case 8:
		j.kind = "job with 8 GPUs"
	}

	// Of every 30 jobs, 3 run for days, 1 has a high priority and 3 are preemptible.
	switch l.random.IntN(30) {
	case 0, 1, 2:
		j.kind = "job of days"
		j.gpus = min(j.gpus, 2)
		j.duration = 8 * j.duration
		j.maxDuration = 8 * j.maxDuration
		j.hasCheckpoints = true
	case 3:
		j.kind = "job with a priority"
		j.priority = 10
	case 4, 5, 6:
		j.kind = "preemptible job"
		j.priority = -10
		j.preemptible = true
		j.hasCheckpoints = true
	}
	return func() { l.submit(j) }
}

// planSweep plans an array of short jobs. One in five keeps results on disks.
func (l *lab) planSweep(p *person) func() {
	j := l.drawJob("sweep", p, 1, l.between(10*time.Minute, time.Hour))
	j.arraySize = pick(l, 20, 50, 100, 100, 200)
	j.arrayLimit = pick(l, 0, 0, 0, 4, 10)
	j.dataMiB = pick[int64](l, 0, 0, 0, 0, 100)
	j.hasCheckpoints = false
	j.failures = min(j.failures, 1)
	return func() { l.submit(j) }
}

// planChain plans three jobs that each depend on the one before.
func (l *lab) planChain(p *person) func() {
	var chain []*job
	var previous *job
	for _, gpus := range []int{1, pick(l, 1, 2, 4), 1} {
		j := l.drawJob("job of a chain", p, gpus, l.between(30*time.Minute, 4*time.Hour))
		j.after = previous
		previous = j
		chain = append(chain, j)
	}

	return func() {
		for _, j := range chain {
			l.submit(j)
		}
	}
}

// planGang plans a job with two runs that start together. If p has a per-user GPU limit, someone else submits it.
func (l *lab) planGang(p *person) func() {
	if p.workspace.userGPUs > 0 {
		p = l.memberOf(openWorkspace)
	}

	j := l.drawJob("gang", p, pick(l, 4, 4, 8), l.between(2*time.Hour, 10*time.Hour))
	j.gangSize = 2
	j.failures = 0
	j.hasCheckpoints = true
	return func() { l.submit(j) }
}
