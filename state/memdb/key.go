package memdb

import (
	"encoding/binary"
	"strings"
)

// keySize is the size of the stack buffers that keys are built in. It fits three UUIDs and a number, which is enough
// for nearly all keys.
const keySize = 128

// Key joins parts into an index key. A string is terminated by a zero byte, a uint64 is big-endian, and a []byte must
// itself be a result of Key.
//
// Keys sort in the same order as their parts, and no key is a prefix of another key with the same number of parts.
// Different values of the same types never produce the same key.
func Key(parts ...any) []byte {
	var onStack [keySize]byte
	key := appendKey(onStack[:0], parts)
	return append(make([]byte, 0, len(key)), key...)
}

func appendKey(b []byte, parts []any) []byte {
	for _, p := range parts {
		switch p := p.(type) {
		case string:
			b = appendText(b, p)
			b = append(b, 0)
		case []byte:
			b = append(b, p...)
		case uint64:
			b = binary.BigEndian.AppendUint64(b, p)
		default:
			// Including p in the message would make every key part escape to the heap.
			panic("memdb: key parts must be strings, bytes or uint64")
		}
	}
	return b
}

// appendText appends text to b. A zero byte terminates a string in a key, so any in text are escaped: 0x00 becomes
// 0x01 0x01, and 0x01 becomes 0x01 0x02. This escaping preserves the sort order.
func appendText(b []byte, text string) []byte {
	if strings.IndexByte(text, 0) < 0 && strings.IndexByte(text, 1) < 0 {
		return append(b, text...)
	}

	for _, c := range []byte(text) {
		if c <= 1 {
			b = append(b, 1, c+1)
		} else {
			b = append(b, c)
		}
	}
	return b
}

// KeyIf returns Key(parts...) if indexed is true. Otherwise it returns nil, which leaves the row out of the index.
func KeyIf(indexed bool, parts ...any) []byte {
	if !indexed {
		return nil
	}
	return Key(parts...)
}
