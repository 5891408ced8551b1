package simulate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/scheduler"
	"berth/state"
)

// MonthResult says how long the people of a lab have waited, and how many GPUs were idle meanwhile.
type MonthResult struct {
	Hosts    int     `json:"hosts"`
	GPUHours float64 `json:"gpu_hours"` // used by runs
	// IdleGPUHours is the time of free GPUs on which waiting runs would have fitted.
	IdleGPUHours float64 `json:"idle_gpu_hours"`
	// UnfitGPUHours is the time of the other free GPUs while runs waited: these runs needed more GPUs on one host.
	UnfitGPUHours float64 `json:"unfit_gpu_hours"`
	People        []Waits `json:"people"`
	Kinds         []Waits `json:"kinds"`    // by kind of work
	Restarts      Waits   `json:"restarts"` // of stopped notebooks, including the moves of their disks
	Moves         int     `json:"moves"`
}

// Waits has the waits of the runs of one person, or of one kind of work.
type Waits struct {
	Name         string  `json:"name"`
	Runs         int     `json:"runs"`
	GPUHours     float64 `json:"gpu_hours"`
	MeanHours    float64 `json:"mean_wait_hours"`
	LongestHours float64 `json:"longest_wait_hours"`
	LongWaits    int     `json:"waits_over_one_hour"`
	// LongestWithoutGPUHours is the longest time in which a person had waiting runs, and no active run.
	LongestWithoutGPUHours float64 `json:"longest_without_gpu_hours,omitempty"`
}

func (w *Waits) addRun(work *labWork, waited time.Duration) {
	w.Runs++
	if waited > time.Hour {
		w.LongWaits++
	}
	w.GPUHours += float64(work.gpus) * work.duration.Hours()
	w.MeanHours += (waited.Hours() - w.MeanHours) / float64(w.Runs)
	w.LongestHours = max(w.LongestHours, waited.Hours())
}

const (
	gpusPerHost = 8
	// roundInterval is the longest time between two rounds of the scheduler while runs wait beside free GPUs. Some
	// rules of the scheduler depend on the time.
	roundInterval = 5 * time.Minute
	// maxOvertime is how long after the last submission runs may still wait.
	maxOvertime = 60 * 24 * time.Hour
	// labWorkspace is the id of the default workspace.
	labWorkspace = "default"
)

// lab is the real state and the real scheduler, with simulated hosts, people and time. Processes start at once.
type lab struct {
	store   *state.Store
	index   uint64 // of the last log entry
	now     time.Time
	err     error // of all refused log entries
	loop    *scheduler.Loop
	free    map[string]int      // GPUs by host
	waiting map[string]*labWork // by run
	active  []labRun            // sorted by end

	stopped   map[string][]*model.Run // by person: the last runs of stopped notebooks
	pinsDisks bool

	result     MonthResult
	waits      map[string]*Waits        // by person and by kind of work
	withoutGPU map[string]time.Duration // by person: how long the present wait without an active run is
}

type labRun struct {
	*model.Run
	end time.Time
}

// Month simulates some days of a lab with 15 people in one workspace, and goes on until all runs have ended. The same
// arguments give the same work, whatever the scheduler decides. With pinsDisks, people restart notebooks with --on.
func Month(ctx context.Context, hosts, days int, seed uint64, pinsDisks bool) (*MonthResult, error) {
	l := newLab(hosts)
	l.pinsDisks = pinsDisks
	work := planWork(hosts, days, seed)
	giveUp := monthStart.AddDate(0, 0, days).Add(maxOvertime)
	for submitted := 0; submitted < len(work) || len(l.waiting)+len(l.active) > 0; {
		next := l.nextEvent(giveUp)
		if submitted < len(work) && work[submitted].at.Before(next) {
			next = work[submitted].at
		}
		if next.Equal(giveUp) {
			return nil, fmt.Errorf("%d runs still wait %s after the month", len(l.waiting), maxOvertime)
		}
		l.advance(next)
		l.endMoves()
		l.endRuns()
		for ; submitted < len(work) && !work[submitted].at.After(l.now); submitted++ {
			l.submit(submitted, &work[submitted])
		}
		if err := errors.Join(l.schedule(ctx), l.err, ctx.Err()); err != nil {
			return nil, fmt.Errorf("simulate %s: %w", words.Time(l.now), err)
		}
	}
	for _, name := range labPeople {
		l.result.People = append(l.result.People, *l.waits[name])
		l.result.GPUHours += l.waits[name].GPUHours
	}
	for _, name := range workKinds {
		l.result.Kinds = append(l.result.Kinds, *l.waits[name])
	}
	return &l.result, nil
}

