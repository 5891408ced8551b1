package demo

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"berth/daemon/demo/simhost"
	"berth/model"
	"berth/state"
)

// For the last 30 hours before the demo starts (the opening), users follow a script instead of submitting random work
// (the routine). That way, every visitor finds the same situation: an idle notebook, a broken GPU, a hyperparameter
// sweep, a sleeping service and a queue. Times in the script are in hours relative to the opening.
const (
	scriptStart = -30 * time.Hour

	// routineEnd is when the routine stops submitting work. It leaves an hour for the last runs to finish before the
	// script needs their GPUs.
	routineEnd = scriptStart - time.Hour

	// routineResumption is when the routine starts again. It gives the visitor some time to look around first.
	routineResumption = 20 * time.Minute
)

// hours converts a number of hours to a duration, rounded to the second.
func hours(h float64) time.Duration { return time.Duration(h * float64(time.Hour)).Round(time.Second) }

// gpuRange is an inclusive range of GPU indexes on one node. node is an index into nodes.
type gpuRange struct{ node, first, last int }

// scene is a scripted run that is pinned to specific GPUs.
type scene struct {
	gpuRange
	from, to    float64 // in hours relative to the opening
	owner, name string
	pattern     simhost.Pattern

	// idle lists the idle periods as alternating start and end times, in hours relative to the opening. If the last
	// period has no end time, the run stays idle.
	idle []float64
}

// Short names for the patterns of GPU load.
const (
	train    = simhost.Training
	serve    = simhost.Varying
	notebook = simhost.Interactive
)

var scenes = []scene{
	{gpuRange{0, 0, 3}, -30, -20.1, "petrel", "diffusion-base", train, nil},
	{gpuRange{0, 4, 5}, -27, -21.4, "auk", "eval-3b", serve, nil},
	{gpuRange{0, 6, 6}, -29, -20, "gull", "debug", notebook, []float64{-23.2}},
	{gpuRange{0, 7, 7}, -26, -22.8, "wigeon", "probe", train, nil},
	{gpuRange{0, 0, 7}, -19.6, 3.1, "curlew", "pretrain-7b", train, nil},
	{gpuRange{1, 0, 0}, -30, -14, "osprey", "distil", train, nil},
	{gpuRange{1, 0, 0}, -9.5, 2.5, visitor, "scratch", notebook, []float64{-6.4, -5.7, -2.3}},
	{gpuRange{1, 1, 2}, -28, -7.1, "eider", "unet-3d", train, nil},
	{gpuRange{1, 3, 4}, -29, -14.9, "skua", "asr-small", train, nil},
	{gpuRange{1, 3, 3}, -13.4, -6.9, "grebe", "notes", notebook, []float64{-11.8}},
	{gpuRange{1, 5, 5}, -26, -15.2, "knot", "rl-baseline", serve, nil},
	{gpuRange{1, 6, 6}, -27, -14.3, "puffin", "render", train, nil},
	{gpuRange{1, 5, 6}, -13.2, 5.4, "petrel", "diffusion-ft", train, nil},
	{gpuRange{1, 7, 7}, -29, -2, "auk", "eval-7b", train, nil}, // fails with its GPU
	{gpuRange{2, 0, 1}, -28, -17.1, "knot", "rl-agent", serve, nil},
	{gpuRange{2, 0, 1}, -16.2, 2.4, "knot", "rl-agent-2", serve, nil},
	{gpuRange{2, 2, 2}, -26, -18.3, "grebe", "figures", notebook, nil},
	{gpuRange{2, 2, 2}, -15.1, -1.2, "dunlin", "labels", serve, nil},
	{gpuRange{2, 3, 3}, -20.2, -4.1, visitor, "vit-base", train, nil},
	{gpuRange{2, 4, 4}, -28, -16.4, "gull", "devbox", notebook, []float64{-21.5}},
	{gpuRange{2, 4, 4}, -5.1, 6.9, "gull", "devbox", notebook, nil},
	{gpuRange{2, 5, 5}, -29, -9.8, "wigeon", "ablation", train, nil},
	{gpuRange{2, 5, 5}, -5.6, 6.4, "grebe", "figures", notebook, []float64{-3.7}},
	{gpuRange{2, 6, 7}, -28, -10.5, "puffin", "render-4k", train, nil},
	{gpuRange{2, 6, 6}, -9.8, -2.2, "wigeon", "probe-2", train, nil},
}

