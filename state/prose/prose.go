// Package prose defines which stored fields are prose, and removes them from encoded rows.
//
// Prose is text for people that the state machine words itself, such as an event's message. Any build may word it
// differently, so it doesn't count when states are compared, and no rule's outcome may depend on it. Text that is
// copied unchanged from a log entry, such as a description or a node's report, is the same in every build, and counts.
//
// A field that can hold prose has one of these tags:
//
//	text:"prose"           the field doesn't count
//	text:"prose,if=Other"  the same, but only in rows where the omitempty field Other is set
//	text:"problem"         it counts whether the string is set, or which keys the map has, but the words don't
package prose

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"

	"berth/state/memdb"
)

// Kind says how much of a field counts.
type Kind string

// The kinds of fields.
const (
	Fact    Kind = ""        // all of the field counts
	Prose   Kind = "prose"   // none of it counts
	Problem Kind = "problem" // only its presence counts
)

// KindOf parses a field's tag. If condition isn't empty, the field is a Fact unless the field of that name is set.
// KindOf panics if the tag is invalid.
func KindOf(field reflect.StructField) (kind Kind, condition string) {
	name, condition, _ := strings.Cut(field.Tag.Get("text"), ",if=")
	kind = Kind(name)
	if kind != Fact && kind != Prose && kind != Problem {
		panic(fmt.Sprintf("prose: field %s has the unknown tag text:%q", field.Name, name))
	}
	return kind, condition
}

// Equal reports whether two values would be stored alike, apart from their prose. Values that can't be encoded aren't
// equal.
func Equal[T any](a, b T) bool {
	filter := FilterFor(reflect.TypeFor[T]())

	var facts [2][]byte
	for i, value := range []T{a, b} {
		encoded, err := memdb.Marshal(value)
		if err != nil {
			return false
		}
		facts[i], err = filter.Append(nil, encoded)
		if err != nil {
			return false
		}
	}
	return bytes.Equal(facts[0], facts[1])
}
