package memdb

import "slices"

// keyList is an immutable list of a tree node's keys, in sorted order. The keys are stored in a single string that
// holds their common prefix only once. A separate string for each key would take more memory than the compressed rows
// themselves.
//
// For example, the keys "run1" and "run22" are stored as the text "run122", with ends [3, 4, 6].
type keyList struct {
	// text is the common prefix, followed by the rest of each key.
	text string

	// ends holds the offsets in text at which the prefix and each key end. It's nil if there are no keys.
	ends []uint32
}

// newKeyList returns a list of keys, which must be sorted.
func newKeyList(keys []string) keyList {
	if len(keys) == 0 {
		return keyList{}
	}

	// The keys are sorted, so a prefix that the first and the last one share is common to all.
	first := keys[0]
	last := keys[len(keys)-1]
	common := 0
	for common < len(first) && first[common] == last[common] {
		common++
	}

	size := common
	for _, key := range keys {
		size += len(key) - common
	}

	text := append(make([]byte, 0, size), first[:common]...)
	ends := make([]uint32, 1, len(keys)+1)
	ends[0] = lengthOf(text)
	for _, key := range keys {
		text = append(text, key[common:]...)
		ends = append(ends, lengthOf(text))
	}
	return keyList{string(text), ends}
}

func lengthOf(text []byte) uint32 { return uint32(len(text)) } // #nosec G115 -- keys and rows are far shorter

func (l keyList) len() int { return max(0, len(l.ends)-1) }

// common returns the prefix that all keys share. The list must not be empty.
func (l keyList) common() string { return l.text[:l.ends[0]] }

// rest returns key i without the common prefix.
func (l keyList) rest(i int) string { return l.text[l.ends[i]:l.ends[i+1]] }

// appendKey appends the whole of key i to dst.
func (l keyList) appendKey(dst []byte, i int) []byte {
	dst = append(dst, l.common()...)
	return append(dst, l.rest(i)...)
}

// all returns the whole keys, in a slice with spare capacity for one more.
func (l keyList) all() []string {
	// Slice the keys out of a single string, which saves an allocation for each.
	var buf []byte
	for i := range l.len() {
		buf = l.appendKey(buf, i)
	}
	joined := string(buf)

	keys := make([]string, l.len(), l.len()+1)
	for i := range keys {
		size := len(l.common()) + len(l.rest(i))
		keys[i] = joined[:size]
		joined = joined[size:]
	}
	return keys
}

// cutCommon returns key without the common prefix. ok is false if key lacks that prefix, or if the list is empty.
func (l keyList) cutCommon(key []byte) (rest []byte, ok bool) {
	if l.ends == nil {
		return nil, false
	}

	common := l.common()
	if len(key) < len(common) || string(key[:len(common)]) != common {
		return nil, false
	}
	return key[len(common):], true
}

// find returns the position of key, or the position at which it would be inserted, and whether it was found.
func (l keyList) find(key []byte) (at int, ok bool) {
	rest, ok := l.cutCommon(key)
	if !ok {
		// Without the common prefix, key sorts either before or after all the keys.
		if l.ends == nil || string(key) < l.common() {
			return 0, false
		}
		return l.len(), false
	}

	// Do a binary search on the rest.
	end := l.len()
	for at < end {
		middle := (at + end) / 2
		if l.rest(middle) < string(rest) {
			at = middle + 1
		} else {
			end = middle
		}
	}
	return at, at < l.len() && l.rest(at) == string(rest)
}

// with returns a copy of the list with key inserted at the given position.
func (l keyList) with(at int, key []byte) keyList {
	rest, ok := l.cutCommon(key)
	if !ok {
		// The common prefix changes, so rebuild the list.
		keys := slices.Insert(l.all(), at, string(key))
		return newKeyList(keys)
	}

	// Insert the key's end offset, and shift the later offsets by its length.
	ends := make([]uint32, len(l.ends)+1)
	copy(ends, l.ends[:at+1])
	for i, end := range l.ends[at:] {
		ends[at+1+i] = end + lengthOf(rest)
	}

	start := l.ends[at]
	return keyList{l.text[:start] + string(rest) + l.text[start:], ends}
}

// without returns a copy of the list without the key at the given position.
func (l keyList) without(at int) keyList {
	if l.len() == 1 {
		return keyList{}
	}

	// Drop the key's end offset, and shift the later offsets back by its length.
	start := l.ends[at]
	size := l.ends[at+1] - start
	ends := make([]uint32, len(l.ends)-1)
	copy(ends, l.ends[:at])
	for i, end := range l.ends[at+1:] {
		ends[at+i] = end - size
	}
	return keyList{l.text[:start] + l.text[start+size:], ends}
}
