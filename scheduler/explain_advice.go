package scheduler

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
)

// This file advises the owner of a waiting run on how to start sooner, for example by asking for fewer GPUs.

// change is a change that the owner of a waiting run could make to its request.
type change struct {
	flags string // the command-line flags that make the change
	apply func(*model.Run)
}

// advise returns changes that would make o.queue[at] start earlier, at most one of each kind. expected is the run's
// start without any change, or zero if that's unknown.
func (o *outlook) advise(at int, expected time.Time) (all []model.Advice) {
	search := adviceSearch{outlook: o, run: o.queue[at], expected: expected}
	for _, changes := range possibleChanges(search.run, o.present.nodes) {
		advice, helps := search.pick(changes)
		if !helps {
			continue
		}
		if advice.StartsAt.Equal(o.present.now) {
			advice.StartsAt = time.Time{} // which is how model.Advice says "now"
		}
		all = append(all, advice)
	}
	return all
}

// adviceSearch tests changes to one waiting run, by simulating the queue with each of them.
type adviceSearch struct {
	outlook  *outlook
	run      *model.Run
	expected time.Time // the run's start without any change, or zero if that's unknown
	work     int       // effort spent on all simulations so far, which maxWork limits
}

// pick chooses among changes of one kind, which are sorted smallest first. It returns the smallest one that starts the
// run now, or else the smallest one that helps at all.
func (a *adviceSearch) pick(changes []change) (advice model.Advice, helps bool) {
	smaller := changes[:len(changes)-1]
	largest := changes[len(changes)-1]

	// Try the largest change first. If it doesn't help, the smaller ones aren't tried.
	best := a.startWith(largest, a.expected)
	if best.IsZero() {
		return model.Advice{}, false
	}

	// If the largest change starts the run now, a smaller one has to do the same, so don't simulate any further.
	horizon := a.expected
	if now := a.outlook.present.now; best.Equal(now) {
		horizon = now
	}

	for _, c := range smaller {
		if start := a.startWith(c, horizon); !start.IsZero() {
			return model.Advice{Flags: c.flags, StartsAt: start.UTC()}, true
		}
	}
	return model.Advice{Flags: largest.flags, StartsAt: best.UTC()}, true
}

// startWith returns when the run would start with the change c, or the zero time if c doesn't help. It always simulates
// the present moment, and goes on until just before horizon. A zero horizon means no limit.
func (a *adviceSearch) startWith(c change, horizon time.Time) time.Time {
	queue := slices.Clone(a.outlook.simulatedQueue())
	for i, other := range queue {
		sameJob := a.run.JobID() != "" && other.JobID() == a.run.JobID() // all runs of a job change together
		if other == a.run || sameJob {
			queue[i] = new(*other)
			c.apply(queue[i])
		}
	}

	s := a.outlook.present.withQueue(queue)
	s.work = a.work
	s.run(func(next time.Time) (isDone bool) {
		started := !s.starts[a.run.ID].IsZero()
		tooLate := !horizon.IsZero() && !next.Before(horizon)
		return started || tooLate
	})
	a.work = s.work

	start := s.starts[a.run.ID] // zero if the run didn't start in the simulation
	if a.expected.IsZero() || start.Before(a.expected) {
		return start
	}
	// The run starts no sooner. For example, a smaller run may wait just as long for another workspace to give GPUs
	// back.
	return time.Time{}
}

const (
	// adviceLifetime is added to an advised max duration in the simulation, so that the advice still holds by the time
	// the user follows it.
	adviceLifetime = 5 * time.Minute
	// maxAdvisedGPUs is the largest GPU count that is suggested.
	maxAdvisedGPUs = 15
	// maxAdvisedTypes limits how many other GPU types are suggested.
	maxAdvisedTypes = 4
)