func newLab(hosts int) *lab {
	l := &lab{store: state.New(), now: monthStart, result: MonthResult{Hosts: hosts, Restarts: Waits{Name: "restart of a notebook"}},
		stopped: map[string][]*model.Run{},
		free:    map[string]int{}, waiting: map[string]*labWork{}, waits: map[string]*Waits{}, withoutGPU: map[string]time.Duration{}}
	l.loop = &scheduler.Loop{Cluster: l, Planner: scheduler.NewPlanner(), Log: slog.New(slog.DiscardHandler)}
	l.apply(model.RoleSystem, "system", &state.InitCluster{ID: "cluster", Name: "lab", Workspace: labWorkspace})
	for _, name := range slices.Concat(labPeople, workKinds) {
		l.waits[name] = &Waits{Name: name}
	}
	for _, name := range labPeople {
		l.apply(model.RoleClusterAdmin, "root", &state.SetMember{Workspace: labWorkspace, User: name, Role: model.RoleMember, New: true})
	}
	l.apply(model.RoleClusterAdmin, "root", &state.UpdateCluster{CopyIntervalSeconds: new(int64(0))})
	// Only GPUs limit the runs, whatever the default of the limit is.
	l.apply(model.RoleClusterAdmin, "root", &state.UpdateWorkspace{ID: labWorkspace, Limits: model.LimitChanges{MaxConcurrentRuns: model.Some(int64(10_000))}})
	for h := range hosts {
		name := fmt.Sprint("host", h+1)
		devices := &gpu.Inventory{Source: "simulated"}
		for i := range gpusPerHost {
			devices.Devices = append(devices.Devices,
				gpu.Info{UUID: fmt.Sprintf("%s-%d", name, i), Index: i, Minor: int64(i), Type: "H100", Model: "H100", MemoryMiB: 80_000})
		}
		facts := &model.NodeFacts{Name: name, BootID: "boot", CPUMilli: 128_000, MemoryMiB: 1 << 20, StorageMiB: 1 << 24, GPUSource: "simulated"}
		l.report(name, &model.Report{Facts: facts, Devices: devices, Ready: &model.Readiness{Ready: true}})
		l.free[name] = gpusPerHost
	}
	return l
}

// apply applies a command as the next log entry.
func (l *lab) apply(role model.Role, principal string, cmd state.Command) {
	entry, err := state.Encode(cmd, state.Caller{Role: role, Principal: principal}, l.now)
	if err == nil {
		l.index++
		var result state.Result
		if result, err = l.store.ApplyInTerm(l.index, 1, entry); result.Err != nil {
			err = result.Err
		}
	}
	if err != nil {
		l.err = errors.Join(l.err, fmt.Errorf("%T: %w", cmd, err))
	}
}

func (l *lab) report(host string, r *model.Report) {
	r.Node, r.Stamp = host, model.BootTimestamp{BootID: "boot", BoottimeMS: 1 + l.now.Sub(monthStart).Milliseconds()}
	l.apply(model.RoleNode, host, &state.Report{Report: *r})
}

// View implements [scheduler.Cluster].
func (l *lab) View() state.View { return l.store.View() }

// RenewLeases implements [scheduler.Cluster]. Without budgets no lease ends a run, and each run is charged at its end.
func (l *lab) RenewLeases(context.Context) error { return nil }

// ProposePlacements implements [scheduler.Cluster].
func (l *lab) ProposePlacements(_ context.Context, placements []state.Placement) (applied func() error, err error) {
	l.apply(model.RoleSystem, "system", &state.PlaceRuns{Placements: placements})
	return func() error { return nil }, nil
}

// nextEvent returns when the next run or move ends or the next round is due, whichever is first, but no time after latest.
func (l *lab) nextEvent(latest time.Time) time.Time {
	times := []time.Time{latest}
	if len(l.active) > 0 {
		times = append(times, l.active[0].end)
	}
	for v := range l.View().Arrivals() {
		times = append(times, arrivalTime(v))
	}
	if len(l.waiting) > 0 && l.freeGPUs() > 0 {
		times = append(times, l.now.Add(roundInterval))
	}
	return slices.MinFunc(times, time.Time.Compare)
}

func (l *lab) freeGPUs() (sum int) {
	for _, free := range l.free {
		sum += free
	}
	return sum
}

