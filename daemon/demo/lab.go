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

	// pastLength is how much history the lab has when the demo starts.
	pastLength = 14 * day

	// historyRetention is how long finished runs are kept. It's long enough that the simulated past isn't pruned, even
	// if the demo is left running.
	historyRetention = 40 * day

	// longestStep is the most that simulated time advances in one step. It's shorter than a lease (the time that a run
	// may continue before the leader renews it), so that no lease expires between steps.
	longestStep = model.DefaultLeaseDuration / 2

	// liveStep is the time between steps once the simulation has reached the present.
	liveStep = time.Second

	// measureInterval is the time between the samples that are added to the GPU history.
	measureInterval = 5 * time.Second

	// clockLead is how far the clock may run ahead of the last step. After the computer has been asleep, this holds the
	// clock back until the missed time has been simulated.
	clockLead = 5 * time.Second
)

// lab is the demo's cluster, with its simulated nodes and users.
//
// It's a discrete-event simulation. The opening is the moment when the demo was started, and the visitor is the real
// person who is trying it. The simulation starts two weeks before the opening, jumps from event to event until it
// reaches the present, and then follows the wall clock.
//
// The fictional users follow either the routine, which submits random work (routine.go), or a fixed script (script.go).
// Only one goroutine may advance the lab.
type lab struct {
	cluster    *memoryCluster
	api        *server.API
	leader     *leader.Stepper // the real leader and scheduler, run one step at a time
	opening    time.Time       // when the demo was started; times in the script are relative to this
	now        time.Time       // the simulated time of the latest step
	visitorKey string          // the visitor's API key

	history    *gpuhistory.Store
	recordedAt time.Time // the whole minute up to which GPU load has been added to history
	measuredAt time.Time // when samples were last added to history

	volumesScannedAt time.Time // when the lab last looked for moves and backups that are due

	agenda     []plannedAction  // sorted by time; never empty, because the routine always plans its next action
	works      map[string]*work // what the fictional users have submitted, keyed by instance ID
	random     *mathrand.Rand
	lastSuffix map[string]int // the last numeric suffix that the routine used for each name, such as 3 for "bert-3"
	failures   error          // errors from actions that ran before the opening
}

// plannedAction is something that a user or a node will do at a given time.
type plannedAction struct {
	at  time.Time
	act func(context.Context) error
}

