package simulate

import (
	"context"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strconv"

	"berth/gpu"
)

// LinkQuality measures how well connected the GPUs of 2-GPU and 4-GPU runs were. A run's link score is the sum of the
// scores of the links between all pairs of its GPUs. Each value is the mean, from 0 to 1, of a run's link score divided
// by the best score possible on the idle node.
type LinkQuality struct{ Two, Four float64 }

// requestSizes are the GPU counts that requests draw from uniformly. These sizes and meanLifetime reproduce the
// published results of NVIDIA's best-effort rule (see bestEffort), which berth's scheduler is compared with.
var requestSizes = []int{1, 1, 1, 1, 1, 2, 4}

// meanLifetime is how long a run lasts on average, measured in the number of requests that arrive meanwhile.
const meanLifetime = 9

// maxBestEffortGPUs is the most GPUs that a node can have for the best-effort rule to finish in reasonable time.
const maxBestEffortGPUs = 8

// Topology sends requests for 1, 2 or 4 GPUs, in the ratio 5:1:1, to one node while earlier runs
// finish. Requests that don't fit are dropped. ours is the scheduler's result. rule is the result
// of NVIDIA's best-effort rule on the same requests, or zero for nodes with more than 8 GPUs,
// where the rule takes too long.
func Topology(ctx context.Context, node Node, seed uint64, requests int) (ours, rule LinkQuality, err error) {
	c, err := NewCluster([]Node{node})
	if err != nil {
		return ours, rule, err
	}

	scores := newLinkScores(&node)
	ours, err = measure(ctx, scores, c, seed, requests)
	if err != nil {
		return ours, rule, err
	}
	if node.GPUs > maxBestEffortGPUs {
		return ours, rule, nil
	}

	rule, err = measure(ctx, scores, newBestEffort(scores, seed), seed, requests)
	return ours, rule, err
}

// placer is a cluster that measure sends requests to.
type placer interface {
	Place(id string, r Request) (Place, error)
	Release(id string) bool
}

// measure sends random requests to a placer and returns the link quality of its placements.
func measure(ctx context.Context, scores *linkScores, to placer, seed uint64, requests int) (LinkQuality, error) {
	random := rand.New(rand.NewPCG(seed, 0))
	var sum, placed [5]float64 // indexed by GPU count
	var running []string
	for i := range requests {
		if err := ctx.Err(); err != nil {
			return LinkQuality{}, fmt.Errorf("interrupted: %w", err)
		}

		// Before each request, every run finishes with probability 1/meanLifetime.
		running = slices.DeleteFunc(running, func(id string) bool {
			if random.IntN(meanLifetime) != 0 {
				return false
			}
			return to.Release(id)
		})

		id := strconv.Itoa(i)
		n := requestSizes[random.IntN(len(requestSizes))]
		p, err := to.Place(id, Request{NumGPU: n, GPUMilli: gpu.MilliPerDevice})
		if err != nil {
			return LinkQuality{}, fmt.Errorf("request %d: %w", i, err)
		}

		if p.Node != "" {
			running = append(running, id)
			best := max(1, scores.maxScore(n))
			sum[n] += float64(scores.scoreOf(p.GPUs)) / float64(best)
			placed[n]++
		}
	}
	return LinkQuality{Two: sum[2] / max(1, placed[2]), Four: sum[4] / max(1, placed[4])}, nil
}

// linkScores holds the link score of every pair of GPUs on a node.
type linkScores struct {
	gpus      int
	scores    map[[2]int]int // keyed by GPU pair, smaller index first
	maxScores map[int]int    // caches the results of maxScore
}

func newLinkScores(n *Node) *linkScores {
	w := &linkScores{gpus: n.GPUs, scores: map[[2]int]int{}, maxScores: map[int]int{}}
	for i := range n.Links {
		l := &n.Links[i]
		w.scores[[2]int{min(l.A, l.B), max(l.A, l.B)}] = l.score()
	}
	return w
}

// scoreOf returns the link score of a set of GPUs.
func (w *linkScores) scoreOf(set []int) int {
	sum := 0
	for i, a := range set {
		for _, b := range set[:i] {
			score, ok := w.scores[[2]int{min(a, b), max(a, b)}]
			if !ok {
				score = gpu.Link{}.Score()
			}
			sum += score
		}
	}
	return sum
}

