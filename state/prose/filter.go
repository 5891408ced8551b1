package prose

import (
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"sync"
)

// Filter removes the prose from the encoded values of one type. It works on the CBOR (RFC 8949) itself, because most
// rows of a large state are packed, and decoding them would take several times as long. A nil Filter removes nothing.
type Filter struct {
	fields  []fieldRule // for a struct, the few fields that are or contain prose
	element *Filter     // for a slice, array or map, the filter for its values
	blank   bool        // for a string, replace it with the empty string
}

// fieldRule says what to do with one field of a struct.
type fieldRule struct {
	key    uint64
	drop   bool
	filter *Filter // applied to the value, unless the field is dropped
	// onlyWith is the key of the field that must be present for the rule to apply, or 0 if it always applies.
	onlyWith uint64
}

// filters caches the results of FilterFor.
var filters sync.Map

// FilterFor returns the filter for a type that memdb can encode. It panics if one of the type's text tags is invalid.
func FilterFor(t reflect.Type) *Filter {
	filter, ok := filters.Load(t)
	if !ok {
		filter = newFilter(t, Fact)
		filters.Store(t, filter)
	}
	return filter.(*Filter)
}

// newFilter returns the filter for a type in a field of the given kind, or nil if there's nothing to remove. Stored
// types aren't recursive.
func newFilter(t reflect.Type, kind Kind) *Filter {
	switch t.Kind() {
	case reflect.String:
		if kind == Problem {
			return &Filter{blank: true}
		}
	case reflect.Pointer:
		return newFilter(t.Elem(), kind)
	case reflect.Slice, reflect.Array, reflect.Map:
		if element := newFilter(t.Elem(), kind); element != nil {
			return &Filter{element: element}
		}
	case reflect.Struct:
		if fields := rulesOf(t); len(fields) > 0 {
			return &Filter{fields: fields}
		}
	}
	return nil
}

// rulesOf returns a rule for each stored field of a struct that is or contains prose.
func rulesOf(t reflect.Type) (rules []fieldRule) {
	for field := range t.Fields() {
		kind, condition := KindOf(field)
		key, hasKey := keyOf(field)
		if !hasKey {
			// The encoder replaces an embedded struct that has no key with its fields.
			if field.Anonymous && field.Tag.Get("cbor") == "" && field.Type.Kind() == reflect.Struct {
				rules = append(rules, rulesOf(field.Type)...)
			}
			continue
		}

		rule := fieldRule{key: key, drop: kind == Prose, filter: newFilter(field.Type, kind)}
		if condition != "" {
			other, _ := t.FieldByName(condition)
			rule.onlyWith, hasKey = keyOf(other)
			if !hasKey {
				panic(fmt.Sprintf("prose: %s.%s depends on %s, which isn't stored", t, field.Name, condition))
			}
		}
		if rule.drop || rule.filter != nil {
			rules = append(rules, rule)
		}
	}
	return rules
}

func keyOf(field reflect.StructField) (key uint64, ok bool) {
	name, _, _ := strings.Cut(field.Tag.Get("cbor"), ",")
	key, err := strconv.ParseUint(name, 10, 64)
	return key, err == nil
}

// These are the CBOR major types that have contents, and the bytes that Filter writes itself.
const (
	majorBytes = 2
	majorText  = 3
	majorArray = 4
	majorMap   = 5
	majorTag   = 6

	emptyText = 0x60
	openMap   = 0xbf // starts a map without a length
	closeMap  = 0xff
)

var errMalformed = errors.New("remove prose: malformed CBOR")

// Append appends encoded, which memdb.Marshal produced, to dst without its prose. The result is CBOR, and is the same
// for values that differ only in their prose.
func (f *Filter) Append(dst, encoded []byte) ([]byte, error) {
	if f == nil {
		return append(dst, encoded...), nil
	}

	in := reader{data: encoded}
	dst = f.appendItem(dst, &in)
	if in.failed || in.at != len(encoded) {
		return nil, errMalformed
	}
	return dst, nil
}

