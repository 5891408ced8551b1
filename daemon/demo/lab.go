package demo

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	mathrand "math/rand/v2"
	"slices"
	"time"

	"berth/api"
	"berth/api/server"
	"berth/cluster/gpuhistory"
	"berth/cluster/leader"
	"berth/daemon"
	"berth/daemon/demo/simhost"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

const (
	day = 24 * time.Hour
	// past is the length of the history at the start of the demo.
	past = 14 * day
	// historyRetention keeps that history, with room for a long visit.
	historyRetention = 40 * day
	// longestStep is shorter than a lease (the time that a run may live until the leader renews it), so that no lease
	// ends between two steps.
	longestStep = model.DefaultLeaseDuration / 2
	// liveStep is the time between two steps in the present.
	liveStep = time.Second
	// measureInterval is the time between two samples for the history.
	measureInterval = 5 * time.Second
	// clockLead is how far the clock may go on after a step. After the computer has slept, the clock waits for the
	// simulation of the missed time.
	clockLead = 5 * time.Second
)

// lab is the cluster of the demo with its simulated hosts and people. It is a discrete-event simulation: it begins two
// weeks before the start of the demo (the opening), jumps from event to event until the present, and then follows the
// wall clock. People act at random (routine.go) or by a script (script.go). Only one goroutine moves the lab forward.
type lab struct {
	cluster    *memoryCluster
	api        *server.API
	leader     *leader.Stepper
	opening    time.Time // when the demo was started; the times of the script count from here
	now        time.Time // of the latest step
	visitorKey string

	history    *gpuhistory.Store
	recordedAt time.Time // the history has the load until this whole minute
	measuredAt time.Time // of the latest samples in the history

	transfersAt time.Time // of the latest search for due moves and backups

	agenda   []plannedAction  // sorted by time
	works    map[string]*work // by instance
	random   *mathrand.Rand
	numbers  map[string]int // the latest number that was appended to each name of a random run
	failures error          // of actions before the opening
}

// plannedAction is a future action of a person or a host.
type plannedAction struct {
	at  time.Time
	act func(context.Context) error
}

// newLab returns the lab at the beginning of its history.
func newLab(ctx context.Context, config api.Config, wall func() time.Time) (l *lab, err error) {
	c := &memoryCluster{clock: clock{wall: wall}, store: state.New(), version: config.Version}
	rand.Read(c.secret[:]) // never fails, as documented
	l = &lab{
		cluster: c,
		opening: wall().UTC().Truncate(time.Second),
		works:   map[string]*work{},
		numbers: map[string]int{},
		random:  mathrand.New(mathrand.NewPCG(1, 2)),
	} // #nosec G404 -- made-up work

	founding := l.opening.Add(-past)
	l.setTime(founding)
	l.history = gpuhistory.New()
	l.recordedAt = founding.Truncate(time.Minute)
	lead := daemon.NewLeader("demo", leader.Config{
		Log:      slog.New(slog.DiscardHandler),
		History:  leader.HistoryConfig{Retention: historyRetention},
		Now:      c.clock.now,
		Boottime: func() time.Duration { return c.clock.now().Sub(founding) },
	})

	c.prepare = lead.Prepare
	if l.leader, err = lead.NewStepper(ctx, c, term); err != nil {
		return nil, err
	}

	for i, h := range hosts {
		host, err := simhost.Boot(ctx, simhost.Config{
			ID:        fmt.Sprintf("01900000-0000-7000-8000-%012d", i+1),
			Name:      h.name,
			GPUs:      h.gpus,
			Version:   config.Version,
			Images:    []string{jobImage, notebookImage},
			Address:   fmt.Sprintf("192.0.2.%d", i+1),
			Cluster:   c,
			Now:       c.clock.now,
			Heartbeat: lead.RecordHeartbeat,
			ProgramOf: l.programOf,
			Hosts:     func() []*simhost.Host { return c.hosts },
		})

		if err != nil {
			return nil, err
		}
		c.hosts = append(c.hosts, host)
	}

	config.Cluster = c
	config.NodeID = c.hosts[0].ID
	config.Now = c.clock.now
	config.GPUHistory = l.history
	config.IsDemo = true
	config.Metrics = c.metricsHandler()
	if l.api, err = daemon.NewAPI(config); err != nil {
		return nil, err
	}

	l.planScript()
	l.plan(founding, l.doRoutine)
	return l, l.setUp(ctx)
}

