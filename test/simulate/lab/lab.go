// Package lab simulates a year in a research lab using the real state, scheduler and leader. Only nodes, users and time
// are simulated. The checks keep their own records to measure what users experience.
//
// work.go, episodes.go and services.go define what happens, people.go and nodes.go carry it out, and the other files
// check the outcome.
package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"sort"
	"time"

	"berth/cluster/leader"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// Config says what to simulate. The same Config always gives the same result, except for the heap size.
type Config struct {
	Days  int    `json:"days"`  // number of days on which people submit work
	Hosts int    `json:"hosts"` // number of nodes
	Seed  uint64 `json:"seed"`
	// Services is a key of ServiceModes, or empty for a lab without services.
	Services string `json:"services,omitempty"`
	// Events, if not nil, receives a line for each cluster event. It helps to find the cause of a violation.
	Events io.Writer `json:"-"`
}

// DefaultHosts is the number of nodes that the workload was designed for. The daily work scales with the node count.
const DefaultHosts = 6

const (
	day  = 24 * time.Hour
	week = 7 * day
	// tick is the longest time between two leader steps. A step is one pass over the leader's work, such as scheduling.
	// People act and jobs exit on ticks, so that fewer steps are needed.
	tick = 5 * time.Minute
	// maxOvertime is how long jobs may keep running after the last day.
	maxOvertime = 3 * week
	// maxSteps limits the number of leader steps at a single point in time.
	maxSteps = 100
)

// firstDay is a Monday.
var firstDay = time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC)

var admin = state.Caller{Role: model.RoleClusterAdmin, Principal: "root"}

// lab is a running simulation.
type lab struct {
	Config
	now    time.Time  // the simulated clock
	end    time.Time  // the end of the last day on which people submit work
	random *rand.Rand // used only for planning, so that the workload doesn't depend on the scheduler
	agenda []action   // sorted by time
	ids    int        // how many IDs newID has generated
	err    error      // collects errors from commands that must not fail

	store   *state.Store
	leader  *leader.Leader
	stepper *leader.Stepper

	// nextTimer is when the state's next timer is due, or zero if there is none.
	nextTimer time.Time
	// mayUnblockQueue is set by any change that the next scheduler round might act on.
	mayUnblockQueue bool

	nodes  []*node
	people []*person
	jobs   map[string]*job // keyed by instance ID
	open   []*job          // jobs that haven't finished

	services []*service

	queue    queueWatch
	idle     idleWatch
	promises promiseWatch
	result   Result
}

// action is something that the lab has scheduled to do at a simulated time.
type action struct {
	at time.Time
	do func()
}

