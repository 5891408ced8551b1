package model

import "encoding/json"

// Optional is a field of an update request that can be absent, null or have a value. A pointer
// can't tell absent from null. The field of a struct needs the option omitzero.
type Optional[T any] struct {
	Set   bool `cbor:"1,keyasint"` // false means absent
	Value *T   `cbor:"2,keyasint"` // nil means null
}

// Some returns a field with a value.
func Some[T any](value T) Optional[T] { return Optional[T]{Set: true, Value: &value} }

// MarshalJSON writes the value or null.
func (o Optional[T]) MarshalJSON() ([]byte, error) { return json.Marshal(o.Value) }

// UnmarshalJSON reads a value or null. encoding/json doesn't call the method for an absent
// field.
func (o *Optional[T]) UnmarshalJSON(b []byte) error {
	o.Set = true
	return json.Unmarshal(b, &o.Value)
}

// TextOf returns the text, or an empty one for nil.
func TextOf(text *string) string {
	if text == nil {
		return ""
	}
	return *text
}
