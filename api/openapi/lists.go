package openapi

import (
	"reflect"
	"sync"
)

// WithEmptyLists returns the body of an answer with empty lists and maps where encoding/json would write null. The
// function copies the parts that it changes, because the body may contain rows of the state.
func WithEmptyLists(body any) any {
	if body == nil {
		return nil
	}
	filled, _ := replaceNils(reflect.ValueOf(body))
	return filled.Interface()
}

// replaceNils returns v without nil lists and nil maps, and whether the result is a changed copy.
func replaceNils(v reflect.Value) (reflect.Value, bool) {
	switch kind := v.Kind(); {
	case kind == reflect.Struct:
		return replaceNilsInParts(v, listFields(v.Type()), reflect.Value.Field)
	case kind == reflect.Pointer && !v.IsNil():
		if target, isCopy := replaceNils(v.Elem()); isCopy {
			return target.Addr(), true // copies of structs have an address
		}
	case kind == reflect.Map && v.IsNil():
		return reflect.MakeMap(v.Type()), true
	case kind == reflect.Map && mayHaveLists(v.Type().Elem()):
		filled := reflect.MakeMapWithSize(v.Type(), v.Len())
		for key, value := range v.Seq2() {
			value, _ = replaceNils(value)
			filled.SetMapIndex(key, value)
		}
		return filled, true
	case kind == reflect.Slice && v.IsNil():
		return reflect.MakeSlice(v.Type(), 0, 0), true
	case kind == reflect.Slice && mayHaveLists(v.Type().Elem()):
		indexes := make([]int, v.Len())
		for i := range indexes {
			indexes[i] = i
		}
		return replaceNilsInParts(v, indexes, reflect.Value.Index)
	}
	return v, false
}

// replaceNilsInParts is replaceNils for some fields of a struct or items of a list.
func replaceNilsInParts(v reflect.Value, indexes []int, part func(reflect.Value, int) reflect.Value) (_ reflect.Value, isCopy bool) {
	for _, i := range indexes {
		if v.Kind() == reflect.Struct && v.Field(i).IsZero() && canBeAbsent(v.Type().Field(i)) {
			continue
		}
		filled, isChanged := replaceNils(part(v, i))
		if !isChanged {
			continue
		}
		if !isCopy {
			v, isCopy = shallowCopy(v), true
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

// mayHaveLists reports whether a value of the type can be or contain a list or a map that JSON shows as null.
func mayHaveLists(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Slice:
		return t.Elem().Kind() != reflect.Uint8 // bytes are no list in JSON
	case reflect.Map:
		return true
	case reflect.Pointer:
		return t.Elem().Kind() == reflect.Struct && mayHaveLists(t.Elem())
	case reflect.Struct:
		return len(listFields(t)) > 0
	}
	return false
}

// listFieldsByType caches the results of listFields.
var listFieldsByType sync.Map

// listFields returns the indexes of the fields of a struct that replaceNils must visit. The struct must not contain itself.
func listFields(t reflect.Type) (indexes []int) {
	if known, ok := listFieldsByType.Load(t); ok {
		return known.([]int)
	}
	for f := range t.Fields() {
		content := f.Type
		if kind := content.Kind(); canBeAbsent(f) && (kind == reflect.Slice || kind == reflect.Map) {
			content = content.Elem() // the list itself is never null
		}
		if f.IsExported() && f.Tag.Get("json") != "-" && mayHaveLists(content) {
			indexes = append(indexes, f.Index[0])
		}
	}
	listFieldsByType.Store(t, indexes)
	return indexes
}
