package formats

import (
	"encoding"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"berth/api/openapi"
	"berth/internal/gate"
)

// DescribeCBOR describes commands and rows, whose types are given by their paths.
func DescribeCBOR(roots map[string]reflect.Type, clusterVersion uint64) Description {
	d := cborDescriber{Description{ClusterVersion: clusterVersion, Parts: map[string]Part{}}, openapi.Values}
	for path, t := range roots {
		d.addRoot(path, t)
	}
	return d.Description
}

type cborDescriber struct {
	Description
	constantsOf func(reflect.Type) []string
}

func (d cborDescriber) addRoot(path string, t reflect.Type) {
	d.add(path, Part{Name: t.Name(), Since: sinceOf(reflect.New(t))}, t, nil)
}

func sinceOf(v reflect.Value) uint64 {
	if versioned, ok := v.Interface().(gate.Versioned); ok {
		return versioned.SinceVersion()
	}
	return 1
}

// add describes a value of a type. outer has the structs around the value.
func (d cborDescriber) add(path string, p Part, t reflect.Type, outer []reflect.Type) {
	shape, inner := shapeOf(t)
	p.Type = strings.TrimSpace(shape + " " + p.Type)
	d.Parts[path] = p
	for _, t := range inner {
		if t.Kind() == reflect.Struct && !slices.Contains(outer, t) {
			d.addFields(path, t, append(slices.Clone(outer), t))
		}
		for _, constant := range d.constantsOf(t) {
			value := reflect.New(t).Elem()
			value.SetString(constant)
			d.Parts[path+"="+constant] = Part{Parent: path, Since: sinceOf(value)}
		}
	}
}

func (d cborDescriber) addFields(path string, t reflect.Type, outer []reflect.Type) {
	for field := range t.Fields() {
		key, options, _ := strings.Cut(field.Tag.Get("cbor"), ",")
		switch {
		case field.Anonymous && key == "" && field.Type.Kind() == reflect.Struct: // the encoder writes its fields here
			d.addFields(path, field.Type, outer)
		case key != "-" && (field.IsExported() || field.Anonymous):
			p := Part{Parent: path, Name: structName(t) + "." + field.Name, Since: gate.FeatureOf(field).Since}
			p.Type = strings.TrimPrefix(strings.TrimPrefix(options, "keyasint"), ",")
			if !isLeftOutIfZero(field.Type, options) {
				p.IfNew = "is written even without a value, which would stop servers of the release: add omitempty, or omitzero for a struct"
			}
			d.add(path+"."+key, p, field.Type, outer)
		}
	}
}

// structName returns the name of a type without its type arguments.
func structName(t reflect.Type) string {
	name, _, _ := strings.Cut(t.Name(), "[")
	return name
}

func isLeftOutIfZero(t reflect.Type, options string) bool {
	isComposite := t.Kind() == reflect.Struct || t.Kind() == reflect.Array
	return strings.Contains(options, "omitzero") || strings.Contains(options, "omitempty") && !isComposite
}

// shapeOf returns a type without names, and the types of its keys and elements that may have fields or constants.
func shapeOf(t reflect.Type) (shape string, inner []reflect.Type) {
	switch {
	case t == reflect.TypeFor[time.Time]():
		return "time", nil
	case t.Kind() != reflect.Pointer && reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.BinaryMarshaler]()):
		return "binary " + t.String(), nil
	}
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array:
		shape, inner = shapeOf(t.Elem())
		if t.Kind() == reflect.Array {
			return fmt.Sprintf("[%d]%s", t.Len(), shape), inner
		}
		return map[reflect.Kind]string{reflect.Pointer: "*", reflect.Slice: "[]"}[t.Kind()] + shape, inner
	case reflect.Map:
		key, keyTypes := shapeOf(t.Key())
		shape, inner = shapeOf(t.Elem())
		return "map[" + key + "]" + shape, append(keyTypes, inner...)
	}
	return t.Kind().String(), []reflect.Type{t}
}
