package gate

import (
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"sync"
)

// During a rolling upgrade, old and new binaries must read the same log entries. The cluster version names the formats
// that all nodes know. Remove walks a value by reflection, and takes out all that later versions have added.

// Versioned is a command of the Raft log, a row of the state or a constant that not all cluster versions have.
type Versioned interface {
	// SinceVersion returns the first cluster version that has the value.
	SinceVersion() uint64
}

// Feature is a field or a Versioned value, with the first cluster version that has the feature.
type Feature struct {
	Name  string
	Since uint64
	// IsOptional says that a user's request may be carried out without the field, because the user hasn't asked for it.
	IsOptional bool
}

// FeatureOf reads the tag of a field: since:"2" or since:"2,optional". Without the tag, Since is 1.
// An invalid version counts as a version that no cluster reaches.
func FeatureOf(field reflect.StructField) Feature {
	f := Feature{Since: 1}
	f.Name, _, _ = strings.Cut(field.Tag.Get("json"), ",")
	if f.Name == "" || f.Name == "-" {
		f.Name = field.Name
	}

	tag, hasTag := field.Tag.Lookup("since")
	tag, f.IsOptional = strings.CutSuffix(tag, ",optional")
	switch since, err := strconv.ParseUint(tag, 10, 64); {
	case !hasTag:
	case err != nil:
		f.Since = math.MaxUint64
	default:
		f.Since = since
	}
	return f
}

// Remove returns a value without the features that a cluster version lacks, and the removed features. Such a field
// becomes zero, and such an element leaves its list or map. If the whole value is too new, the result is the zero value
// of T. The argument isn't changed: the result shares the unchanged parts.
func Remove[T any](value T, version uint64) (T, []Feature) {
	if t := reflect.TypeOf(value); t == nil || newestIn(t) <= version {
		return value, nil
	}
	r := remover{version: version}
	old := reflect.ValueOf(value)
	if r.removesWhole(old) {
		return *new(T), r.removed
	}
	result := r.withoutFeatures(old)
	return result.Interface().(T), r.removed
}

// HasFeatures reports whether Remove can change a value of the same type.
func HasFeatures(value any) bool { return newestIn(reflect.TypeOf(value)) > 1 }

type remover struct {
	version uint64
	removed []Feature
}

var versionedType = reflect.TypeFor[Versioned]()

// removesWhole reports whether v is a Versioned value that is too new, and records the feature then.
func (r *remover) removesWhole(v reflect.Value) bool {
	if !v.Type().Implements(versionedType) || v.IsZero() {
		return false
	}

	f := Feature{Since: v.Interface().(Versioned).SinceVersion()}
	if f.Since <= r.version {
		return false
	}

	if v = reflect.Indirect(v); v.Kind() == reflect.Struct {
		f.Name = v.Type().Name()
	} else {
		f.Name = fmt.Sprintf("the value %q", fmt.Sprint(v))
	}

	r.removed = append(r.removed, f)
	return true
}

// withoutFeatures returns v, or a copy of v with changed parts.
func (r *remover) withoutFeatures(v reflect.Value) reflect.Value {
	if newestIn(v.Type()) <= r.version || v.IsZero() {
		return v
	}

	out := reflect.New(v.Type()).Elem()
	switch v.Kind() {
	case reflect.Pointer:
		out.Set(reflect.New(v.Type().Elem()))
		out.Elem().Set(r.withoutFeatures(v.Elem()))
	case reflect.Struct:
		out.Set(v)
		r.clearFields(out)
	case reflect.Array:
		for i := range v.Len() {
			if !r.removesWhole(v.Index(i)) {
				out.Index(i).Set(r.withoutFeatures(v.Index(i)))
			}
		}
	case reflect.Slice:
		out.Set(reflect.MakeSlice(v.Type(), 0, v.Len()))
		for _, element := range v.Seq2() {
			if !r.removesWhole(element) {
				out.Set(reflect.Append(out, r.withoutFeatures(element)))
			}
		}
	case reflect.Map:
		out.Set(reflect.MakeMapWithSize(v.Type(), v.Len()))
		for key, element := range v.Seq2() { // the order changes only the order of r.removed
			if !r.removesWhole(key) && !r.removesWhole(element) {
				out.SetMapIndex(key, r.withoutFeatures(element))
			}
		}
	default:
		return v
	}
	return out
}

// clearFields changes the fields of a struct in place.
func (r *remover) clearFields(v reflect.Value) {
	for field, value := range v.Fields() {
		switch f := FeatureOf(field); {
		case field.Anonymous && !field.IsExported() && value.Kind() == reflect.Struct: // only its fields can be set
			r.clearFields(value)
		case !field.IsExported() || isEmpty(value):
		case f.Since > r.version:
			r.removed = append(r.removed, f)
			value.SetZero()
		case r.removesWhole(value):
			value.SetZero()
		default:
			value.Set(r.withoutFeatures(value))
		}
	}
}

func isEmpty(v reflect.Value) bool {
	return v.IsZero() || (v.Kind() == reflect.Slice || v.Kind() == reflect.Map) && v.Len() == 0
}

var newestByType sync.Map // the results of newestIn

// newestIn returns the highest cluster version that a value of a type can need.
func newestIn(t reflect.Type) uint64 {
	newest, ok := newestByType.Load(t)
	if !ok {
		newest = findNewest(t, map[reflect.Type]bool{})
		newestByType.Store(t, newest)
	}
	return newest.(uint64)
}

func findNewest(t reflect.Type, seen map[reflect.Type]bool) (newest uint64) {
	if seen[t] {
		return 0
	}

	seen[t] = true
	if t.Implements(versionedType) {
		return math.MaxUint64 // only the value knows its version
	}

	switch t.Kind() {
	case reflect.Map:
		return max(findNewest(t.Key(), seen), findNewest(t.Elem(), seen))
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return findNewest(t.Elem(), seen)
	case reflect.Struct:
		for field := range t.Fields() {
			if field.IsExported() || field.Anonymous {
				newest = max(newest, FeatureOf(field).Since, findNewest(field.Type, seen))
			}
		}
	}
	return newest
}
