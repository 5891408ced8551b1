package queue

import (
	"cmp"
	"container/heap"
)

// turnHeap is a [heap.Interface] with the lowest score on top. Ties go to the item with the oldest run.
type turnHeap[T interface{ key() *turnKey }] []T

// turnKey holds an item's sort key and its position in a turnHeap.
type turnKey struct {
	score  float64
	age    int // position of the item's oldest run among all waiting runs, so lower is older
	index  int
	inHeap bool
}

func (k *turnKey) key() *turnKey { return k }

// put sets an item's key, and adds the item to the heap if it isn't there yet.
func (h *turnHeap[T]) put(item T, score float64, age int) {
	k := item.key()
	k.score = score
	k.age = age
	if k.inHeap {
		heap.Fix(h, k.index)
		return
	}

	k.index = len(*h)
	k.inHeap = true
	heap.Push(h, item)
}

func (h *turnHeap[T]) remove(item T) {
	if k := item.key(); k.inHeap {
		heap.Remove(h, k.index)
		k.inHeap = false
	}
}

func (h *turnHeap[T]) Len() int { return len(*h) }

func (h *turnHeap[T]) Less(i, j int) bool {
	a := (*h)[i].key()
	b := (*h)[j].key()
	return cmp.Or(cmp.Compare(a.score, b.score), cmp.Compare(a.age, b.age)) < 0
}

func (h *turnHeap[T]) Swap(i, j int) {
	items := *h
	items[i], items[j] = items[j], items[i]
	items[i].key().index = i
	items[j].key().index = j
}

func (h *turnHeap[T]) Push(item any) { *h = append(*h, item.(T)) }

func (h *turnHeap[T]) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
