package scheduler

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"

	"berth/gpu"
	"berth/model"
	"berth/scheduler/score"
	"berth/state/fit"
)

// BenchmarkFleet ends one run and places another on a nearly full cluster, with few and with
// many sizes of requests. It reports processor time, since other processes disturb the elapsed
// time.
func BenchmarkFleet(b *testing.B) {
	for _, sizes := range []int{8, 150} {
		for _, nodes := range []int{100, 1000, 10_000} {
			b.Run(fmt.Sprintf("sizes=%d/hosts=%d", sizes, nodes), func(b *testing.B) {
				c := newTurnover(nodes, sizes)
				c.next() // loads the mix
				began := processorTime()
				for b.Loop() {
					c.next()
				}
				b.ReportMetric(float64(processorTime()-began)/float64(b.N)/1000, "cpu-µs/op")
			})
		}
	}
}

func processorTime() int64 {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // fails only for invalid arguments
	return u.Utime.Nano() + u.Stime.Nano()
}

// turnover is a cluster on which runs start and end.
type turnover struct {
	fleet  *Fleet
	random *rand.Rand
	asks   []model.Resources
	runs   []turnoverRun
	number int
}

type turnoverRun struct {
	id      string
	node    *NodeInfo
	devices []int
	asked   model.Resources
}

// newTurnover fills the nodes with random runs, to about nine tenths.
func newTurnover(nodeCount, sizes int) *turnover {
	c := &turnover{random: rand.New(rand.NewPCG(1, 1))}
	for i := range sizes {
		r := model.Resources{GPUCount: []int{1, 1, 2, 1, 4, 1, 8, 1}[i%8], GPUFraction: []int{0, 0, 0, 500, 0, 0, 0, 250}[i%8]}
		r.CPUMilli = (4000 + int64(i/8)*370) * int64(r.GPUCount)
		r.MemoryMiB = (32768 + int64(i/8)*1111) * int64(r.GPUCount)
		c.asks = append(c.asks, r)
	}
	nodes := make([]*NodeInfo, nodeCount)
	for i := range nodes {
		n := withChange(newTestNode(fmt.Sprint(i), []string{a100, t4}[i%2], 8), func(n *NodeInfo) {
			n.Total = fit.Capacity{CPUMilli: 96_000, MemoryMiB: 786_432, StorageMiB: 1 << 20}
		})
		nodes[i] = &n
		for range 12 {
			h, r := newNode(&n), c.draw()
			d := newDemand(&r)
			if f := d.candidateOn(&h); h.freeMilli > 1000 && firstFailedFilter(f) == nil {
				c.start(&r, &n, slices.Clone(chooseDevices(f)))
			}
		}
	}
	c.fleet = NewFleet(nodes)
	for range score.MinRequests * sizes {
		c.fleet.mix.Add(c.draw().Resources)
	}
	return c
}

func (c *turnover) draw() Request {
	c.number++
	return Request{Run: fmt.Sprint(c.number), Resources: c.asks[c.random.IntN(len(c.asks))]}
}

func (c *turnover) start(r *Request, n *NodeInfo, devices []int) {
	d := newDemand(r)
	for _, i := range devices {
		n.Devices[i].Holders = append(n.Devices[i].Holders, gpu.Holder{Run: r.Run, Milli: d.milli})
	}
	n.Used = n.Used.Plus(fit.Capacity{CPUMilli: r.Resources.CPUMilli, MemoryMiB: r.Resources.MemoryMiB, StorageMiB: r.Resources.StorageMiB})
	c.runs = append(c.runs, turnoverRun{r.Run, n, devices, r.Resources})
}

// next ends a random run and places a new run.
func (c *turnover) next() {
	i, last := c.random.IntN(len(c.runs)), len(c.runs)-1
	over := c.runs[i]
	c.runs[i], c.runs = c.runs[last], c.runs[:last]
	for _, i := range over.devices {
		over.node.Devices[i].Holders = slices.DeleteFunc(over.node.Devices[i].Holders, func(n gpu.Holder) bool { return n.Run == over.id })
	}
	over.node.Used.CPUMilli -= over.asked.CPUMilli
	over.node.Used.MemoryMiB -= over.asked.MemoryMiB
	c.fleet.Refresh(over.node.ID)
	r := c.draw()
	if on, devices := c.fleet.Place(&r); on != nil {
		c.start(&r, on, devices)
	}
}