func (l *lab) setTime(at time.Time) {
	l.now = at
	l.cluster.clock.limit.Store(at.UnixMicro())
}

// plan adds an action to the agenda. Actions with the same time keep their order.
func (l *lab) plan(at time.Time, act func(context.Context) error) {
	l.agenda = append(l.agenda, plannedAction{at, act})
	slices.SortStableFunc(l.agenda, func(a, b plannedAction) int { return a.at.Compare(b.at) })
}

// runInRealTime keeps the lab in the present until ctx ends. A request of the visitor is followed by a step at once.
func (l *lab) runInRealTime(ctx context.Context) error {
	for ctx.Err() == nil {
		if err := l.catchUp(ctx); err != nil {
			return err
		}
		waiting, cancel := context.WithTimeout(ctx, liveStep)
		_ = l.cluster.View().Wait(waiting, state.TopicRuns, state.TopicDevices) // the next step finds out what has changed
		cancel()
	}
	return nil
}

// catchUp simulates all time until the present, in steps from one event to the next.
func (l *lab) catchUp(ctx context.Context) error {
	for present := false; !present; {
		next := l.nextEvent()
		wall := l.cluster.clock.wall().UTC()
		present = !next.Before(wall)
		if present {
			next = wall
		}

		l.setTime(slices.MaxFunc([]time.Time{next, l.cluster.clock.now()}, time.Time.Compare))
		if err := errors.Join(l.step(ctx), l.failures, ctx.Err()); err != nil {
			return fmt.Errorf("simulate lab at %s: %w", words.Time(l.now), err)
		}
		l.record(ctx, present)
	}

	l.cluster.clock.limit.Store(l.now.Add(clockLead).UnixMicro())
	return nil
}

// record writes the history of the GPUs: the past in pieces of a day, the present from samples.
func (l *lab) record(ctx context.Context, present bool) {
	view := l.cluster.View()
	minute := l.now.Truncate(time.Minute)
	l.history.Observe(view, l.now)
	if minute.Sub(l.recordedAt) >= day || present && minute.After(l.recordedAt) {
		for _, h := range l.cluster.hosts {
			h.Record(l.history, l.recordedAt, minute)
		}
		l.recordedAt = minute
	}

	if present && l.now.Sub(l.measuredAt) >= measureInterval {
		for _, h := range l.cluster.hosts {
			samples, _ := h.Samples(ctx) // a simulated host always answers
			l.history.AddSamples(view, h.ID, samples, l.now)
		}
		l.measuredAt = l.now
	}
}

func (l *lab) nextEvent() time.Time {
	next := l.now.Add(longestStep)
	candidates := []time.Time{l.cluster.View().NextTickAt(), l.agenda[0].at} // the routine always has a planned action
	for _, h := range l.cluster.hosts {
		candidates = append(candidates, h.NextEvent())
	}
	for _, at := range candidates {
		if at.After(l.now) && at.Before(next) {
			next = at
		}
	}
	return next
}

// step lets people, hosts and leader act. The hosts act twice, so that placed runs start at once.
func (l *lab) step(ctx context.Context) error {
	l.runDueActions(ctx)
	l.transferVolumes(ctx)
	return errors.Join(l.stepHosts(ctx), l.placeScriptedRuns(ctx), l.leader.Step(ctx), l.stepHosts(ctx))
}

func (l *lab) stepHosts(ctx context.Context) (err error) {
	for _, h := range l.cluster.hosts {
		err = errors.Join(err, h.Step(ctx))
	}
	return err
}

// runDueActions runs the actions that are due. After the opening, the cluster may refuse an action, because the visitor may have
// changed anything.
func (l *lab) runDueActions(ctx context.Context) {
	for !l.agenda[0].at.After(l.now) {
		due := l.agenda[0]
		l.agenda = l.agenda[1:]
		err := due.act(ctx)
		if l.now.Before(l.opening) {
			l.failures = errors.Join(l.failures, err)
		} else if err != nil {
			l.api.Log.Debug("simulated user action rejected", "error", err)
		}
	}
}