// notebookLimit is the max duration of every notebook.
const notebookLimit = 12 * time.Hour

// work returns the work to submit for the scene.
func (s *scene) work() *work {
	gpus := s.last - s.first + 1
	w := newJob(s.owner, s.name, gpus, nodeGPUTypes[s.node], hours(s.to-s.from))
	w.place = &s.gpuRange
	w.program.Pattern = s.pattern

	// Convert the idle times, which are relative to the opening, to offsets from the start of the run.
	for span := range slices.Chunk(s.idle, 2) {
		idle := simhost.Span{From: hours(span[0] - s.from), To: simhost.Forever}
		if len(span) == 2 {
			idle.To = hours(span[1] - s.from)
		}
		w.program.Idle = append(w.program.Idle, idle)
	}

	if w.isNotebook() {
		w.maxDuration = notebookLimit
	}
	return w
}

// newJob returns a training job that runs for length. Its max duration is slightly longer, rounded to a quarter hour.
func newJob(owner, name string, gpus int, gpuType string, length time.Duration) *work {
	const quarter = 15 * time.Minute
	return &work{
		owner:       owner,
		name:        name,
		gpus:        gpus,
		gpuType:     gpuType,
		maxDuration: (length + quarter + time.Minute).Truncate(quarter),
		program:     simhost.Program{Pattern: train, Length: length},
	}
}

// newSweep returns a hyperparameter sweep over learning rates and weight decays. atOnce limits how many of its jobs run
// at the same time. It uses the job array syntax, in which "%4" means at most four.
func newSweep(owner, name, gpuType string, length time.Duration, atOnce string, rates, decays []string) *work {
	w := newJob(owner, name, 1, gpuType, length)
	w.sweep = &model.ArraySpec{
		Indexes: atOnce,
		Sweep:   []model.SweepParameter{{Name: "weight_decay", Values: decays}, {Name: "lr", Values: rates}},
	}
	return w
}

// planScript adds the script's actions to the agenda.
func (l *lab) planScript() {
	at := func(h float64, act func(context.Context) error) {
		l.plan(l.opening.Add(hours(h)), act)
	}
	submit := func(h float64, w *work) {
		at(h, func(ctx context.Context) error { return l.submit(ctx, w) })
	}

	for i := range scenes {
		submit(scenes[i].from, scenes[i].work())
	}

	// Two sweeps: an old one, and one that is still running at the opening.
	oldSweep := newSweep(visitor, "vit-sweep", a100, 50*time.Minute, "%3",
		[]string{"1e-4", "3e-4", "1e-3"}, []string{"0.01", "0.05", "0.1"})
	submit(-62, oldSweep)
	sweep := newSweep("plover", "lr-sweep", h100, 68*time.Minute, "%4",
		[]string{"1e-4", "2e-4", "3e-4", "6e-4", "1e-3", "2e-3"}, []string{"0", "0.01", "0.05", "0.1", "0.2"})
	sweep.place = &gpuRange{1, 1, 4}
	submit(-5.7, sweep)

	// A queue for the H100s.
	submit(-3.4, newJob("heron", "pretrain-13b", 8, h100, hours(17.8)))
	submit(-1.9, newJob("osprey", "distil-2", 1, h100, hours(5.8)))
	submit(-0.9, newJob(visitor, "vit-large", 1, h100, hours(7.4)))
	submit(-0.5, newJob("skua", "asr-large", 2, h100, hours(8.2)))

	// A job that starts while the visitor is watching.
	submit(0.05, newJob("eider", "unet-eval", 1, a100, hours(0.6)))

	// A service that goes to sleep and is woken twice.
	submit(-10, &work{
		owner:   visitor,
		name:    "chat",
		gpus:    1,
		gpuType: a100,
		place:   &gpuRange{2, 7, 7},
		program: simhost.Program{
			Pattern: simhost.Serving,
			Idle:    []simhost.Span{{From: hours(1.4), To: simhost.Forever}},
		},
	})
	for h, caller := range map[float64]string{-6.5: "auk", -3: "heron"} {
		at(h, func(ctx context.Context) error {
			chat := l.cluster.View().InstanceByName(l.workspace(), "chat")
			return l.propose(ctx, caller, &state.WakeService{ID: chat.ID})
		})
	}

	// One GPU that was repaired days ago, and one that is still broken.
	h100b := l.cluster.nodes[1]
	a100a := l.cluster.nodes[2]
	at(-220, func(ctx context.Context) error { return a100a.BreakGPU(ctx, 6) })
	at(-203, func(ctx context.Context) error { return a100a.RepairGPU(ctx, 6) })
	at(-7.5, func(ctx context.Context) error { return h100b.BreakGPU(ctx, 7) })

	// Reserve GPUs for a course as soon as the simulation starts, and clear the queue before the script takes over.
	at(-pastLength.Hours(), func(ctx context.Context) error { return l.reserveCourse(ctx, l.opening) })
	at(routineEnd.Hours(), l.cancelWaitingWork)
}

