package memdb

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// TestTree compares a tree with a map during random writes and removals. Copies of the tree
// must keep the rows that they had.
func TestTree(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var now tree
		want := map[string]int{}
		type version struct {
			tree tree
			want map[string]int
		}
		var kept []version
		digits := rapid.IntRange(1, 4).Draw(t, "digits")
		drawKey := func() []byte {
			return []byte(strings.Repeat("k", rapid.IntRange(0, 1).Draw(t, "k")) + fmt.Sprintf("%0*d", digits, rapid.IntRange(0, 999).Draw(t, "key")))
		}
		for step := range rapid.IntRange(1, 100).Draw(t, "steps") {
			switch rapid.IntRange(0, 4).Draw(t, "what") {
			case 0:
				kept = append(kept, version{now, maps.Clone(want)})
				now.owner = nil
			case 1: // writes or removes a sequence of keys
				from, many, taken := rapid.IntRange(0, 999).Draw(t, "from"), rapid.IntRange(1, 400).Draw(t, "many"), rapid.Bool().Draw(t, "taken")
				for n := from; n < from+many; n++ {
					k := fmt.Sprintf("%0*d", digits, n)
					if taken {
						now.set([]byte(k), nil)
						delete(want, k)
					} else {
						now.set([]byte(k), step)
						want[k] = step
					}
				}
			case 2:
				k := drawKey()
				was := now.set(k, nil)
				if old, ok := want[string(k)]; ok != (was != nil) || ok && was != old {
					t.Fatalf("taking away %s gave %v, want %v", k, was, old)
				}
				delete(want, string(k))
			default:
				k := drawKey()
				was := now.set(k, step)
				if old, ok := want[string(k)]; ok != (was != nil) || ok && was != old {
					t.Fatalf("writing %s gave %v, want %v", k, was, old)
				}
				want[string(k)] = step
			}
		}
		kept = append(kept, version{now, want})
		from := drawKey()
		for n, v := range kept {
			if err := v.tree.has(v.want, from); err != nil {
				t.Fatalf("version %d of %d: %v", n, len(kept), err)
			}
		}
	})
}

// has compares a tree with a map: by key, in order, from a key on, and in reverse order.
func (t *tree) has(want map[string]int, from []byte) error {
	keys := slices.Sorted(maps.Keys(want))
	for _, k := range keys {
		if got := t.get([]byte(k)); got != want[k] {
			return fmt.Errorf("%s is %v, want %d", k, got, want[k])
		}
	}
	keysIn := func(r keyRange) (found []string) {
		t.root.visitLeaves(r, func(leaf *treeNode, first, end int) bool {
			for i := first; i < end; i++ {
				found = append(found, leaf.keys.all()[r.position(i, first, end)])
			}
			return true
		})
		return found
	}
	forth, back, behind := keysIn(keyRange{}), keysIn(keyRange{}.backward()), keysIn(keyRange{from: from})
	slices.Reverse(back)
	at, _ := slices.BinarySearch(keys, string(from))
	if !slices.Equal(forth, keys) || !slices.Equal(back, keys) || !slices.Equal(behind, keys[at:]) ||
		!slices.Equal(keysIn(keyRange{until: from}), keys[:at]) {
		return fmt.Errorf("keys are %v, backwards %v, from %s on %v, want %v", forth, back, from, behind, keys)
	}
	return nil
}
