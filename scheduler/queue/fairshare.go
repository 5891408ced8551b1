package queue

import (
	"cmp"
	"container/heap"
	"math"
	"slices"

	"berth/gpu"
	"berth/model"
	"berth/state"
)

// Sort puts runs, given oldest first, into the order in which they are placed: by
// priority, then by fair share between workspaces, then by age. The members of a gang
// follow their first member. Sort reuses the slice. The time is O(n log n): there may be
// 100 000 runs.
func Sort(view state.View, runs []*model.Run) []*model.Run {
	if !slices.IsSortedFunc(runs, comparePriority) {
		slices.SortStableFunc(runs, comparePriority)
	}
	f := &fairShare{view: view, queues: map[string]*workspaceQueue{}}
	for begin := 0; begin < len(runs); {
		end := begin
		for end < len(runs) && comparePriority(runs[end], runs[begin]) == 0 {
			end++
		}
		f.sort(runs[begin:end])
		begin = end
	}
	return groupGangs(runs)
}

// groupGangs moves the members of each gang behind their first member.
func groupGangs(runs []*model.Run) []*model.Run {
	if !slices.ContainsFunc(runs, func(r *model.Run) bool { return r.Group != "" }) {
		return runs
	}
	gangs := map[string][]*model.Run{}
	for _, r := range runs {
		if r.Group != "" {
			gangs[r.Group] = append(gangs[r.Group], r)
		}
	}
	grouped := make([]*model.Run, 0, len(runs))
	for _, r := range runs {
		if r.Group == "" {
			grouped = append(grouped, r)
			continue
		}
		grouped = append(grouped, gangs[r.Group]...)
		delete(gangs, r.Group)
	}
	return grouped
}

// comparePriority orders runs by priority. Of equal runs, a run with a reservation comes
// first: otherwise workspaces with a smaller dominant share would take everything that gets free
// for the reservation, and the run would wait forever.
func comparePriority(a, b *model.Run) int {
	if c := cmp.Compare(b.Priority, a.Priority); c != 0 || a.PlaceReserved == b.PlaceReserved {
		return c
	}
	if a.PlaceReserved {
		return -1
	}
	return 1
}

// fairShare takes the next run from the workspace with the smallest dominant share (as in Dominant Resource Fairness):
// its largest fraction of the cluster's GPUs, cores or memory. The share includes active runs and runs earlier in the
// queue. fairShare is a [heap.Interface] of the workspaces with waiting runs.
type fairShare struct {
	view     state.View
	queues   map[string]*workspaceQueue // by workspace
	capacity *state.ResourceTotals      // of the cluster; nil: not computed yet
	heap     []*workspaceQueue
}

// workspaceQueue has the waiting runs of one workspace.
type workspaceQueue struct {
	usage         state.ResourceTotals
	dominantShare float64
	isDryRun      bool         // the run belongs to no workspace and comes last
	runs          []*model.Run // oldest first
	positions     []int        // index of each run in the oldest-first list of all workspaces
}

// sort orders runs of equal priority, given oldest first.
func (f *fairShare) sort(runs []*model.Run) {
	for i, r := range runs {
		q := f.queues[r.Workspace]
		if q == nil {
			active := state.CountRuns(f.view, state.RunScope{Workspace: r.Workspace}, state.RunsActive)
			q = &workspaceQueue{usage: active.Resources, isDryRun: r.Workspace == ""}
			f.queues[r.Workspace] = q
		}
		if len(q.runs) == 0 {
			f.heap = append(f.heap, q)
		}
		q.runs, q.positions = append(q.runs, r), append(q.positions, i)
	}
	if len(f.heap) > 1 {
		for _, q := range f.heap {
			q.dominantShare = f.dominantShareOf(q)
		}
		heap.Init(f)
	}
	for i := range runs {
		next := f.heap[0]
		runs[i] = next.runs[0]
		next.usage.Add(state.ResourceTotalsOf(&runs[i].Resources), 1)
		next.runs, next.positions = next.runs[1:], next.positions[1:]
		switch {
		case len(next.runs) == 0:
			heap.Pop(f)
		case len(f.heap) > 1:
			next.dominantShare = f.dominantShareOf(next)
			heap.Fix(f, 0)
		}
	}
}

func (f *fairShare) dominantShareOf(q *workspaceQueue) float64 {
	if q.isDryRun {
		return math.Inf(1)
	}
	if f.capacity == nil {
		f.capacity = clusterCapacity(f.view)
	}
	fraction := func(used, capacity int64) float64 { return float64(used) / float64(max(capacity, 1)) }
	return max(fraction(q.usage.GPUMilli, f.capacity.GPUMilli), fraction(q.usage.CPUMilli, f.capacity.CPUMilli), fraction(q.usage.MemoryMiB, f.capacity.MemoryMiB))
}

// clusterCapacity returns what all nodes have together. Nodes that take no new runs count:
// a drain doesn't change the dominant shares.
func clusterCapacity(view state.View) *state.ResourceTotals {
	total := &state.ResourceTotals{}
	for n := range view.Nodes() {
		total.CPUMilli += n.Facts.CPUMilli
		total.MemoryMiB += n.Facts.MemoryMiB
	}
	for d := range view.Devices() {
		if d.Parent == "" && !d.Missing && !d.Unaccepted {
			total.GPUMilli += gpu.MilliPerDevice
		}
	}
	return total
}

func (f *fairShare) Len() int { return len(f.heap) }

func (f *fairShare) Swap(i, j int) { f.heap[i], f.heap[j] = f.heap[j], f.heap[i] }

func (f *fairShare) Push(q any) { f.heap = append(f.heap, q.(*workspaceQueue)) }

// Less compares dominant shares first, then the ages of the oldest runs.
func (f *fairShare) Less(i, j int) bool {
	a, b := f.heap[i], f.heap[j]
	return cmp.Or(cmp.Compare(a.dominantShare, b.dominantShare), cmp.Compare(a.positions[0], b.positions[0])) < 0
}

func (f *fairShare) Pop() any {
	last := f.heap[len(f.heap)-1]
	f.heap = f.heap[:len(f.heap)-1]
	return last
}
