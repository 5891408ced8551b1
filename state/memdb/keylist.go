package memdb

import "slices"

// keyList is an immutable list of a tree node's keys, in sorted order. They're stored in a single string, with their
// common prefix only once, because a string for each key would take more memory than the packed rows do.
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
	size := 0
	for common < len(first) && first[common] == last[common] {
		common++
	}

	for _, key := range keys {
		size += len(key) - common
	}

	text := append(make([]byte, 0, common+size), first[:common]...)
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

func (l keyList) appendKey(to []byte, i int) []byte {
	return append(append(to, l.common()...), l.rest(i)...)
}

// all returns the whole keys, in a slice with spare capacity for one more.
func (l keyList) all() []string {
	var text []byte
	for i := range l.len() {
		text = l.appendKey(text, i)
	}
	keys, whole := make([]string, l.len(), l.len()+1), string(text) // one allocation for all keys
	for i := range keys {
		size := len(l.common()) + len(l.rest(i))
		keys[i] = whole[:size]
		whole = whole[size:]
	}
	return keys
}

// cutCommon returns key without the common prefix. ok is false if key doesn't start with it, or if the list is empty.
func (l keyList) cutCommon(key []byte) (rest []byte, ok bool) {
	if l.ends == nil || len(key) < len(l.common()) || string(key[:l.ends[0]]) != l.common() {
		return nil, false
	}
	return key[l.ends[0]:], true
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

	for end := l.len(); at < end; {
		if middle := (at + end) / 2; l.rest(middle) < string(rest) {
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
		return newKeyList(slices.Insert(l.all(), at, string(key)))
	}

	ends := make([]uint32, len(l.ends)+1)
	copy(ends, l.ends[:at+1])
	for i, end := range l.ends[at:] {
		ends[at+1+i] = end + lengthOf(rest)
	}
	return keyList{l.text[:l.ends[at]] + string(rest) + l.text[l.ends[at]:], ends}
}

// without returns a copy of the list without the key at the given position.
func (l keyList) without(at int) keyList {
	if l.len() == 1 {
		return keyList{}
	}
	ends, size := make([]uint32, len(l.ends)-1), l.ends[at+1]-l.ends[at]
	copy(ends, l.ends[:at])
	for i, end := range l.ends[at+1:] {
		ends[at+i] = end - size
	}
	return keyList{l.text[:l.ends[at]] + l.text[l.ends[at+1]:], ends}
}