// possibleChanges returns a non-empty list for each kind of change that applies to run, smallest change first.
func possibleChanges(run *model.Run, nodes []nodeState) (kinds [][]change) {
	var durations, counts, fewerCores, lessMemory []change

	// If the run is waiting for a reservation, describeObstacle has already suggested a max duration.
	needsDuration := Code(run.Reason) != CodeWaitingForReservation
	for _, text := range strings.Fields("24h 12h 8h 6h 4h 3h 2h 1h 30m 15m") {
		d, _ := time.ParseDuration(text) // can't fail for these constants
		seconds := int64((d + adviceLifetime).Seconds())
		shorter := run.Spec.MaxDuration == 0 || seconds < run.Spec.MaxDuration
		if needsDuration && shorter {
			durations = append(durations, change{
				flags: "--max-duration " + text,
				apply: func(r *model.Run) { r.Spec.MaxDuration = seconds },
			})
		}
	}

	needs := largestGrant(run.Resources, nodes)
	for n := min(needs.GPUCount-1, maxAdvisedGPUs); n > 0; n-- {
		counts = append(counts, change{
			flags: fmt.Sprint("--gpus ", n),
			apply: func(r *model.Run) { r.Resources.GPUCount = n },
		})
	}

	// Shrink CPUs and memory in steps of one eighth, rounded down to whole CPUs and GiB.
	for eighths := int64(7); eighths > 0; eighths-- {
		cpus := needs.CPUMilli * eighths / 8 / 1000
		if cpus > 0 && Code(run.Reason) == CodeWaitingForCPU {
			fewerCores = append(fewerCores, change{
				flags: fmt.Sprint("--cpus ", cpus),
				apply: func(r *model.Run) { r.Resources.CPUMilli = 1000 * cpus },
			})
		}

		gib := needs.MemoryMiB * eighths / 8 / 1024
		if gib > 0 && Code(run.Reason) == CodeWaitingForMemory {
			lessMemory = append(lessMemory, change{
				flags: "--memory " + words.FlagSize(1024*gib),
				apply: func(r *model.Run) { r.Resources.MemoryMiB = 1024 * gib },
			})
		}
	}

	kinds = [][]change{durations, counts, fewerCores, lessMemory}
	if needs.NodeSelector != "" {
		kinds = append(kinds, []change{{
			flags: "--on any",
			apply: func(r *model.Run) { r.Resources.NodeSelector = "" },
		}})
	}

	for _, name := range otherTypes(needs, nodes) {
		kinds = append(kinds, []change{{
			flags: "--gpu-type " + model.ShellWord(name),
			apply: func(r *model.Run) { r.Resources.GPUType = name },
		}})
	}
	return slices.DeleteFunc(kinds, func(kind []change) bool { return len(kind) == 0 })
}

// otherTypes returns up to maxAdvisedTypes GPU types that the cluster has, other than the requested ones. It skips MIG
// slices.
func otherTypes(needs *model.Resources, nodes []nodeState) (types []string) {
	if needs.GPUType == "" || needs.GPUCount == 0 {
		return nil
	}

	d := newDemand(&Request{Resources: model.Resources{GPUCount: 1, GPUType: needs.GPUType}})
	for i := range nodes {
		for j := range nodes[i].devices {
			info := &nodes[i].info.Devices[j].Info
			if !nodes[i].devices[j].isUsable() || gpu.NamesMIG(info.Type) {
				continue
			}
			if !d.matches(info) && !slices.Contains(types, info.Type) {
				types = append(types, info.Type)
			}
		}
	}

	slices.Sort(types)
	return types[:min(len(types), maxAdvisedTypes)]
}

// largestGrant returns r with the most CPUs and the most memory that any node would give it.
func largestGrant(r model.Resources, nodes []nodeState) *model.Resources {
	largest := r
	for i := range nodes {
		granted := nodes[i].info.GPUPart.Grant(r)
		largest.CPUMilli = max(largest.CPUMilli, granted.CPUMilli)
		largest.MemoryMiB = max(largest.MemoryMiB, granted.MemoryMiB)
	}
	return &largest
}