// advance moves the clock, and measures idle GPUs and waits until then.
func (l *lab) advance(to time.Time) {
	passed := to.Sub(l.now)
	l.now = to
	var sizes [gpusPerHost + 1]int // number of waiting runs by their GPUs
	isWithoutGPU := map[string]bool{}
	for _, work := range l.waiting {
		sizes[work.gpus]++
		isWithoutGPU[work.person] = true
	}
	for _, run := range l.active {
		delete(isWithoutGPU, run.User)
	}
	maps.DeleteFunc(l.withoutGPU, func(person string, _ time.Duration) bool { return !isWithoutGPU[person] })
	for person := range isWithoutGPU {
		l.withoutGPU[person] += passed
		w := l.waits[person]
		w.LongestWithoutGPUHours = max(w.LongestWithoutGPUHours, l.withoutGPU[person].Hours())
	}
	if len(l.waiting) > 0 {
		usable := usableGPUs(slices.Sorted(maps.Values(l.free)), sizes)
		l.result.IdleGPUHours += float64(usable) * passed.Hours()
		l.result.UnfitGPUHours += float64(l.freeGPUs()-usable) * passed.Hours()
	}
}

// usableGPUs returns how many of the free GPUs of the hosts the waiting runs could fill. All sizes are powers of two,
// so placing the largest runs first gives the best result.
func usableGPUs(free []int, sizes [gpusPerHost + 1]int) (usable int) {
	for size := gpusPerHost; size > 0; size-- {
		for host := range free {
			runs := min(sizes[size], free[host]/size)
			sizes[size] -= runs
			free[host] -= runs * size
			usable += runs * size
		}
	}
	return usable
}

func (l *lab) submit(number int, work *labWork) {
	name := fmt.Sprintf("%06d", number)
	c := &state.CreateInstance{ID: "instance-" + name, Run: "run-" + name, Workspace: labWorkspace, Name: work.person + "-" + name,
		Kind: model.KindJob, Start: true, Spec: model.RunSpec{Image: "demo", Stoppable: true},
		Resources: model.Resources{GPUCount: work.gpus, CPUMilli: 8000 * int64(work.gpus), MemoryMiB: 65_536 * int64(work.gpus)}}
	c.Spec.MaxDuration = int64(work.limit.Seconds())
	if work.kind == kindNotebook {
		c.Kind, c.Spec.VolumePath, c.Resources.StorageMiB = model.KindInteractive, "/data", diskMiB
	}
	if work.kind != kindNotebook || !l.restartNotebook(c.Run, work) {
		l.apply(model.RoleMember, work.person, c)
	}
	l.waiting[c.Run] = work
}

// schedule does the work of the leader until the scheduler has nothing more to propose, and starts the placed runs.
func (l *lab) schedule(ctx context.Context) error {
	if due := l.View().NextSweepAt(); !due.IsZero() && !due.After(l.now) {
		l.apply(model.RoleSystem, "system", &state.Sweep{})
	}
	const maxRounds = 100
	for range maxRounds {
		proposed, err := l.loop.RunOnce(ctx, l.View(), l.now)
		if err != nil || len(proposed) == 0 {
			return err
		}
		for i := range proposed {
			if run := l.View().Run(proposed[i].Run); run.Phase == model.PhaseAssigned {
				l.start(run)
			}
		}
	}
	return fmt.Errorf("the scheduler still has proposals after %d rounds", maxRounds)
}

func (l *lab) start(run *model.Run) {
	work := l.waiting[run.ID]
	delete(l.waiting, run.ID)
	start := l.now.Add(l.moveTime(run))
	if start.Equal(l.now) {
		l.reportRunning(run)
	}
	l.free[run.Node] -= work.gpus
	l.active = append(l.active, labRun{run, start.Add(work.duration)})
	slices.SortFunc(l.active, func(a, b labRun) int { return cmp.Or(a.end.Compare(b.end), cmp.Compare(a.ID, b.ID)) })
	l.waits[work.person].addRun(work, start.Sub(work.at))
	l.waits[work.kind].addRun(work, start.Sub(work.at))
	if work.isRestart {
		l.result.Restarts.addRun(work, start.Sub(work.at))
	}
}

func (l *lab) reportRunning(run *model.Run) {
	l.report(run.Node, &model.Report{Runs: []model.RunReport{{Run: run.ID, Epoch: run.Epoch, Phase: model.PhaseRunning}}})
}

// endRuns reports the ends of the runs whose work is done.
func (l *lab) endRuns() {
	for ; len(l.active) > 0 && !l.active[0].end.After(l.now); l.active = l.active[1:] {
		run := l.active[0]
		r := &model.Report{Runs: []model.RunReport{{Run: run.ID, Epoch: run.Epoch, Phase: model.PhaseSucceeded, Reason: model.ReasonExited,
			LivedMS: l.now.Sub(run.Times.Assigned).Milliseconds()}}}
		for _, d := range run.Devices {
			r.Released = append(r.Released, model.DeviceRelease{Device: d.UUID, Run: run.ID, Epoch: run.Epoch})
		}
		l.report(run.Node, r)
		l.free[run.Node] += len(run.Devices)
		l.keepDisk(run.Run)
	}
}
