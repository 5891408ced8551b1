package simulate

import "testing"

// TestValuesAtTheirLimits checks each limit of the input at the limit and one beyond.
func TestValuesAtTheirLimits(t *testing.T) {
	node := func(change func(*Node)) error {
		n := Node{Name: "a", GPUs: 2}
		change(&n)
		return n.check()
	}
	request := func(r Request) error { return r.Check() }
	for _, c := range []struct {
		name  string
		err   error
		valid bool
	}{
		{"no cores", node(func(n *Node) { n.CPUMilli = 0 }), true},
		{"negative cores", node(func(n *Node) { n.CPUMilli = -1 }), false},
		{"no memory", node(func(n *Node) { n.MemoryMiB = 0 }), true},
		{"negative memory", node(func(n *Node) { n.MemoryMiB = -1 }), false},
		{"no GPUs", node(func(n *Node) { n.GPUs = 0 }), true},
		{"negative GPUs", node(func(n *Node) { n.GPUs = -1 }), false},
		{"most GPUs", node(func(n *Node) { n.GPUs = maxGPUs }), true},
		{"too many GPUs", node(func(n *Node) { n.GPUs = maxGPUs + 1 }), false},
		{"a link of the last GPU", node(func(n *Node) { n.Links = []Link{{A: 0, B: 1}} }), true},
		{"a link beyond the last GPU", node(func(n *Node) { n.Links = []Link{{A: 0, B: 2}} }), false},
		{"a link from beyond the last GPU", node(func(n *Node) { n.Links = []Link{{A: 2, B: 0}} }), false},
		{"a link of GPU -1", node(func(n *Node) { n.Links = []Link{{A: -1, B: 0}} }), false},
		{"negative NVLinks", node(func(n *Node) { n.Links = []Link{{A: 0, B: 1, NVLink: -1}} }), false},
		{"an empty request", request(Request{}), true},
		{"negative cores requested", request(Request{CPUMilli: -1}), false},
		{"negative memory requested", request(Request{MemoryMiB: -1}), false},
		{"negative GPUs requested", request(Request{NumGPU: -1}), false},
		{"the smallest share", request(Request{NumGPU: 1, GPUMilli: 1}), true},
		{"no share", request(Request{NumGPU: 1}), false},
		{"a whole GPU", request(Request{NumGPU: 1, GPUMilli: 1000}), true},
		{"more than a GPU", request(Request{NumGPU: 1, GPUMilli: 1001}), false},
		{"two whole GPUs", request(Request{NumGPU: 2, GPUMilli: 1000}), true},
		{"shares of two GPUs", request(Request{NumGPU: 2, GPUMilli: 999}), false},
		{"no score", (&Link{}).add(0), true},
		{"a negative score", (&Link{}).add(-1), false},
		{"the highest score", (&Link{}).add(maxGPUs * scoreOfNVLink), true},
		{"too high a score", (&Link{}).add(maxGPUs*scoreOfNVLink + 1), false},
	} {
		if (c.err == nil) != c.valid {
			t.Errorf("%s: %v", c.name, c.err)
		}
	}
}
