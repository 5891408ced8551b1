package lab

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"berth/model"
	"berth/state"
)

// This file simulates the lab's users. It turns their jobs into commands to the cluster, and tracks each job's
// progress.

// workspace is a team, with its limits. A limit of 0 means that the workspace doesn't set it.
type workspace struct {
	id     string
	people int // number of members

	guarantee   int64 // GPUs that the workspace can take back from others
	gpus        int64 // the most GPUs that the workspace can use at once
	userGPUs    int64 // the most GPUs that each member can use at once
	dailyBudget int64 // in USD
}

const (
	gpuPrice = 2 // in USD per hour
	microUSD = 1_000_000
	// greedyPeople is how many members of the open workspace try to get more than their fair share.
	greedyPeople = 3
)

var (
	openWorkspace  = &workspace{id: "open", people: 22}
	ownerWorkspace = &workspace{id: "owners", people: 6, guarantee: 8}
	paidWorkspace  = &workspace{id: "paid", people: 5, dailyBudget: 400}
	classWorkspace = &workspace{id: "class", people: 7, gpus: 8, userGPUs: 2}
	workspaces     = []*workspace{openWorkspace, ownerWorkspace, paidWorkspace, classWorkspace}
)

type person struct {
	name      string
	workspace *workspace
	greedy    bool
	removedAt time.Time   // zero unless an admin has removed the person
	lateRunAt time.Time   // the last time the person had an active run that had been queued for a day
	notebooks []*job      // stopped notebooks, which can be started again
	notices   []time.Time // when the person was warned that finished jobs would be deleted
}

func (p *person) caller() state.Caller {
	return state.Caller{Role: model.RoleMember, Principal: p.name}
}

// job is what a person submits: a single job, an array of similar tasks, a gang of runs that start together, or a
// notebook.
type job struct {
	kind  string // the label in result tables
	owner *person
	gpus  int // per run
	// duration is how long the work takes. Each task of an array takes 50% to 150% of this time. A notebook is closed
	// this long after its first start. maxDuration is the time limit that berth is given, or 0 for none.
	duration, maxDuration time.Duration
	arraySize, arrayLimit int // arrayLimit caps concurrent tasks, as in "1-100%4"
	gangSize              int
	priority              int
	failures, retries     int    // failures is how many attempts fail before one succeeds
	node                  string // the node that the job must run on, or empty for any node
	dataMiB               int64  // amount of data on the job's disk, or 0 if it has no disk
	after                 *job   // the job that must succeed first, if any
	onStart               func() // called at the first start

	isNotebook, preemptible, hasCheckpoints bool
	isService                               bool // implies isNotebook

	// The remaining fields are set once the job has been submitted.
	id                   string
	tasks                map[string]*task // keyed by instance ID
	submittedAt, endedAt time.Time
	hasStarted           bool
	deleted              bool // a person deleted it on purpose
}

// task is the work of one instance, or of one task of an array, over all its attempts.
type task struct {
	job          *job
	needs, done  time.Duration // total running time required, and the part saved in checkpoints
	failed       int           // number of failed attempts
	quickStops   int           // consecutive stops that each came within a tick of placement
	loopStops    int           // like quickStops, but excluding stops that made way for another job's retry
	volume       string        // the volume of the latest attempt
	wasPreempted bool
	// reservedFrom is the time from which all of the latest run's GPUs were reserved for its owner, as known at
	// placement. It's zero if some of them weren't reserved.
	reservedFrom time.Time
}

// addPeople sets the GPU price, and creates the workspaces and their members.
func (l *lab) addPeople() {
	l.must(admin, &state.SetPrice{Resource: "gpu", GPUType: "*", Amount: gpuPrice * microUSD})

	limit := func(n int64) model.Optional[int64] {
		if n == 0 {
			return model.Optional[int64]{Set: true} // removes the limit
		}
		return model.Some(n)
	}

	for _, w := range workspaces {
		if w != openWorkspace {
			l.must(admin, &state.CreateWorkspace{ID: w.id, Slug: w.id})
		}

		l.must(admin, &state.UpdateWorkspace{
			ID: w.id,
			// By default, jobs with files pile up until somebody deletes them, which would hide a leak from checkGrowth.
			KeepsJobFiles: new(false),
			Limits: model.LimitChanges{
				MaxConcurrentRuns: limit(0),
				MonthlyRuns:       limit(0),
				GuaranteedGPUs:    limit(w.guarantee),
				GPUs:              limit(w.gpus),
				UserGPUs:          limit(w.userGPUs),
				DailyBudget:       limit(w.dailyBudget * microUSD),
			},
		})

		for range w.people {
			greedy := len(l.people) < greedyPeople // the open workspace comes first
			p := l.join(w, greedy)
			l.people = append(l.people, p)
		}
	}
}