// newLab returns the lab as it was at the start of its history.
func newLab(ctx context.Context, config api.Config, wall func() time.Time) (l *lab, err error) {
	c := &memoryCluster{clock: clock{wall: wall}, store: state.New(), version: config.Version}
	rand.Read(c.secret[:]) // documented to never fail

	l = &lab{
		cluster:    c,
		opening:    wall().UTC().Truncate(time.Second),
		works:      map[string]*work{},
		lastSuffix: map[string]int{},
		random:     mathrand.New(mathrand.NewPCG(1, 2)),
	} // #nosec G404 -- made-up work

	founding := l.opening.Add(-pastLength)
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

	for i, spec := range nodes {
		node, err := simhost.Boot(ctx, simhost.Config{
			ID:        fmt.Sprintf("01900000-0000-7000-8000-%012d", i+1),
			Name:      spec.name,
			GPUs:      spec.gpus,
			Version:   config.Version,
			Images:    []string{jobImage, notebookImage},
			Address:   fmt.Sprintf("192.0.2.%d", i+1),
			Cluster:   c,
			Now:       c.clock.now,
			Heartbeat: lead.RecordHeartbeat,
			ProgramOf: l.programOf,
			Nodes:     func() []*simhost.Host { return c.nodes },
		})
		if err != nil {
			return nil, err
		}
		c.nodes = append(c.nodes, node)
	}

	config.Cluster = c
	config.NodeID = c.nodes[0].ID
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

// setTime sets the simulated time, and keeps the cluster's clock from passing it.
func (l *lab) setTime(at time.Time) {
	l.now = at
	l.cluster.clock.limit.Store(at.UnixMicro())
}

// plan adds an action to the agenda. Actions planned for the same time run in the order in which they were added.
func (l *lab) plan(at time.Time, act func(context.Context) error) {
	l.agenda = append(l.agenda, plannedAction{at, act})
	slices.SortStableFunc(l.agenda, func(a, b plannedAction) int { return a.at.Compare(b.at) })
}

// runInRealTime keeps the lab in step with the wall clock until ctx is done.
func (l *lab) runInRealTime(ctx context.Context) error {
	for ctx.Err() == nil {
		if err := l.catchUp(ctx); err != nil {
			return err
		}

		// Wake up early if runs or devices change, so that the visitor's requests take effect immediately.
		// It doesn't matter why the wait ended, since the next step finds out what changed.
		waitCtx, cancel := context.WithTimeout(ctx, liveStep)
		_ = l.cluster.View().Wait(waitCtx, state.TopicRuns, state.TopicDevices)
		cancel()
	}
	return nil
}

// catchUp advances the simulation from event to event until it reaches the present.
func (l *lab) catchUp(ctx context.Context) error {
	caughtUp := false
	for !caughtUp {
		next := l.nextEvent()
		wall := l.cluster.clock.wall().UTC()
		caughtUp = !next.Before(wall)
		if caughtUp {
			next = wall
		}

		// The clock may have run ahead of the last step, and must not go backward.
		if now := l.cluster.clock.now(); now.After(next) {
			next = now
		}
		l.setTime(next)

		stepErr := l.step(ctx)
		if err := errors.Join(stepErr, l.failures, ctx.Err()); err != nil {
			return fmt.Errorf("simulate lab at %s: %w", words.Time(l.now), err)
		}
		l.recordGPUHistory(ctx, caughtUp)
	}

	// Let the clock keep running until the next step.
	l.cluster.clock.limit.Store(l.now.Add(clockLead).UnixMicro())
	return nil
}

// recordGPUHistory updates the GPU history. While the lab is simulating the past, it adds the GPUs' load a day at a
// time. Once the lab has caught up with the present, it adds the load every minute, and takes samples as well.
func (l *lab) recordGPUHistory(ctx context.Context, caughtUp bool) {
	view := l.cluster.View()
	l.history.Observe(view, l.now)

	minute := l.now.Truncate(time.Minute)
	unrecorded := minute.Sub(l.recordedAt)
	if unrecorded >= day || (caughtUp && unrecorded > 0) {
		for _, node := range l.cluster.nodes {
			node.Record(l.history, l.recordedAt, minute)
		}
		l.recordedAt = minute
	}

	if caughtUp && l.now.Sub(l.measuredAt) >= measureInterval {
		for _, node := range l.cluster.nodes {
			samples, _ := node.Samples(ctx) // never fails on a simulated node
			l.history.AddSamples(view, node.ID, samples, l.now)
		}
		l.measuredAt = l.now
	}
}

// nextEvent returns the time of the next step: when something is next due, but no more than longestStep from now.
func (l *lab) nextEvent() time.Time {
	next := l.now.Add(longestStep)
	candidates := []time.Time{l.cluster.View().NextTickAt(), l.agenda[0].at}
	for _, node := range l.cluster.nodes {
		candidates = append(candidates, node.NextEvent())
	}
	for _, at := range candidates {
		if at.After(l.now) && at.Before(next) {
			next = at
		}
	}
	return next
}

// step lets the users, the nodes and the leader act at the current simulated time.
func (l *lab) step(ctx context.Context) error {
	l.runDueActions(ctx)
	l.transferVolumes(ctx)

	reportErr := l.stepNodes(ctx)
	placeErr := l.placeScriptedRuns(ctx)
	leaderErr := l.leader.Step(ctx)
	startErr := l.stepNodes(ctx) // again, so that the runs that were just placed start immediately
	return errors.Join(reportErr, placeErr, leaderErr, startErr)
}

func (l *lab) stepNodes(ctx context.Context) (err error) {
	for _, node := range l.cluster.nodes {
		err = errors.Join(err, node.Step(ctx))
	}
	return err
}

// runDueActions runs the actions that are due. Before the opening, a rejected action is a bug in the demo and is added
// to l.failures. Afterward, rejections are expected, because the visitor may have changed anything.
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
