package queue

import (
	"math"
	"strings"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state"
	"berth/state/billing"
)

// Fair share orders the queue by giving each user a score, and the lowest score goes first. The score is the user's
// recent GPU time from the ledger (the daily record of usage and costs), plus a fixed amount of GPU time for each GPU
// that they hold now.

// use is the recent GPU time and the held resources of one user, or of several users together.
type use struct {
	recentGPUMS float64              // GPU time in ms, decayed by halfLife
	held        state.ResourceTotals // held by active runs and by runs ahead in the queue
}

const (
	// halfLife is how long it takes for past GPU time to count half as much.
	halfLife = 7 * 24 * time.Hour
	// historyDays is how far fair share looks back. Older GPU time would have a weight of less than 0.4%.
	historyDays = 56
	// heldWeight is the GPU time that each held GPU counts as. It's roughly what recentGPUMS converges to if one GPU is
	// used nonstop (halfLife / ln 2). A newcomer therefore gets ahead of a colleague by only as many GPUs as the
	// colleague has used on average.
	heldWeight = 10 * 24 * time.Hour
	// lastingJobAge is the age at which a job starts to count as a lasting run, meaning one that may hold its GPUs for
	// days. Interactive runs always count as lasting.
	lastingJobAge = 24 * time.Hour
)

func (u *use) add(other use) {
	u.recentGPUMS += other.recentGPUMS
	u.held.Add(other.held, 1)
}

// score combines recent GPU time and held resources into a single GPU time, in ms.
func (u *use) score(capacity *state.ResourceTotals) float64 {
	msPerMilli := float64(heldWeight.Milliseconds() / gpu.MilliPerDevice)
	return u.recentGPUMS + u.dominantMilli(capacity)*msPerMilli
}

// dominantMilli returns the dominant share of the held resources, as in Dominant Resource Fairness, in thousandths of a
// GPU. For example, a quarter of the cluster's CPUs or memory counts the same as a quarter of its GPUs.
func (u *use) dominantMilli(capacity *state.ResourceTotals) float64 {
	asGPUMilli := func(held, total int64) float64 {
		share := float64(held) / float64(max(total, 1))
		return share * float64(max(capacity.GPUMilli, gpu.MilliPerDevice))
	}
	return max(
		float64(u.held.GPUMilli),
		asGPUMilli(u.held.CPUMilli, capacity.CPUMilli),
		asGPUMilli(u.held.MemoryMiB, capacity.MemoryMiB),
	)
}

// decay returns the fraction of a UTC day's GPU time that still counts. The ledger only records days, so all of a day's
// GPU time is treated as if it had been used at noon.
func decay(day model.Day, now time.Time) float64 {
	noon := day.Start().Add(12 * time.Hour)
	age := now.Sub(noon)
	return math.Exp2(-max(0, age.Hours()) / halfLife.Hours())
}

// readUse loads each user's GPU time from the ledger, and the resources of their active runs. Its cost doesn't grow
// with the age of the ledger. It also subtracts the GPUs of lasting runs from f.attainable, the GPUs on each node that
// a pending run can hope to get soon.
func (f *fairShare) readUse(now time.Time) {
	first := max(0, model.DayOf(now)-historyDays)
	for w := range f.view.Workspaces("") { // includes deleted workspaces, whose usage still counts for their creator
		for sum := range billing.UsageSums.ScanFrom(f.view, "id", w.ID, billing.DayKey(first)) {
			if sum.Workspace != w.ID { // the scan has reached the next workspace
				break
			}
			if sum.GPUMS > 0 {
				gpuMS := float64(sum.GPUMS) * f.gpuFraction(sum.GPUType) * decay(sum.Day, now)
				f.userOf(w.ID, sum.User).add(use{recentGPUMS: gpuMS})
			}
		}

		for run := range f.view.ActiveRuns(w.ID) {
			meter := billing.Meters.Get(f.view, run.ID)
			if meter == nil || run.Node == "" {
				continue
			}

			active := f.activeUse(run, meter, now)
			f.userOf(w.ID, run.User).add(active)

			lasting := run.Kind == model.KindInteractive || now.Sub(run.Times.Assigned) >= lastingJobAge
			if lasting {
				f.attainable[run.Node] -= active.held.GPUMilli
			}
		}
	}
}

// activeUse returns an active run's resources, and its GPU time that isn't in the ledger's sums yet. That time has two
// parts: what has been charged to the meter's open entry, and the time since the last charge, which happens once a
// minute. While a run has a broken GPU, only the first part counts, and its resources don't.
func (f *fairShare) activeUse(run *model.Run, meter *billing.Meter, now time.Time) use {
	gpuMilli := float64(meter.GPUMilli) * f.gpuFraction(meter.GPUType)
	ms := float64(meter.OpenEntry.MS) * decay(meter.OpenEntry.Day, now)

	var u use
	if !f.hasBrokenGPU[run.ID] {
		u.held = state.ResourceTotalsOf(run.Resources.AtLeast())
		u.held.GPUMilli = int64(math.Round(gpuMilli))
		if start := run.Times.Running; !start.IsZero() {
			unchargedMS := now.Sub(start).Milliseconds() - meter.ChargedMS - meter.Unused.BrokenMS
			ms += float64(max(0, unchargedMS))
		}
	}

	u.recentGPUMS = ms * gpuMilli / gpu.MilliPerDevice
	return u
}

// requestedUse returns what a pending run will hold. If lasting runs leave no node with enough GPUs for it, the run may
// wait for days. In that case, it only counts if it has a reserved place. Otherwise, it would push the user's other
// runs back in the queue for all that time.
func (f *fairShare) requestedUse(run *model.Run) use {
	held := state.ResourceTotalsOf(run.Resources.AtLeast())
	gpuMilli := float64(held.GPUMilli) * f.gpuFraction(run.Resources.GPUType)
	held.GPUMilli = int64(math.Round(gpuMilli))
	mayWaitForDays := held.GPUMilli > f.largestMilli
	if mayWaitForDays && !run.PlaceReserved {
		return use{}
	}
	return use{held: held}
}

// readHardware adds up the capacity of all nodes, and finds the runs that have a broken GPU. Nodes that are only
// temporarily closed to new runs still count, so that a drain doesn't change the scores.
func (f *fairShare) readHardware() {
	for n := range f.view.Nodes() {
		if n.NoRuns {
			continue
		}
		f.capacity.CPUMilli += n.Facts.CPUMilli
		f.capacity.MemoryMiB += n.Facts.MemoryMiB
	}

	for d := range f.view.Devices() {
		n := f.view.Node(d.Node)
		if state.IsWholeGPU(d) && n != nil && !n.NoRuns {
			f.capacity.GPUMilli += gpu.MilliPerDevice
			f.attainable[d.Node] += gpu.MilliPerDevice
		}

		if !d.Problem().Severity.IsBroken() {
			continue
		}

		for run := range f.view.NodeRuns(d.Node) {
			f.hasBrokenGPU[run.ID] = f.view.UnchargedGPU(run) != nil
		}
	}
}

// gpuFraction returns how much of a GPU one device counts as, which is 1 except for MIG slices. types lists the GPU
// types in a ledger entry ("A100+H100") or the alternatives in a request ("A100,H100"). The largest one counts.
func (f *fairShare) gpuFraction(types string) float64 {
	if types == "" {
		return 1
	}
	if fraction, known := f.fractions[types]; known {
		return fraction
	}

	_, largest := gpu.Sevenths(strings.ReplaceAll(types, "+", ","))
	fraction := float64(largest) / gpu.SeventhsPerCard
	f.fractions[types] = fraction
	return fraction
}
