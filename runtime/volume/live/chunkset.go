package live

import "bytes"

// chunkSet is a set of a disk's chunks (its 1 MiB pieces). It holds one byte for each chunk index: 1 if the chunk is in
// the set, and 0 if not.
type chunkSet []byte

func (s chunkSet) count() int { return bytes.Count(s, []byte{1}) }

func (s chunkSet) addAll() {
	for i := range s {
		s[i] = 1
	}
}

// all yields the members in ascending order.
func (s chunkSet) all(yield func(int64) bool) {
	for i, member := range s {
		if member == 1 && !yield(int64(i)) {
			return
		}
	}
}