// appendItem filters the next item of in.
func (f *Filter) appendItem(dst []byte, in *reader) []byte {
	if f == nil {
		return append(dst, in.item()...)
	}
	if f.blank {
		in.item()
		return append(dst, emptyText)
	}

	start := in.at
	major, count := in.head()
	if major == majorMap && f.fields != nil {
		return f.appendStruct(dst, in, count)
	}

	dst = append(dst, in.data[start:in.at]...)
	if major != majorArray && major != majorMap {
		return dst // a nil pointer
	}
	for ; count > 0 && !in.failed; count-- {
		if major == majorMap {
			dst = append(dst, in.item()...)
		}
		dst = f.element.appendItem(dst, in)
	}
	return dst
}

// appendStruct filters the next count fields of in. It doesn't write their number, which includes the prose.
func (f *Filter) appendStruct(dst []byte, in *reader, count uint64) []byte {
	firstField := *in
	dst = append(dst, openMap)

	copied := in.at // fields without a rule are copied in runs
	for left := count; left > 0 && !in.failed; left-- {
		start := in.at
		_, key := in.head()

		rule := f.ruleFor(key)
		if rule == nil || rule.onlyWith != 0 && !hasField(firstField, count, rule.onlyWith) {
			in.item()
			continue
		}

		if rule.drop {
			dst = append(dst, in.data[copied:start]...)
			in.item()
		} else {
			dst = append(dst, in.data[copied:in.at]...)
			dst = rule.filter.appendItem(dst, in)
		}
		copied = in.at
	}

	dst = append(dst, in.data[copied:in.at]...)
	return append(dst, closeMap)
}

// ruleFor returns the rule for a struct's field, or nil if the field has no prose.
func (f *Filter) ruleFor(key uint64) *fieldRule {
	for i := range f.fields {
		if f.fields[i].key == key {
			return &f.fields[i]
		}
	}
	return nil
}

// hasField reports whether one of the next count fields of in has the given key.
func hasField(in reader, count, key uint64) bool {
	for ; count > 0 && !in.failed; count-- {
		if _, found := in.head(); found == key {
			return true
		}
		in.item()
	}
	return false
}

// reader steps through CBOR in which all items have definite lengths. It sets failed if the data is anything else.
type reader struct {
	data   []byte
	at     int
	failed bool
}

// take returns the next n bytes, or nil if there aren't that many.
func (r *reader) take(n uint64) []byte {
	rest := r.data[r.at:]
	if n > uint64(len(rest)) {
		r.failed = true
		return nil
	}

	taken := rest[:n]
	r.at += len(taken)
	return taken
}

// head reads the start of an item. The argument is a number's value, a string's length or a collection's size.
func (r *reader) head() (major byte, argument uint64) {
	if r.at == len(r.data) {
		r.failed = true
		return 0, 0
	}
	first := r.data[r.at]
	r.at++

	// The low five bits hold a small argument, or say that it follows in 1, 2, 4 or 8 bytes.
	const oneByte, eightBytes = 24, 27
	major = first >> 5
	size := first & 0x1f
	if size < oneByte {
		return major, uint64(size)
	}
	if size > eightBytes {
		r.failed = true
		return 0, 0
	}

	for _, b := range r.take(1 << (size - oneByte)) {
		argument = argument<<8 | uint64(b)
	}
	return major, argument
}

// item reads a whole item, and returns its encoding.
func (r *reader) item() []byte {
	start := r.at
	for left := uint64(1); left > 0 && !r.failed; left-- {
		major, argument := r.head()
		switch major {
		case majorBytes, majorText:
			r.take(argument)
		case majorArray:
			left += argument
		case majorMap:
			left += 2 * argument
		case majorTag:
			left++
		}
	}
	return r.data[start:r.at]
}
