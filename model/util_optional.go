package model

import "encoding/json"

// Optional is a field in an update request that can be absent, null or set to a value. A plain pointer can't tell
// absent from null. Struct fields of this type need the omitzero option.
type Optional[T any] struct {
	Set   bool `cbor:"1,keyasint"` // false if the field is absent
	Value *T   `cbor:"2,keyasint"` // nil if the field is null
}

// Some returns an Optional that's set to value.
func Some[T any](value T) Optional[T] { return Optional[T]{Set: true, Value: &value} }

// MarshalJSON writes the value or null.
func (o Optional[T]) MarshalJSON() ([]byte, error) { return json.Marshal(o.Value) }

// UnmarshalJSON reads a value or null. encoding/json doesn't call it for an absent field, so Set stays false for those.
func (o *Optional[T]) UnmarshalJSON(b []byte) error {
	o.Set = true
	return json.Unmarshal(b, &o.Value)
}

// TextOf returns *text, or "" if text is nil.
func TextOf(text *string) string {
	if text == nil {
		return ""
	}
	return *text
}