// join adds a new person to a workspace.
func (l *lab) join(w *workspace, greedy bool) *person {
	l.result.Seen["people"]++
	p := &person{name: fmt.Sprint(w.id, l.result.Seen["people"]), workspace: w, greedy: greedy}
	l.must(admin, &state.SetMember{Workspace: w.id, User: p.name, Role: model.RoleMember, New: true})
	l.promises.people[p.name] = p
	return p
}

// submit creates and starts a job. It returns the error code if the job is refused, and "" otherwise.
func (l *lab) submit(j *job) model.Code {
	dependencyMissing := j.after != nil && j.after.id == ""
	if !j.owner.removedAt.IsZero() || dependencyMissing {
		return model.CodeDenied
	}

	cmd := l.describe(j)
	by := j.owner.caller()
	if j.priority > 0 {
		by.Role = model.RoleClusterAdmin
	}

	for range j.gangSize {
		cmd.Ranks = append(cmd.Ranks, l.newID())
	}

	if code := l.request(j.kind, by, cmd); code != "" {
		return code
	}

	j.id = cmd.ID
	j.tasks = map[string]*task{}
	l.result.Jobs += max(1, j.gangSize, j.arraySize)
	l.noteSubmitted(j)
	return ""
}

// noteSubmitted starts tracking a job that was just submitted or started again.
func (l *lab) noteSubmitted(j *job) {
	j.submittedAt = l.now
	j.endedAt = time.Time{}
	j.hasStarted = false
	l.jobs[j.id] = j
	if !slices.Contains(l.open, j) {
		l.open = append(l.open, j)
	}
}

// describe returns the command that creates a job.
func (l *lab) describe(j *job) *state.CreateInstance {
	c := &state.CreateInstance{
		ID:        l.newID(),
		Run:       l.newID(),
		Workspace: j.owner.workspace.id,
		Name:      fmt.Sprint("work", l.ids),
		Kind:      model.KindJob,
		Start:     true,
		Spec: model.RunSpec{
			Image:       "demo",
			Stoppable:   true,
			StopGrace:   model.DefaultStopGrace,
			MaxDuration: int64(j.maxDuration.Seconds()),
		},
		Resources: model.Resources{
			GPUCount:     j.gpus,
			CPUMilli:     8000 * int64(j.gpus),
			MemoryMiB:    65_536 * int64(j.gpus),
			NodeSelector: j.node,
		},
		Policies: model.Policies{Priority: j.priority, Preemptible: j.preemptible},
	}

	if j.dataMiB > 0 {
		c.Spec.VolumePath = "/data"
		c.Resources.StorageMiB = max(10<<10, 2*j.dataMiB)
	}

	if j.isService {
		c.Spec.Serve = 8000
		c.Spec.Ports = []model.Port{{Name: "api", Number: "8000", Protocol: "HTTP"}}
		c.Spec.IdleTimeout = int64(ServiceModes[l.Services].idleTimeout.Seconds())
	}

	if j.retries > 0 {
		c.RestartPolicy = model.RestartPolicy{Mode: model.RestartOnFailure, MaxRestarts: j.retries}
	}

	switch {
	case j.isNotebook:
		c.Kind = model.KindInteractive
	case j.gangSize > 0:
		// These are the API's defaults for a gang.
		c.FailoverAfter = model.GangFailoverAfter
		c.RestartPolicy = model.RestartPolicy{Mode: model.RestartOnLoss, MaxRestarts: model.MaxUncountedLosses}
	case j.arraySize > 0:
		indexes := fmt.Sprintf("1-%d", j.arraySize)
		if j.arrayLimit != 0 {
			indexes += fmt.Sprintf("%%%d", j.arrayLimit)
		}
		c.JobArray = &model.ArraySpec{Indexes: indexes}
	case j.after != nil:
		c.After = []model.Dependency{{Job: j.after.id, Condition: model.AfterOK}}
	}
	return c
}

// openNotebook opens a notebook for wanted's owner, and closes it wanted.duration after it starts. It reuses the
// owner's most recently stopped notebook. If there is none, or if wantsNew is set, it submits wanted in place of that
// notebook. If restartsOnce is set, the owner restarts the notebook halfway through.
func (l *lab) openNotebook(wanted *job, wantsNew, restartsOnce bool) {
	p := wanted.owner
	duration := wanted.duration
	j, code := l.reuseOrSubmitNotebook(wanted, wantsNew)
	l.checkNotebookRefusal(p, code)

	j.onStart = func() {
		if restartsOnce {
			halfway := (duration / 2).Round(tick)
			l.after(halfway, func() {
				l.ask(j, "restart", &state.RestartInstance{ID: j.id, Run: l.newID()})
			})
		}

		l.after(duration, func() {
			l.ask(j, "stop", &state.StopInstance{ID: j.id})

			// Keep the notebook for reuse, unless it's pinned to a node.
			if j.node == "" {
				p.notebooks = append(p.notebooks, j)
			} else {
				l.delete(j)
			}
		})
	}
}

