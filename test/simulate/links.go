package simulate

import (
	"fmt"
	"io"
	"slices"

	"berth/gpu"
)

// Link describes the connection between two GPUs of a node.
type Link struct {
	A      int          `json:"a"` // A and B are GPU indexes
	B      int          `json:"b"`
	NVLink int          `json:"nvlink"` // number of NVLinks
	PCIe   gpu.PCIeLink `json:"pcie"`
}

// scoreOfNVLink is the score of one NVLink. [gpu.Link.Score] gives every PCIe link a lower score.
const scoreOfNVLink = 100

func (l *Link) score() int { return gpu.Link{NVLink: l.NVLink, PCIe: l.PCIe}.Score() }

func (l *Link) check(gpus int) error {
	switch {
	case l.A < 0 || l.A >= gpus:
		return fieldErrorf("a", "%d is no GPU of this node: it has 0…%d", l.A, gpus-1)
	case l.B < 0 || l.B >= gpus:
		return fieldErrorf("b", "%d is no GPU of this node: it has 0…%d", l.B, gpus-1)
	case l.A == l.B:
		return fieldErrorf("b", "%d is linked to itself", l.B)
	case l.NVLink < 0:
		return fieldErrorf("nvlink", "%d is negative", l.NVLink)
	default:
		return nil
	}
}

// add decodes the score from one CSV row and adds the connections it represents to l. A score is the sum of 100 for
// each NVLink and 10 to 60 for a PCIe link.
func (l *Link) add(score int64) error {
	if score < 0 || score > maxGPUs*scoreOfNVLink {
		return fieldErrorf("score", "%d is outside 0…%d", score, maxGPUs*scoreOfNVLink)
	}

	l.NVLink += int(score / scoreOfNVLink)
	pcieScore := int(score % scoreOfNVLink)
	if pcieScore == 0 {
		return nil
	}
	if l.PCIe != "" {
		return fieldErrorf("score", "%d has a second PCIe link of GPUs %d and %d", score, l.A, l.B)
	}

	for _, pcie := range gpu.PCIeLinks() {
		if (gpu.Link{PCIe: pcie}).Score() == pcieScore {
			l.PCIe = pcie
			return nil
		}
	}
	return fieldErrorf("score", "%d is no sum of NVLinks (100 each) and a PCIe link (10, 20 … 60)", score)
}

// ReadLinks reads the nodes' GPUs and links from a CSV file with the columns node, a, b and score,
// where a and b are GPU indexes. Rows for the same pair add up. name is the file name to use in errors.
func ReadLinks(name string, r io.Reader) ([]Node, error) {
	t := newCSVReader(name, r)
	var nodes []Node
	for t.next() {
		node := t.text("node")
		l := Link{A: int(t.number("a")), B: int(t.number("b"))}
		t.failOn(l.check(maxGPUs))
		if l.A > l.B {
			l.A, l.B = l.B, l.A
		}

		// Find or add the node. Its GPU count follows from the highest index seen so far.
		i := slices.IndexFunc(nodes, func(n Node) bool { return n.Name == node })
		if i < 0 {
			i = len(nodes)
			nodes = append(nodes, Node{Name: node})
		}

		n := &nodes[i]
		n.GPUs = max(n.GPUs, l.B+1)
		t.failOn(n.check())

		// Find or add the link for this pair, and add the row's score to it.
		at := slices.IndexFunc(n.Links, func(o Link) bool { return o.A == l.A && o.B == l.B })
		if at < 0 {
			at = len(n.Links)
			n.Links = append(n.Links, l)
		}
		t.failOn(n.Links[at].add(t.number("score")))
	}

	if t.err == nil && len(nodes) == 0 {
		return nil, fmt.Errorf("%s has no links", name)
	}
	return nodes, t.err
}