// cancelWaitingWork deletes queued instances and unfinished job arrays, so that they don't take the script's GPUs.
func (l *lab) cancelWaitingWork(ctx context.Context) (err error) {
	for inst := range l.cluster.View().Instances(l.workspace(), "") {
		if inst.IsPart() {
			continue // a part of a larger job, such as one task of a job array, is deleted with that job
		}

		unfinishedArray := inst.JobArray != nil && !inst.JobArray.HasEnded()
		if inst.Status == model.StatusPending || unfinishedArray {
			err = errors.Join(err, l.propose(ctx, inst.Owner, &state.DeleteInstance{ID: inst.ID}))
		}
	}
	return err
}

// firstScriptedUse returns when the script first needs one of run's GPUs, or the opening if it never does.
func (l *lab) firstScriptedUse(run *model.Run) time.Time {
	earliest := 0.0 // in hours relative to the opening, so scenes have negative times
	for _, s := range scenes {
		uuids := l.uuidsAt(s.gpuRange)
		for _, d := range run.Devices {
			if slices.Contains(uuids, d.UUID) {
				earliest = min(earliest, s.from)
			}
		}
	}
	return l.opening.Add(hours(earliest))
}

// uuidsAt returns the UUIDs of the GPUs in p.
func (l *lab) uuidsAt(p gpuRange) []string {
	return l.cluster.nodes[p.node].UUIDs()[p.first : p.last+1]
}

// placeScriptedRuns places queued runs on the GPUs that the script has chosen for them, before the scheduler sees them.
// The state machine validates these placements just like the scheduler's. After the opening, the scheduler places all
// runs, so placeScriptedRuns does nothing.
func (l *lab) placeScriptedRuns(ctx context.Context) error {
	if !l.now.Before(l.opening) {
		return nil
	}

	for run := range l.cluster.View().PendingRuns() {
		w := l.works[cmp.Or(run.JobID(), run.Instance)]
		if w == nil || w.place == nil {
			continue
		}

		// Pick free GPUs from the scripted range. If there aren't enough yet, the run stays in the queue.
		suggestion := state.Suggestion{Node: l.cluster.nodes[w.place.node].ID}
		for _, uuid := range l.uuidsAt(*w.place) {
			free := len(l.cluster.View().Device(uuid).Holders) == 0
			if free && len(suggestion.Devices) < w.gpus {
				suggestion.Devices = append(suggestion.Devices, model.DeviceAllocation{UUID: uuid, Milli: 1000})
			}
		}
		if len(suggestion.Devices) < w.gpus {
			continue
		}

		placement := state.Placement{Run: run.ID, Revision: run.Revision, Suggestion: suggestion}
		cmd := &state.PlaceRuns{Placements: []state.Placement{placement}}
		if _, err := l.cluster.Propose(ctx, cmd, state.Caller{Role: model.RoleSystem}); err != nil {
			return err
		}
	}
	return nil
}

// reserveCourse reserves four GPUs for a class that starts at 9:00, 14:00 or 18:00. It picks the first of those times
// that is at least about 8 hours later than after. It also schedules itself to run again once that class is over.
func (l *lab) reserveCourse(ctx context.Context, after time.Time) error {
	const length = 4 * time.Hour
	from := after.Add(8 * time.Hour).Truncate(15 * time.Minute)
	for !slices.Contains([]string{"09:00", "14:00", "18:00"}, from.Local().Format("15:04")) {
		from = from.Add(15 * time.Minute)
	}

	l.plan(from.Add(length+time.Hour), func(ctx context.Context) error { return l.reserveCourse(ctx, l.now) })
	return l.propose(ctx, visitor, &state.CreateReservation{
		Name:      "gpu-course",
		Workspace: l.workspace(),
		User:      "dunlin",
		GPUCount:  4,
		Node:      l.cluster.nodes[2].ID,
		From:      from,
		Until:     from.Add(length),
	})
}