// Run simulates the configured days, and then continues until all jobs have finished. An error means that the
// simulation itself failed. Problems with berth are reported in Result.Violations.
func Run(ctx context.Context, c Config) (*Result, error) {
	oldGCPercent := debug.SetGCPercent(400) // the state produces a lot of garbage
	defer debug.SetGCPercent(oldGCPercent)

	l, err := newLab(ctx, c)
	for err == nil && !l.isOver() {
		err = l.runNextEvent(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("simulate %s: %w", words.Time(l.now), err)
	}
	return l.conclude(), nil
}

// isOver reports whether the last day has passed and the remaining jobs have finished or run out of overtime.
func (l *lab) isOver() bool {
	if l.now.Before(l.end) {
		return false
	}
	return len(l.open) == 0 || !l.now.Before(l.end.Add(maxOvertime))
}

// runNextEvent advances the clock to the next event, runs everything that's due, and checks the outcome.
func (l *lab) runNextEvent(ctx context.Context) error {
	l.advance(l.nextWakeUp())
	for len(l.agenda) > 0 && !l.agenda[0].at.After(l.now) {
		next := l.agenda[0]
		l.agenda = l.agenda[1:]
		next.do()
	}

	l.tendServices()
	settleErr := l.settle(ctx)
	err := errors.Join(settleErr, l.err, ctx.Err())

	l.watchQueue()
	l.watchIdleGPUs()
	return err
}

// newLab creates the cluster with its nodes and people, and schedules the daily work and the periodic checks.
func newLab(ctx context.Context, c Config) (l *lab, err error) {
	l = &lab{
		Config:   c,
		now:      firstDay,
		end:      firstDay.AddDate(0, 0, c.Days),
		store:    state.New(),
		jobs:     map[string]*job{},
		random:   rand.New(rand.NewPCG(c.Seed, 0)), // #nosec G404 -- repeatable on purpose
		queue:    newQueueWatch(),
		promises: newPromiseWatch(),
		result:   newResult(c),
	}

	l.store.OnEvents(l.readEvents)
	l.leader = leader.New(leader.Config{
		Log:        slog.New(slog.DiscardHandler),
		History:    leader.HistoryConfig{Retention: 90 * day},
		NewCluster: state.InitCluster{ID: "cluster", Name: "lab", Workspace: openWorkspace.id},
		Now:        func() time.Time { return l.now },
		Boottime:   func() time.Duration { return l.now.Sub(firstDay) },
	})

	const term = 1
	l.stepper, err = l.leader.NewStepper(ctx, l, term)
	if err != nil {
		return l, err
	}

	l.must(admin, &state.UpdateCluster{BackupIntervalSeconds: new(int64(0))})
	l.addNodes()
	l.addPeople()
	l.addServices()

	for d := range c.Days {
		l.at(firstDay.AddDate(0, 0, d), func() { l.planDay(d) })
	}

	for w := range l.result.Weeks {
		weekEnd := firstDay.AddDate(0, 0, min(7*(w+1), c.Days))
		l.at(weekEnd, func() { l.measureSizes(&l.result.Weeks[w]) })
	}

	l.every(time.Hour, l.deleteExpiredFiles)
	l.every(time.Hour, l.reviewJobs)
	l.every(3*tick, l.checkOverdueRuns)
	return l, l.err
}

// at schedules do for time t, after any actions already scheduled for that time.
func (l *lab) at(t time.Time, do func()) {
	i := sort.Search(len(l.agenda), func(i int) bool { return l.agenda[i].at.After(t) })
	l.agenda = slices.Insert(l.agenda, i, action{at: t, do: do})
}

func (l *lab) after(d time.Duration, do func()) { l.at(l.now.Add(d), do) }

func (l *lab) every(d time.Duration, do func()) {
	l.after(d, func() {
		do()
		l.every(d, do)
	})
}

// nextWakeUp returns the time of the next event. While runs are queued, the real scheduler runs a round every 20
// seconds. Here it runs one per tick, or one per minute while GPUs are idle for no good reason.
func (l *lab) nextWakeUp() time.Time {
	if !l.agenda[0].at.After(l.now) { // the agenda is never empty, because the periodic checks reschedule themselves
		return l.now
	}

	// Start with the next tick, and move it up for each future event that comes sooner.
	next := l.now.Truncate(tick).Add(tick)
	consider := func(t time.Time) {
		if t.After(l.now) && t.Before(next) {
			next = t
		}
	}

	consider(l.agenda[0].at)
	consider(l.nextTimer)
	consider(state.NextPreemptionEnd(l.View(), l.now))
	if l.idle.needsRounds {
		consider(l.now.Truncate(time.Minute).Add(time.Minute))
	}

	for _, w := range l.queue.runs {
		consider(w.NotBefore)
	}

	for _, s := range l.services {
		// Wake up when the service would become idle, unless a request arrives first.
		if at := l.idleAt(s); !s.hasRequestBy(at) {
			consider(at)
		}
	}

	for v := range l.View().IncomingVolumes() {
		consider(moveTime(v))
	}

	for c := range l.containers() {
		end, _, _ := c.plannedEnd()
		consider(end)
		// The container must stop at paidUntil unless a heartbeat renews its lease. Real nodes send a heartbeat every
		// few seconds, so wake up a minute ahead to send one. That's too early to renew a short lease, so for those,
		// also wake up a second ahead.
		consider(c.paidUntil.Add(-time.Minute))
		if c.paidUntil.Sub(c.startedAt) <= 2*time.Minute {
			consider(c.paidUntil.Add(-time.Second))
		}
	}
	return next
}

// advance moves the clock forward and adds the elapsed time to all totals.
func (l *lab) advance(to time.Time) {
	l.countMoney(to.Sub(l.now))
	if l.now.Before(l.end) {
		l.countGPUHours(to.Sub(l.now).Hours())
		l.serveRequests(to)
	}
	l.now = to
}

// settle alternates between the nodes and the leader until nothing changes. Scheduler rounds take most of the
// simulation's time, so settle runs another leader step only if a run could start or one of the state's timers is due.
func (l *lab) settle(ctx context.Context) error {
	l.syncNodes()
	for range maxSteps {
		l.mayUnblockQueue = false
		l.result.Seen["steps of the leader"]++
		if err := l.stepper.Step(ctx); err != nil {
			return err
		}

		changedByLeader := l.mayUnblockQueue // read it now, because syncNodes may set the field too
		released := l.syncNodes()
		l.nextTimer = l.View().NextTickAt()

		couldStartRun := released || (changedByLeader && l.queuedRunMightFit())
		timerDue := !l.nextTimer.IsZero() && !l.nextTimer.After(l.now)
		if !couldStartRun && !timerDue {
			return nil
		}
	}

	l.violate("the leader never rests", nil, "it still changes the state after %d steps", maxSteps)
	return nil
}

// View implements [leader.Cluster].
func (l *lab) View() state.View { return l.store.View() }

// Propose implements [leader.Cluster].
func (l *lab) Propose(_ context.Context, cmd state.Command, by state.Caller) (state.Result, error) {
	return l.apply(by, cmd)
}

// ProposeAsync implements [leader.Cluster]. It applies cmd immediately. If cmd holds the scheduler's placements,
// ProposeAsync first checks the choice of runs to preempt.
func (l *lab) ProposeAsync(_ context.Context, cmd state.Command, by state.Caller) (applied func() error, err error) {
	if c, ok := cmd.(*state.PlaceRuns); ok {
		changesReservedPlace := func(p state.Placement) bool {
			return p.Suggestion.PlaceReserved != l.View().Run(p.Run).PlaceReserved
		}
		if slices.ContainsFunc(c.Placements, changesReservedPlace) {
			l.mayUnblockQueue = true
		}
		l.checkVictims(c.Placements)
	}

	_, err = l.apply(by, cmd)
	return func() error { return err }, nil
}

// apply applies a command as the next log entry.
func (l *lab) apply(by state.Caller, cmd state.Command) (result state.Result, err error) {
	view := l.View()
	l.leader.Prepare(view, by, cmd)
	cmd, by, err = view.FitToVersion(cmd, by)
	if err != nil {
		return result, err
	}

	entry, err := state.Encode(cmd, by, l.now)
	if err != nil {
		return result, err
	}

	const term = 1 // the same as in newLab, because the leader never changes
	result, err = l.store.ApplyInTerm(view.Index()+1, term, entry)
	if err != nil {
		return result, err
	}
	if result.Err != nil {
		return result, result.Err
	}
	return result, nil
}

// must applies a command, and ends the simulation if it's refused.
func (l *lab) must(by state.Caller, cmd state.Command) {
	if _, err := l.apply(by, cmd); err != nil {
		l.err = errors.Join(l.err, fmt.Errorf("%T: %w", cmd, err))
	}
}

// request applies a person's command and returns "". If the command is refused, request counts the refusal under the
// label what, and returns the error code.
func (l *lab) request(what string, by state.Caller, cmd state.Command) model.Code {
	_, err := l.apply(by, cmd)
	if err == nil {
		return ""
	}

	code := model.CodeOf(err)
	l.result.Refusals[what+": "+string(code)]++
	if code == model.CodeInvalid || code == model.CodeInternal {
		l.err = errors.Join(l.err, fmt.Errorf("%s: %w", what, err))
	}
	return code
}

// newID returns an ID that sorts by time, like those that the leader generates.
func (l *lab) newID() string {
	l.ids++
	ms := l.now.UnixMilli()
	return fmt.Sprintf("%08x-%04x-7000-8000-%012x", ms>>16, ms&0xffff, l.ids)
}
