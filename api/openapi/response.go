package openapi

import (
	"reflect"
	"sync"
)

// ForClients makes a response body match the published OpenAPI document. It clears the fields tagged api:"-", and
// replaces nil slices and maps, which encoding/json would write as null, with empty ones. It copies whatever it
// changes, because the body may contain rows of the cluster state, which must not be modified.
func ForClients(body any) any {
	if body == nil {
		return nil
	}
	filled, _ := normalize(reflect.ValueOf(body))
	return filled.Interface()
}

// isInternal reports whether a field is only meant for the JSON that nodes exchange. Such a field must also be tagged
// omitempty or omitzero.
func isInternal(f reflect.StructField) bool { return f.Tag.Get("api") == "-" }

// normalize returns v without nil slices, nil maps and internal fields, and reports whether the result is a copy.
func normalize(v reflect.Value) (reflect.Value, bool) {
	switch v.Kind() {
	case reflect.Struct:
		return normalizeStruct(v)
	case reflect.Slice:
		return normalizeSlice(v)
	case reflect.Map:
		return normalizeMap(v)
	case reflect.Pointer:
		if v.IsNil() {
			return v, false
		}
		if target, isCopy := normalize(v.Elem()); isCopy {
			return target.Addr(), true // shallowCopy returns addressable structs
		}
	}
	return v, false
}

// normalizeStruct is normalize for a struct. It copies v before the first change.
func normalizeStruct(v reflect.Value) (_ reflect.Value, isCopy bool) {
	for _, i := range visitedFields(v.Type()) {
		field := v.Type().Field(i)
		if v.Field(i).IsZero() && canBeAbsent(field) {
			continue // encoding/json omits the field anyway
		}

		filled, changed := normalize(v.Field(i))
		if isInternal(field) {
			filled = reflect.Zero(filled.Type())
			changed = true
		}
		if !changed {
			continue
		}

		if !isCopy {
			v = shallowCopy(v)
			isCopy = true
		}
		v.Field(i).Set(filled)
	}
	return v, isCopy
}

// normalizeSlice is normalize for a slice. It copies v before the first change.
func normalizeSlice(v reflect.Value) (_ reflect.Value, isCopy bool) {
	if v.IsNil() {
		return reflect.MakeSlice(v.Type(), 0, 0), true
	}
	if !mayChange(v.Type().Elem()) {
		return v, false
	}

	for i := range v.Len() {
		filled, changed := normalize(v.Index(i))
		if !changed {
			continue
		}

		if !isCopy {
			v = shallowCopy(v)
			isCopy = true
		}
		v.Index(i).Set(filled)
	}
	return v, isCopy
}

// normalizeMap is normalize for a map. If the values are of a type that may change, it always makes a copy.
func normalizeMap(v reflect.Value) (_ reflect.Value, isCopy bool) {
	if v.IsNil() {
		return reflect.MakeMap(v.Type()), true
	}
	if !mayChange(v.Type().Elem()) {
		return v, false
	}

	filled := reflect.MakeMapWithSize(v.Type(), v.Len())
	for key, value := range v.Seq2() {
		value, _ = normalize(value)
		filled.SetMapIndex(key, value)
	}
	return filled, true
}

func shallowCopy(v reflect.Value) reflect.Value {
	if v.Kind() == reflect.Slice {
		return reflect.AppendSlice(reflect.MakeSlice(v.Type(), 0, v.Len()), v)
	}
	c := reflect.New(v.Type()).Elem()
	c.Set(v)
	return c
}

// mayChange reports whether normalize could change a value of type t, because it is or contains a slice, a map or an
// internal field.
func mayChange(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Slice:
		return t.Elem().Kind() != reflect.Uint8 // JSON encodes bytes as a string
	case reflect.Map:
		return true
	case reflect.Pointer:
		return t.Elem().Kind() == reflect.Struct && mayChange(t.Elem())
	case reflect.Struct:
		return len(visitedFields(t)) > 0
	}
	return false
}

// visitedFieldsByType caches the results of visitedFields.
var visitedFieldsByType sync.Map

// visitedFields returns the indexes of the struct fields that normalize must visit. The struct must not be recursive.
func visitedFields(t reflect.Type) (indexes []int) {
	if known, ok := visitedFieldsByType.Load(t); ok {
		return known.([]int)
	}

	for f := range t.Fields() {
		content := f.Type
		if kind := content.Kind(); canBeAbsent(f) && (kind == reflect.Slice || kind == reflect.Map) {
			content = content.Elem() // a nil slice or map is omitted from the JSON, so only its elements matter
		}

		encoded := f.IsExported() && f.Tag.Get("json") != "-"
		if encoded && (isInternal(f) || mayChange(content)) {
			indexes = append(indexes, f.Index[0])
		}
	}

	visitedFieldsByType.Store(t, indexes)
	return indexes
}