// reuseOrSubmitNotebook returns the notebook that it tried to start for openNotebook, which is either a stopped one or
// wanted. It also returns the error code if the start was refused.
func (l *lab) reuseOrSubmitNotebook(wanted *job, wantsNew bool) (*job, model.Code) {
	p := wanted.owner
	if len(p.notebooks) == 0 || !p.removedAt.IsZero() {
		return wanted, l.submit(wanted)
	}

	last := len(p.notebooks) - 1
	stopped := p.notebooks[last]
	p.notebooks = p.notebooks[:last]
	if wantsNew {
		l.delete(stopped)
		return wanted, l.submit(wanted)
	}

	stopped.kind = "notebook, started again"
	code := l.request(stopped.kind, p.caller(), &state.StartInstance{ID: stopped.id, Run: l.newID()})
	if code == "" {
		l.noteSubmitted(stopped)
	} else {
		p.notebooks = append(p.notebooks, stopped) // it's still stopped, so put it back
	}
	return stopped, code
}

// ask sends a command about a job on behalf of its owner, unless the owner or the job is gone.
func (l *lab) ask(j *job, what string, cmd state.Command) {
	if j.owner.removedAt.IsZero() && !j.deleted {
		l.request(what, j.owner.caller(), cmd)
	}
}

func (l *lab) delete(j *job) {
	l.ask(j, "delete", &state.DeleteInstance{ID: j.id})
	j.deleted = true
}

// reviewJobs records which jobs have finished, and has owners delete jobs whose dependencies failed.
func (l *lab) reviewJobs() {
	l.open = slices.DeleteFunc(l.open, func(j *job) bool {
		inst := l.View().Instance(j.id)
		if inst != nil && inst.Reason == model.ReasonDependencyFailed {
			l.delete(j)
		}
		if inst != nil && (inst.Status == model.StatusPending || inst.Status == model.StatusRunning) {
			return false
		}
		j.endedAt = l.now
		return true
	})
}

func (l *lab) jobOf(run *model.Run) *job { return l.jobs[cmp.Or(run.JobID(), run.Instance)] }

// taskOf returns the task that a run works on, creating it on first use.
func (l *lab) taskOf(run *model.Run) *task {
	j := l.jobOf(run)
	if j.tasks[run.Instance] == nil {
		t := &task{job: j, needs: j.duration}
		if _, number, isArrayTask := strings.Cut(run.Instance, "_"); isArrayTask {
			// Vary the duration with a hash rather than l.random, which must not depend on the scheduler.
			percent := 50 + crc32.ChecksumIEEE([]byte(number))%100
			t.needs = (j.duration * time.Duration(percent) / 100).Round(tick)
		}
		j.tasks[run.Instance] = t
	}
	return j.tasks[run.Instance]
}

// timeToExit returns how long the task's next attempt runs before it exits on its own, and in which phase. The
// duration is 0 if it never exits.
func (t *task) timeToExit() (time.Duration, model.Phase) {
	left := max(t.needs-t.done, tick)
	switch {
	case t.job.isNotebook:
		return 0, ""
	case t.failed < t.job.failures:
		return max(tick, left/3), model.PhaseFailed
	}
	return left, model.PhaseSucceeded
}

// exit records that a process exited on its own, and returns its exit code.
func (l *lab) exit(c *container, phase model.Phase) int {
	if phase == model.PhaseSucceeded {
		return 0
	}

	c.task.failed++
	l.result.Seen["failed attempts"]++
	return 1
}

// noteEnd saves the progress of a task with checkpoints. If berth stopped the run, it counts the stop and lost work.
func (l *lab) noteEnd(c *container, reason string) {
	t := c.task
	lost := 0.0
	if t.job.hasCheckpoints {
		t.done += c.age(l.now)
	} else if !t.job.isNotebook {
		lost = float64(t.job.gpus) * c.age(l.now).Hours()
	}

	stoppedByBerth := reason != model.ReasonExited && c.run.StoppedBy == "" && !t.job.deleted
	if stoppedByBerth {
		stops := l.result.Stops[reason]
		l.result.Stops[reason] = Stops{Runs: stops.Runs + 1, LostGPUHours: stops.LostGPUHours + lost}
		t.wasPreempted = t.wasPreempted || reason == model.ReasonGPUsReclaimed || reason == model.ReasonReserved
		l.checkQuickStop(c)
	}
	delete(l.promises.told, c.run.ID)
}
