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
	kind := v.Kind()
	switch {
	case kind == reflect.Struct:
		return normalizeParts(v, visitedFields(v.Type()), reflect.Value.Field)
	case kind == reflect.Pointer && !v.IsNil():
		if target, isCopy := normalize(v.Elem()); isCopy {
			return target.Addr(), true // shallowCopy returns addressable structs
		}
	case kind == reflect.Map && v.IsNil():
		return reflect.MakeMap(v.Type()), true
	case kind == reflect.Map && mayChange(v.Type().Elem()):
		filled := reflect.MakeMapWithSize(v.Type(), v.Len())
		for key, value := range v.Seq2() {
			value, _ = normalize(value)
			filled.SetMapIndex(key, value)
		}
		return filled, true
	case kind == reflect.Slice && v.IsNil():
		return reflect.MakeSlice(v.Type(), 0, 0), true
	case kind == reflect.Slice && mayChange(v.Type().Elem()):
		indexes := make([]int, v.Len())
		for i := range indexes {
			indexes[i] = i
		}
		return normalizeParts(v, indexes, reflect.Value.Index)
	}
	return v, false
}

// normalizeParts normalizes the given fields of a struct or elements of a slice, copying v before the first change.
// part is reflect.Value.Field for a struct, and reflect.Value.Index for a slice.
func normalizeParts(
	v reflect.Value, indexes []int, part func(reflect.Value, int) reflect.Value,
) (_ reflect.Value, isCopy bool) {
	for _, i := range indexes {
		if v.Kind() == reflect.Struct && v.Field(i).IsZero() && canBeAbsent(v.Type().Field(i)) {
			continue // encoding/json omits the field anyway
		}

		filled, changed := normalize(part(v, i))
		if v.Kind() == reflect.Struct && isInternal(v.Type().Field(i)) {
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
		part(v, i).Set(filled)
	}
	return v, isCopy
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
