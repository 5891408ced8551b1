package lab

import (
	"fmt"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
)

// Result holds the outcome of a simulation. GPU hour totals cover only the days on which people submit work.
type Result struct {
	Config
	Jobs int `json:"jobs"` // counts each task of an array and each run of a multi-run (gang) job
	// IdleGPUHours is the time that GPUs were free while queued runs could have used them, keyed by cause.
	IdleGPUHours map[string]float64 `json:"idle_gpu_hours"`
	// ContestedGPUHours is the GPU time used while ordinary people were waiting. GreedyGPUHours is the part of it used
	// by the greedy people, who try to get more than their fair share.
	ContestedGPUHours float64          `json:"contested_gpu_hours"`
	GreedyGPUHours    float64          `json:"greedy_gpu_hours"`
	Waits             map[string]Waits `json:"waits"`       // keyed by kind of work
	Stops             map[string]Stops `json:"stops"`       // stops that the owner didn't ask for, keyed by reason
	Refusals          map[string]int   `json:"refusals"`    // keyed by request and error code
	Seen              map[string]int   `json:"seen"`        // how often some features were used
	NearMisses        map[string]int   `json:"near_misses"` // cases just short of a violation, keyed by kind
	Forecasts         Forecasts        `json:"forecasts"`
	ServiceUse        ServiceUse       `json:"service_use,omitzero"`
	Weeks             []Week           `json:"weeks"`
	Violations        []Violation      `json:"violations"`
}

// Waits summarizes how long runs waited for their processes to start, in hours.
type Waits struct {
	Runs    int     `json:"runs"`
	Mean    float64 `json:"mean_hours"`
	P95     float64 `json:"p95_hours"`
	Longest float64 `json:"longest_hours"`
}

// Stops counts stopped runs, and the work that was lost because some of them had no checkpoints.
type Stops struct {
	Runs         int     `json:"runs"`
	LostGPUHours float64 `json:"lost_gpu_hours"`
}

// Forecasts counts how often runs started by the time that berth predicted, for a sample of the runs that had to wait.
type Forecasts struct {
	Kept     int            `json:"kept"`          // runs that started on time
	Unknown  int            `json:"unknown"`       // runs for which berth made no prediction
	Broken   map[string]int `json:"broken"`        // runs that were late, keyed by kind of work
	Examples []Violation    `json:"broken_starts"` // one entry for every late run
}

// Week holds the figures for one week. The last week may be shorter.
type Week struct {
	UsedGPUHours     float64          `json:"used_gpu_hours"`
	IdleGPUHours     float64          `json:"idle_gpu_hours"`
	LongestWaitHours float64          `json:"longest_wait_hours"` // age of the oldest run in the queue
	Sizes            map[string]int64 `json:"sizes"`              // measured at the end of the week
}

// Violation is one case in which berth broke a promise. There must be none, whatever the seed.
type Violation struct {
	Kind   string    `json:"kind"`
	At     time.Time `json:"at"`
	Run    string    `json:"run,omitempty"`
	Detail string    `json:"detail"`
}

func (v Violation) String() string {
	return fmt.Sprintf("%s: %s: %s", v.At.Format(time.DateTime), v.Kind, v.Detail)
}

func newResult(c Config) Result {
	return Result{
		Config:       c,
		IdleGPUHours: map[string]float64{},
		Waits:        map[string]Waits{},
		Stops:        map[string]Stops{},
		Refusals:     map[string]int{},
		Seen:         map[string]int{},
		NearMisses:   map[string]int{},
		Forecasts:    Forecasts{Broken: map[string]int{}},
		Weeks:        make([]Week, (c.Days+6)/7),
	}
}

func (l *lab) thisWeek() *Week { return &l.result.Weeks[l.now.Sub(firstDay)/week] }

// newViolation returns a violation at the current time. run may be nil.
func (l *lab) newViolation(kind string, run *model.Run, format string, args ...any) Violation {
	v := Violation{Kind: kind, At: l.now, Detail: fmt.Sprintf(format, args...)}
	if run != nil {
		v.Run = run.ID
		v.Detail += fmt.Sprintf(" [run %s of %s: %s, %s, attempt %d, priority %d, max duration %d s; %s: %s]",
			run.ID, run.User, l.jobOf(run).kind, words.Count(run.Resources.GPUCount, "GPU"),
			run.Attempt, run.Priority, run.Spec.MaxDuration, run.Reason, run.Message)
	}
	return v
}

// violate records a violation at the current time. run may be nil.
func (l *lab) violate(kind string, run *model.Run, format string, args ...any) {
	l.result.Violations = append(l.result.Violations, l.newViolation(kind, run, format, args...))
}

// violateOnce records an ongoing violation only once per queued run.
func (l *lab) violateOnce(kind string, w *waitingRun, format string, args ...any) {
	if w.markReported(kind) {
		l.violate(kind, w.Run, format, args...)
	}
}

// noteNearMissOnce counts an ongoing near miss only once per queued run.
func (l *lab) noteNearMissOnce(kind string, w *waitingRun) {
	if w.markReported(kind) {
		l.result.NearMisses[kind]++
	}
}

// markReported notes that kind has been reported for the run, and returns true the first time.
func (w *waitingRun) markReported(kind string) (isNew bool) {
	if slices.Contains(w.reported, kind) {
		return false
	}
	w.reported = append(w.reported, kind)
	return true
}

// conclude summarizes the waits, runs the checks that cover the whole simulation, and returns the result.
func (l *lab) conclude() *Result {
	r := &l.result
	for kind, hours := range l.queue.waits {
		slices.Sort(hours)
		w := Waits{Runs: len(hours), P95: hours[len(hours)*95/100], Longest: hours[len(hours)-1]}
		for _, h := range hours {
			w.Mean += h / float64(len(hours))
		}
		r.Waits[kind] = w
	}

	for _, j := range l.open {
		inst := l.View().Instance(j.id)
		l.violate("a job never ends", nil, "%s %s of %s, submitted at %s: %s: %s",
			j.kind, inst.ID, j.owner.name, words.Time(j.submittedAt), inst.Reason, inst.Message)
	}

	l.checkGrowth()
	return r
}

// Percentages returns the percentage of the cluster's GPU hours that were used, and the percentage that were idle even
// though a run could have used them.
func (r *Result) Percentages() (used, idle float64) {
	for _, w := range r.Weeks {
		used += r.percentOfCluster(w.UsedGPUHours)
		idle += r.percentOfCluster(w.IdleGPUHours)
	}
	return used, idle
}

func (r *Result) percentOfCluster(gpuHours float64) float64 {
	return 100 * gpuHours / float64(r.Days*24*r.Hosts*gpusPerNode)
}

func (r *Result) greedyPercent() float64 { return 100 * r.GreedyGPUHours / max(1, r.ContestedGPUHours) }

// KeptPercent returns the percentage of the known expected starts that were met or beaten.
func (f *Forecasts) KeptPercent() float64 {
	broken := len(f.Examples)
	known := max(1, f.Kept+broken)
	return 100 - 100*float64(broken)/float64(known)
}
