package simulate

import (
	"math/rand/v2"
	"slices"
	"time"
)

// monthStart is a Monday.
var monthStart = time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC)

// labPeople has the people of the lab. The first three run sweeps, and the next five have a deadline.
var labPeople = []string{"anna", "ben", "cleo", "dev", "eva", "finn", "gita", "hugo", "ines", "jon", "kim", "lena", "max", "nina", "omar"}

// The kinds of work.
const (
	kindNotebook   = "notebook"
	kindJob        = "job with 1 GPU"
	kindMediumJob  = "job with 2 or 4 GPUs"
	kindLargeJob   = "job with 8 GPUs"
	kindSweepStart = "first job of a sweep"
	kindSweep      = "other jobs of a sweep"
)

var workKinds = []string{kindNotebook, kindJob, kindMediumJob, kindLargeJob, kindSweepStart, kindSweep}

// labWork is a run that a person submits.
type labWork struct {
	person, kind string
	at           time.Time
	gpus         int
	duration     time.Duration // from the start
	limit        time.Duration // max duration; 0: none
	isRestart    bool          // of a stopped notebook
}

// The chances that one person submits work on a working day, for each host of the lab.
const (
	notebooksPerDay = 0.2
	jobsPerDay      = 0.45
	sweepsPerDay    = 0.09
)

const (
	sweepers, authors = 3, 5
	sweepJobs         = 200
	// In the days before the deadline, the authors submit deadlineFactor times as many jobs.
	deadlineDay, deadlineDays, deadlineFactor = 19, 5, 4
)

// workPlan generates the random work of a lab.
type workPlan struct {
	random *rand.Rand
	work   []labWork
}

// planWork returns the work of some days, ordered by the time of submission. The work grows with the number of hosts,
// and needs about 60 % of the GPU time of a month.
func planWork(hosts, days int, seed uint64) []labWork {
	p := &workPlan{random: rand.New(rand.NewPCG(seed, 0))} // #nosec G404 -- repeatable on purpose
	for day := range days {
		date := monthStart.AddDate(0, 0, day)
		if date.Weekday() == time.Saturday || date.Weekday() == time.Sunday {
			continue
		}
		for i, person := range labPeople {
			jobs := hosts
			if i >= sweepers && i < sweepers+authors && day < deadlineDay && day >= deadlineDay-deadlineDays {
				jobs *= deadlineFactor
			}
			p.repeat(hosts, notebooksPerDay, person, date, p.addNotebook)
			p.repeat(jobs, jobsPerDay, person, date, p.addJob)
			if i < sweepers {
				p.repeat(hosts, sweepsPerDay, person, date, p.addSweep)
			}
		}
	}
	slices.SortStableFunc(p.work, func(a, b labWork) int { return a.at.Compare(b.at) })
	return p.work
}

// repeat gives a person several chances to submit work during the working hours of a day.
func (p *workPlan) repeat(times int, chance float64, person string, date time.Time, add func(labWork)) {
	for range times {
		if p.random.Float64() < chance {
			add(labWork{person: person, at: date.Add(p.between(8*time.Hour, 18*time.Hour)), gpus: 1})
		}
	}
}

// between returns a random number of whole minutes.
func (p *workPlan) between(least, most time.Duration) time.Duration {
	return (least + time.Duration(p.random.Int64N(int64(most-least)))).Truncate(time.Minute)
}

// addNotebook adds a notebook without a time limit. One notebook in ten is forgotten for days.
func (p *workPlan) addNotebook(w labWork) {
	w.kind, w.duration = kindNotebook, p.between(time.Hour, 8*time.Hour)
	if p.random.IntN(10) == 0 {
		w.duration = p.between(24*time.Hour, 72*time.Hour)
	}
	p.work = append(p.work, w)
}

// addJob adds a job. Two jobs in three have a time limit, of twice their duration.
func (p *workPlan) addJob(w labWork) {
	sizes := []int{1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 2, 2, 2, 2, 2, 4, 4, 4, 4, 8}
	w.gpus, w.duration = sizes[p.random.IntN(len(sizes))], p.between(30*time.Minute, 10*time.Hour)
	w.kind = map[int]string{1: kindJob, 2: kindMediumJob, 4: kindMediumJob, 8: kindLargeJob}[w.gpus]
	if p.random.IntN(3) > 0 {
		w.limit = 2 * w.duration
	}
	p.work = append(p.work, w)
}

// addSweep adds many short jobs at once. Every second sweep has a time limit.
func (p *workPlan) addSweep(w labWork) {
	w.kind = kindSweepStart
	if p.random.IntN(2) > 0 {
		w.limit = 2 * time.Hour
	}
	for range sweepJobs {
		w.duration = p.between(20*time.Minute, time.Hour)
		p.work = append(p.work, w)
		w.kind = kindSweep
	}
}
