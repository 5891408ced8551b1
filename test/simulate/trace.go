package simulate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"

	"berth/gpu"
)

// ReadNodes reads nodes from a CSV file with the columns node (or sn), cpu_milli, memory_mib, gpus
// (or gpu) and model. name is the file name to use in errors.
func ReadNodes(name string, r io.Reader) ([]Node, error) {
	t := newCSVReader(name, r)
	t.alias("sn", "node")
	t.alias("gpu", "gpus")

	var nodes []Node
	for t.next() {
		n := Node{
			Name:      t.text("node"),
			CPUMilli:  t.number("cpu_milli"),
			MemoryMiB: t.number("memory_mib"),
			GPUs:      int(t.number("gpus")),
			Model:     t.text("model"),
		}
		t.failOn(n.check())
		nodes = append(nodes, n)
	}
	return nodes, t.err
}

// ReadRequests reads requests from a CSV file with the columns cpu_milli, memory_mib, num_gpu,
// gpu_milli and, optionally, gpu_spec. name is the file name to use in errors.
func ReadRequests(name string, r io.Reader) ([]Request, error) {
	t := newCSVReader(name, r)
	var requests []Request
	for t.next() {
		q := Request{
			CPUMilli:  t.number("cpu_milli"),
			MemoryMiB: t.number("memory_mib"),
			NumGPU:    int(t.number("num_gpu")),
			GPUMilli:  int(t.number("gpu_milli")),
			GPUSpec:   t.text("gpu_spec"),
		}
		t.failOn(q.Check())
		requests = append(requests, q)
	}
	return requests, t.err
}

// failOn records err against the current row if it's a fieldError.
func (t *csvReader) failOn(err error) {
	var fieldErr *fieldError
	if errors.As(err, &fieldErr) {
		t.fail(fieldErr.field, fieldErr.err)
	}
}

// Milli returns the total amount of GPU requested, in thousandths of a GPU.
func (r *Request) Milli() int { return r.NumGPU * r.GPUMilli }

// Inflate returns a shuffled copy of a trace (a list of recorded requests), followed by more requests drawn from the
// trace at random. The result ends just before the total demand would exceed milli, which is in thousandths of a GPU.
func Inflate(trace []Request, seed uint64, milli int) ([]Request, error) {
	if !slices.ContainsFunc(trace, func(r Request) bool { return r.Milli() > 0 }) {
		return nil, fmt.Errorf("no request of the trace asks for GPUs")
	}

	random := rand.New(rand.NewPCG(seed, 0))
	arrivals := slices.Clone(trace)
	random.Shuffle(len(arrivals), func(i, j int) { arrivals[i], arrivals[j] = arrivals[j], arrivals[i] })

	for i := 0; ; i++ {
		if i == len(arrivals) {
			arrivals = append(arrivals, trace[random.IntN(len(trace))])
		}
		milli -= arrivals[i].Milli()
		if milli < 0 {
			return arrivals[:i], nil
		}
	}
}

// Replay sends a trace to an idle cluster until the total demand reaches load times the cluster's
// GPU count. Runs never finish, and requests that don't fit are dropped. It returns the fraction
// of the GPUs that are allocated at the end, from 0 to 1.
func Replay(ctx context.Context, nodes []Node, trace []Request, load float64, seed uint64) (float64, error) {
	c, err := NewCluster(nodes)
	if err != nil {
		return 0, err
	}

	capacity := 0
	for i := range nodes {
		capacity += nodes[i].GPUs * gpu.MilliPerDevice
	}
	if capacity == 0 {
		return 0, fmt.Errorf("no node has GPUs")
	}

	arrivals, err := Inflate(trace, seed, int(load*float64(capacity)))
	if err != nil {
		return 0, err
	}

	held := 0
	for i := range arrivals {
		if err := ctx.Err(); err != nil {
			return 0, fmt.Errorf("interrupted: %w", err)
		}

		p, err := c.Place(strconv.Itoa(i), arrivals[i])
		if err != nil {
			return 0, fmt.Errorf("request %d: %w", i, err)
		}

		if p.Node != "" {
			held += arrivals[i].Milli()
		}
	}
	return float64(held) / float64(capacity), nil
}