// maxScore returns the highest link score of n GPUs.
func (w *linkScores) maxScore(n int) int {
	if _, known := w.maxScores[n]; !known {
		w.maxScores[n] = w.maxScoreWith(nil, 0, n)
	}
	return w.maxScores[n]
}

// maxScoreWith returns the highest score that set can reach when it's extended to n GPUs. Only GPUs with an index of
// minIndex or higher may be added.
func (w *linkScores) maxScoreWith(set []int, minIndex, n int) (best int) {
	if len(set) == n {
		return w.scoreOf(set)
	}
	for i := minIndex; i < w.gpus; i++ {
		best = max(best, w.maxScoreWith(append(set, i), i+1, n))
	}
	return best
}

// bestEffort implements the best-effort policy of NVIDIA's go-gpuallocator. The policy divides
// all free GPUs into sets of the requested size, so that the sum of the link scores is highest,
// and returns the set with the highest score. For a single GPU, go-gpuallocator takes the first
// free GPU in an unspecified order; bestEffort takes a random GPU.
type bestEffort struct {
	*linkScores
	free       uint            // bit mask of the free GPUs
	runs       map[string]uint // bit mask of each run's GPUs
	random     *rand.Rand
	chosenSets map[[2]uint]uint // caches divide's choice, keyed by free GPUs and requested count
}

func newBestEffort(w *linkScores, seed uint64) *bestEffort {
	return &bestEffort{
		linkScores: w,
		free:       1<<w.gpus - 1,
		runs:       map[string]uint{},
		random:     rand.New(rand.NewPCG(seed, 1)),
		chosenSets: map[[2]uint]uint{},
	}
}

func (b *bestEffort) Place(id string, r Request) (Place, error) {
	if bits.OnesCount(b.free) < r.NumGPU {
		return Place{}, nil
	}

	set := b.choose(r.NumGPU)

	b.free &^= set
	b.runs[id] = set
	return Place{Node: "its own", GPUs: indexesOf(set)}, nil // any non-empty node name means that the request fits
}

// choose returns n of the free GPUs as a bit mask. At least n must be free.
func (b *bestEffort) choose(n int) uint {
	if n == 1 {
		free := indexesOf(b.free)
		return 1 << free[b.random.IntN(len(free))]
	}

	key := [2]uint{b.free, uint(n)}
	set, known := b.chosenSets[key]
	if !known {
		_, set = b.divide(b.free, n)
		b.chosenSets[key] = set
	}
	return set
}

func (b *bestEffort) Release(id string) bool {
	b.free |= b.runs[id]
	delete(b.runs, id)
	return true
}

// divide tries every way to divide the free GPUs into sets of n. It returns the highest total link score, and the best
// set of n GPUs in the division that has that total. free and chosen are bit masks. chosen is 0 if fewer than n GPUs
// are free.
func (b *bestEffort) divide(free uint, n int) (bestTotal int, chosen uint) {
	size := bits.OnesCount(free)
	if size < n {
		return b.scoreOf(indexesOf(free)), 0
	}

	// Try every subset that contains the lowest free GPU, and divide the rest recursively.
	bestTotal = -1
	lowest := free & -free                             // the lowest bit that's set
	for set := free; set > 0; set = (set - 1) & free { // visits every non-empty subset of free
		// If n doesn't divide the number of free GPUs, one set holds the remainder.
		count := bits.OnesCount(set)
		validSize := count == n || count == size%n
		if set&lowest == 0 || !validSize {
			continue
		}

		restTotal, restChosen := b.divide(free&^set, n)
		setScore := b.scoreOf(indexesOf(set))
		if restTotal+setScore <= bestTotal {
			continue
		}

		// This is the best division so far. Choose its best set of n GPUs: either this one or the best of the rest.
		bestTotal = restTotal + setScore
		chosen = restChosen
		beatsRest := restChosen == 0 || setScore >= b.scoreOf(indexesOf(restChosen))
		if count == n && beatsRest {
			chosen = set
		}
	}
	return bestTotal, chosen
}

// indexesOf returns the indexes of the bits that are set, in ascending order.
func indexesOf(set uint) (indexes []int) {
	for ; set > 0; set &= set - 1 {
		indexes = append(indexes, bits.TrailingZeros(set))
	}
	return indexes
}
