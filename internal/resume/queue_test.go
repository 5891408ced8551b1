package resume

import (
	"bytes"
	"testing"
)

func TestQueueReusesSomeBlocks(t *testing.T) {
	var q queue
	q.add(make([]byte, window))
	first := &q.at(0)[0]
	q.dropBefore(blockSize)
	q.add([]byte("new"))
	if got := q.at(window); &got[0] != first || !bytes.Equal(got, []byte("new")) {
		t.Errorf("got %.10q at %p, want the new bytes in the dropped block at %p", got, got, first)
	}
	if q.dropBefore(q.end); len(q.spare) != maxSpareBlocks {
		t.Errorf("an empty queue keeps %d spare blocks, want %d", len(q.spare), maxSpareBlocks)
	}
}
