package scheduler

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"berth/gpu"
)

// The choice on a small node has the highest value by the documented rule: three times the link
// score of the set, plus the best pair and the best four that the next run finds on average, if
// one in five runs has ended by then.
func TestSmallNodeAgainstItsRule(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(2, 8).Draw(t, "devices")
		var score [8][8]int
		node := withLinks(newTestNode("a", a100, n), func(i, j int) gpu.Link {
			l := gpu.Link{NVLink: rapid.IntRange(0, 2).Draw(t, "nvlink"), PCIe: rapid.SampledFrom(gpu.PCIeLinks()).Draw(t, "pcie")}
			score[i][j], score[j][i] = l.Score(), l.Score()
			return l
		})
		runs, free := map[string]uint{}, uint(0)
		for i := range n {
			run := rapid.SampledFrom([]string{"", "", "", "x", "y", "z"}).Draw(t, "run")
			if run == "" {
				free |= 1 << i
				continue
			}
			node.Devices[i].Holders = []gpu.Holder{{Run: run, Milli: 1000}}
			runs[run] |= 1 << i
		}
		if free == 0 {
			return
		}
		inside := func(set uint) (sum float64) {
			for i := range n {
				for j := range i {
					if set>>i&1 == 1 && set>>j&1 == 1 {
						sum += float64(score[i][j])
					}
				}
			}
			return sum
		}
		best := func(of uint, k int) (most float64) {
			for set := range uint(1) << n {
				if set&^of == 0 && popcount(set) == k {
					most = max(most, inside(set))
				}
			}
			return most
		}
		value := func(set uint) float64 {
			next := 0.0
			for ended := range 1 << 3 {
				chance, found := 1.0, free&^set
				for i, run := range []string{"x", "y", "z"} {
					if ended>>i&1 == 1 {
						chance, found = chance/5, found|runs[run]
					} else {
						chance *= 4. / 5
					}
				}
				next += chance * (best(found, 2) + best(found, 4))
			}
			return 3*inside(set) + next
		}
		k := rapid.IntRange(1, popcount(free)).Draw(t, "asked")
		var chosen uint
		for _, i := range indexes(t, node, k) {
			chosen |= 1 << i
		}
		for set := range uint(1) << n {
			if set&^free == 0 && popcount(set) == k && value(set) > value(chosen)+0.001 {
				t.Fatalf("of %0*b, %0*b is worth %v; chose %0*b with %v", n, free, n, set, value(set), n, chosen, value(chosen))
			}
		}
	})
}

// If all links are equal or unknown, runs get sets that leave whole pairs, fours and NUMA nodes
// free.
func TestEqualLinksKeepAligned(t *testing.T) {
	unlinked := func(n int) NodeInfo { return newTestNode("a", a100, n) }
	equal := func(n int) NodeInfo {
		return withLinks(unlinked(n), func(int, int) gpu.Link { return gpu.Link{NVLink: 18, PCIe: gpu.LinkSystem} })
	}
	for _, test := range []struct {
		name  string
		node  NodeInfo
		nodes int // number of NUMA nodes; device i belongs to node i modulo that number
		held  []int
		ask   int
		want  []int
	}{
		{"two of a NUMA node", equal(8), 2, nil, 2, []int{0, 2}},
		{"a whole NUMA node", equal(8), 2, nil, 4, []int{0, 2, 4, 6}},
		{"the last of a NUMA node", equal(8), 2, []int{0, 2, 4}, 1, []int{6}},
		{"the rest of a NUMA node", equal(8), 2, []int{0, 2}, 2, []int{4, 6}},
		{"the rest of a NUMA node without links", unlinked(8), 2, []int{0, 2}, 2, []int{4, 6}},
		{"the widow of a pair", unlinked(8), 1, []int{5}, 1, []int{4}},
		{"the pair beside one that is held", unlinked(8), 1, []int{4, 5}, 2, []int{6, 7}},
		{"a whole four", unlinked(8), 1, []int{1}, 4, []int{4, 5, 6, 7}},
		{"a whole NUMA node of many GPUs", equal(16), 2, []int{0}, 8, []int{1, 3, 5, 7, 9, 11, 13, 15}},
		{"a whole four of many GPUs", unlinked(16), 1, []int{0, 5, 10}, 4, []int{12, 13, 14, 15}},
	} {
		n := withHolder(test.node, 1000, test.held...)
		for i := range n.Devices {
			n.Devices[i].NUMANode = i % test.nodes
		}
		if got := indexes(t, n, test.ask); !slices.Equal(got, test.want) {
			t.Errorf("%s: %d with %v held: %v, want %v", test.name, test.ask, test.held, got, test.want)
		}
	}
}

func BenchmarkChooseDevices(b *testing.B) {
	for _, held := range []int{0, 1, 2, 3, 4} {
		node := nodeWithNVLinkMesh()
		for i := range held {
			node = withHolder(node, 1000, i)
			node.Devices[i].Holders[0].Run = fmt.Sprint(i)
		}
		n := newNode(&node)
		for _, k := range []int{1, 2, 4} {
			if k > 8-held {
				continue
			}
			b.Run(fmt.Sprintf("%d of %d", k, 8-held), func(b *testing.B) {
				b.ReportAllocs()
				r := Request{Resources: gpus(k, "")}
				d := newDemand(&r)
				for b.Loop() {
					chooseDevices(d.candidateOn(&n))
				}
			})
		}
	}
}
