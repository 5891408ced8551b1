package simulate

import (
	"container/heap"
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"

	"berth/gpu"
)

// Accepted is the fraction of the demand that was placed immediately, from 0 to 1.
type Accepted struct {
	GPU      float64 // fraction of the requested GPUs
	MultiGPU float64 // fraction of the requests for more than one GPU
}

// Churn sends random requests from a trace (a list of recorded requests) to a cluster while earlier runs finish.
// arrivals is the number of requests to send. On average, the demand is load times the cluster's GPU count. Requests
// that don't fit immediately are dropped. The first tenth of the requests fills the cluster and isn't counted.
func Churn(
	ctx context.Context, nodes []Node, trace []Request, load float64, seed uint64, arrivals int,
) (Accepted, error) {
	c, err := NewCluster(nodes)
	if err != nil {
		return Accepted{}, err
	}

	interval, err := meanInterval(nodes, trace, load)
	if err != nil {
		return Accepted{}, err
	}

	var gpus, multiGPU tally
	requests := arrivalProcess{arrivals: arrivals, interval: interval, seed: seed}
	arrive := func(i int, random *rand.Rand) (placed bool, err error) {
		r := trace[random.IntN(len(trace))]
		p, err := c.Place(strconv.Itoa(i), r)
		placed = p.Node != ""
		if requests.isMeasured(i) {
			gpus.add(r.Milli(), placed)
			if r.NumGPU > 1 {
				multiGPU.add(1, placed)
			}
		}
		return placed, err
	}
	release := func(i int) { c.Release(strconv.Itoa(i)) }

	err = requests.run(ctx, arrive, release)
	return Accepted{GPU: gpus.ratio(), MultiGPU: multiGPU.ratio()}, err
}

// arrivalProcess generates requests as a Poisson process. Each placed request runs for an exponentially distributed
// time, called its lifetime. The unit of time is the mean lifetime.
type arrivalProcess struct {
	arrivals int     // number of requests
	interval float64 // mean time between two arrivals
	seed     uint64
}

// run calls arrive for each request, and calls end when a placed request finishes.
func (s *arrivalProcess) run(
	ctx context.Context, arrive func(i int, random *rand.Rand) (placed bool, err error), end func(i int),
) error {
	random := rand.New(rand.NewPCG(s.seed, 0))
	var ends endQueue
	now := 0.0
	for i := range s.arrivals {
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("interrupted: %w", err)
		}

		now += random.ExpFloat64() * s.interval
		for len(ends) > 0 && ends[0].at <= now {
			finished := heap.Pop(&ends).(runEnd)
			end(finished.request)
		}

		placed, err := arrive(i, random)
		if err != nil {
			return fmt.Errorf("request %d: %w", i, err)
		}

		// Draw a lifetime even for a dropped request, so that later draws don't depend on placement.
		lifetime := random.ExpFloat64()
		if placed {
			heap.Push(&ends, runEnd{at: now + lifetime, request: i})
		}
	}
	return nil
}

// isMeasured reports whether request i counts toward the result. The first tenth only fills the cluster.
func (s *arrivalProcess) isMeasured(i int) bool { return i >= s.arrivals/10 }

// meanInterval returns the mean time between two arrivals, in mean lifetimes.
func meanInterval(nodes []Node, trace []Request, load float64) (float64, error) {
	capacityMilli := 0
	for i := range nodes {
		capacityMilli += nodes[i].GPUs * gpu.MilliPerDevice
	}

	requestedMilli := 0
	for i := range trace {
		requestedMilli += trace[i].Milli()
	}

	if capacityMilli == 0 || requestedMilli == 0 || load <= 0 {
		return 0, fmt.Errorf("there is no load without GPUs (nodes %d, requests %d thousandths, load %v)",
			capacityMilli, requestedMilli, load)
	}

	meanRequest := float64(requestedMilli) / float64(len(trace))
	return meanRequest / float64(capacityMilli) / load, nil
}

// tally counts how much of the demand was accepted.
type tally struct{ accepted, total int }

func (t *tally) add(amount int, accepted bool) {
	t.total += amount
	if accepted {
		t.accepted += amount
	}
}

func (t *tally) ratio() float64 { return float64(t.accepted) / float64(max(1, t.total)) }

// runEnd records when a placed request finishes.
type runEnd struct {
	at      float64
	request int
}

// endQueue is a heap of run ends, earliest first.
type endQueue []runEnd

func (e endQueue) Len() int           { return len(e) }
func (e endQueue) Less(i, j int) bool { return e[i].at < e[j].at }
func (e endQueue) Swap(i, j int)      { e[i], e[j] = e[j], e[i] }
func (e *endQueue) Push(x any)        { *e = append(*e, x.(runEnd)) }
func (e *endQueue) Pop() any {
	last := (*e)[len(*e)-1]
	*e = (*e)[:len(*e)-1]
	return last
}
