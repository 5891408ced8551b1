package gate

import (
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"sync"
)

// During a rolling upgrade, old and new binaries must read the same Raft log entries. The cluster version identifies
// the formats that every node understands, and a feature is a field or value that some version added. Remove walks a
// value by reflection and strips the features that are newer than the cluster version.

// Versioned is implemented by Raft commands, state rows and constants that don't exist in every cluster version.
type Versioned interface {
	// SinceVersion returns the first cluster version that supports the value.
	SinceVersion() uint64
}

// Feature describes a field or a Versioned value, and the first cluster version that supports it.
type Feature struct {
	Name  string
	Since uint64
	// IsOptional means that a request can be carried out without the field, because the user didn't ask for it.
	IsOptional bool
}

// FeatureOf parses a field's tag, such as since:"2" or since:"2,optional". Without the tag, Since is 1.
// An invalid version is treated as one that no cluster will ever reach.
func FeatureOf(field reflect.StructField) Feature {
	f := Feature{Since: 1}
	f.Name, _, _ = strings.Cut(field.Tag.Get("json"), ",")
	if f.Name == "" || f.Name == "-" {
		f.Name = field.Name
	}

	tag, hasTag := field.Tag.Lookup("since")
	if !hasTag {
		return f
	}

	tag, f.IsOptional = strings.CutSuffix(tag, ",optional")
	since, err := strconv.ParseUint(tag, 10, 64)
	if err != nil {
		since = math.MaxUint64
	}
	f.Since = since
	return f
}

// Remove returns value without the features that the given cluster version doesn't support, and lists what it removed.
// Unsupported fields are zeroed, and unsupported elements are dropped from their slice or map. If the whole value is
// too new, the result is the zero T. The argument isn't modified, but the result shares its unchanged parts.
func Remove[T any](value T, version uint64) (T, []Feature) {
	if t := reflect.TypeOf(value); t == nil || newestIn(t) <= version {
		return value, nil
	}

	r := remover{version: version}
	original := reflect.ValueOf(value)
	if r.removesWhole(original) {
		return *new(T), r.removed
	}
	result := r.withoutFeatures(original)
	return result.Interface().(T), r.removed
}

// HasFeatures reports whether Remove could change any value of the same type as value.
func HasFeatures(value any) bool { return newestIn(reflect.TypeOf(value)) > 1 }

// remover strips the features that are newer than version, and lists them in removed.
type remover struct {
	version uint64
	removed []Feature
}

var versionedType = reflect.TypeFor[Versioned]()

// removesWhole reports whether v is a Versioned value that is too new. If so, it records the feature as removed.
func (r *remover) removesWhole(v reflect.Value) bool {
	if !v.Type().Implements(versionedType) || v.IsZero() {
		return false
	}

	f := Feature{Since: v.Interface().(Versioned).SinceVersion()}
	if f.Since <= r.version {
		return false
	}

	v = reflect.Indirect(v)
	if v.Kind() == reflect.Struct {
		f.Name = v.Type().Name()
	} else {
		f.Name = fmt.Sprintf("the value %q", fmt.Sprint(v))
	}

	r.removed = append(r.removed, f)
	return true
}

// withoutFeatures returns a copy of v without the features that are too new, or v itself if it can't contain any.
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
		for key, element := range v.Seq2() { // iteration order affects only the order of r.removed
			if !r.removesWhole(key) && !r.removesWhole(element) {
				out.SetMapIndex(key, r.withoutFeatures(element))
			}
		}
	default:
		return v
	}
	return out
}

// clearFields removes the features that are too new from a struct's fields, in place.
func (r *remover) clearFields(v reflect.Value) {
	for field, value := range v.Fields() {
		// An unexported embedded struct can't be set as a whole, but its fields can.
		if field.Anonymous && !field.IsExported() && value.Kind() == reflect.Struct {
			r.clearFields(value)
			continue
		}
		if !field.IsExported() || isEmpty(value) {
			continue
		}

		f := FeatureOf(field)
		switch {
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
	if v.Kind() == reflect.Slice || v.Kind() == reflect.Map {
		return v.Len() == 0
	}
	return v.IsZero()
}

// newestByType caches the results of newestIn.
var newestByType sync.Map

// newestIn returns the highest cluster version that a value of type t could require.
func newestIn(t reflect.Type) uint64 {
	newest, ok := newestByType.Load(t)
	if !ok {
		newest = findNewest(t, map[reflect.Type]bool{})
		newestByType.Store(t, newest)
	}
	return newest.(uint64)
}

// findNewest computes newestIn without the cache. seen holds the types already visited, because types can be recursive.
func findNewest(t reflect.Type, seen map[reflect.Type]bool) (newest uint64) {
	if seen[t] {
		return 0
	}
	seen[t] = true

	if t.Implements(versionedType) {
		return math.MaxUint64 // the version depends on the value, so assume the highest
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
