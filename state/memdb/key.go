package memdb

import (
	"encoding/binary"
	"strings"
)

// keySize is enough for nearly all keys: three UUIDs and a number.
const keySize = 128

// Key joins the parts of a key. Keys sort like their parts, and no key is the prefix of another with as many parts: a
// zero byte ends a text, numbers are big-endian, and a []byte part must itself be a result of Key. Different parts of the
// same types never give the same key.
func Key(parts ...any) []byte {
	var onStack [keySize]byte
	key := appendKey(onStack[:0], parts)
	return append(make([]byte, 0, len(key)), key...)
}

func appendKey(b []byte, parts []any) []byte {
	for _, p := range parts {
		switch p := p.(type) {
		case string:
			b = append(appendText(b, p), 0)
		case []byte:
			b = append(b, p...)
		case uint64:
			b = binary.BigEndian.AppendUint64(b, p)
		default:
			// The message doesn't contain p: that would make all parts of all keys escape to the heap.
			panic("memdb: key parts must be strings, bytes or uint64")
		}
	}
	return b
}

// appendText appends a text without its zero bytes, which would end it. 0x00 becomes 0x01 0x01, and 0x01 becomes 0x01
// 0x02, so that texts keep their order.
func appendText(b []byte, text string) []byte {
	if strings.IndexByte(text, 0) < 0 && strings.IndexByte(text, 1) < 0 {
		return append(b, text...)
	}
	for _, c := range []byte(text) {
		if c <= 1 {
			b = append(b, 1)
			c++
		}
		b = append(b, c)
	}
	return b
}

// KeyIf returns the joined key, or nil if the row doesn't belong into the index.
func KeyIf(indexed bool, parts ...any) []byte {
	if !indexed {
		return nil
	}
	return Key(parts...)
}
