package input

import (
	"encoding"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"berth/internal/spelling"
	"berth/model/process"
)

// The API's types only know how to decode JSON. To read YAML into one, this file walks the YAML tree alongside the Go
// type and builds maps, slices and scalars that can be encoded as JSON. Knowing the type lets it interpret each scalar
// correctly, and report mistakes by line.

// Types that convert treats specially.
var (
	textType     = reflect.TypeFor[encoding.TextUnmarshaler]()
	decoderType  = reflect.TypeFor[json.Unmarshaler]()
	anyJSONType  = reflect.TypeFor[json.RawMessage]()
	variableList = reflect.TypeFor[[]process.EnvVar]()
)

// convert turns a YAML node into a value whose JSON encoding can be decoded into type t. field is the node's path for
// error messages, such as resources.gpu_count.
func (d *Document) convert(n *yaml.Node, t reflect.Type, field string) (any, error) {
	n, err := d.resolve(n, field)
	if err != nil {
		return nil, err
	}
	if n.Tag == "!!null" {
		return nil, nil
	}

	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}

	// A struct that decodes its own JSON and has a Value field is a model.Optional. Convert it as the type of Value.
	if t.Kind() == reflect.Struct && reflect.PointerTo(t).Implements(decoderType) {
		if value, ok := t.FieldByName("Value"); ok {
			return d.convert(n, value.Type, field)
		}
	}

	switch {
	case t == anyJSONType || t.Kind() == reflect.Interface:
		var value any
		if err := n.Decode(&value); err != nil {
			return nil, d.errorf(n, field, "can't be converted to JSON")
		}
		return value, nil
	case reflect.PointerTo(t).Implements(textType):
		// The error message assumes that this type is a timestamp.
		target := reflect.New(t).Interface().(encoding.TextUnmarshaler)
		if err := target.UnmarshalText([]byte(n.Value)); err != nil {
			return nil, d.errorf(n, field, "expected a timestamp like 2026-01-31T12:00:00Z, got %s", describeValue(n))
		}
		return n.Value, nil
	case t == variableList && n.Kind == yaml.MappingNode:
		return d.variables(n, field)
	}

	switch t.Kind() {
	case reflect.Struct:
		return d.object(n, field, jsonFields(t), nil)
	case reflect.Map:
		return d.object(n, field, nil, t.Elem())
	case reflect.Slice:
		return d.list(n, t.Elem(), field)
	case reflect.Bool:
		return d.boolean(n, field)
	case reflect.String:
		return d.text(n, field)
	default:
		return d.number(n, t, field)
	}
}

// resolve returns the node that an alias refers to, or n itself if it isn't an alias. It also counts the nodes visited
// and fails if there are too many, because an alias can refer to a node that contains that same alias.
func (d *Document) resolve(n *yaml.Node, field string) (*yaml.Node, error) {
	d.nodes++
	if d.nodes > maxNodes {
		return nil, d.errorf(n, field, "file is too large (max %d values)", maxNodes)
	}
	if n.Kind == yaml.AliasNode {
		return n.Alias, nil
	}
	return n, nil
}

// object converts a YAML mapping. For a struct, structFields holds the allowed keys and their types. For a map,
// structFields is nil, any key is allowed, and mapElem is the type of all values.
func (d *Document) object(
	n *yaml.Node, field string, structFields map[string]reflect.Type, mapElem reflect.Type,
) (any, error) {
	if n.Kind != yaml.MappingNode {
		return nil, d.errorf(n, field, "expected a mapping (key: value), got %s", describeValue(n))
	}

	result := map[string]any{}
	lineOf := map[string]int{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key := n.Content[i]
		if key.Tag == "!!merge" {
			if err := d.merge(result, n.Content[i+1], field, structFields, mapElem); err != nil {
				return nil, err
			}
			continue
		}

		t := mapElem
		if structFields != nil {
			t = structFields[key.Value]
			if t == nil {
				return nil, d.unknownKey(key, field, structFields)
			}
		}

		if line := lineOf[key.Value]; line != 0 {
			return nil, d.errorf(key, field, "duplicate key %s (first set on line %d)", key.Value, line)
		}
		lineOf[key.Value] = key.Line

		path := strings.TrimPrefix(field+"."+key.Value, ".")
		converted, err := d.convert(n.Content[i+1], t, path)
		if err != nil {
			return nil, err
		}
		result[key.Value] = converted
	}
	return result, nil
}

// merge handles a YAML merge key (<<). It converts n, the key's value, and copies its entries into result. The merge
// key must come before the object's own keys, which override the merged ones.
func (d *Document) merge(
	result map[string]any, n *yaml.Node, field string, structFields map[string]reflect.Type, mapElem reflect.Type,
) error {
	n, err := d.resolve(n, field)
	if err != nil {
		return err
	}
	if len(result) > 0 || n.Kind != yaml.MappingNode {
		return d.errorf(n, field, "<< must be the first key and refer to a mapping")
	}

	converted, err := d.object(n, field, structFields, mapElem)
	if err != nil {
		return err
	}

	maps.Copy(result, converted.(map[string]any))
	return nil
}

func (d *Document) unknownKey(key *yaml.Node, field string, fields map[string]reflect.Type) error {
	known := slices.Sorted(maps.Keys(fields))
	hint := "valid keys: " + strings.Join(known, ", ")
	if near := spelling.Nearest(key.Value, known); near != "" {
		hint = "did you mean " + near + "?"
	}
	return d.errorf(key, field, "unknown key %q (%s)", key.Value, hint)
}

func (d *Document) list(n *yaml.Node, item reflect.Type, field string) (any, error) {
	if n.Kind != yaml.SequenceNode {
		return nil, d.errorf(n, field, "expected a list like [one, two], got %s", describeValue(n))
	}

	items := []any{}
	for i, c := range n.Content {
		converted, err := d.convert(c, item, field+"["+strconv.Itoa(i)+"]")
		if err != nil {
			return nil, err
		}
		items = append(items, converted)
	}
	return items, nil
}

// variables converts a Compose-style mapping of environment variables to a list, in the order they're written.
func (d *Document) variables(n *yaml.Node, field string) (any, error) {
	values, err := d.object(n, field, nil, reflect.TypeFor[string]())
	if err != nil {
		return nil, err
	}

	items := []any{}
	remaining := values.(map[string]any)
	for _, name := range keysOf(n) {
		// keysOf returns a name twice if it overrides a merged one. Add each name only once.
		if value, ok := remaining[name]; ok {
			items = append(items, map[string]any{"name": name, "value": value})
			delete(remaining, name)
		}
	}
	return items, nil
}

// keysOf returns the keys of a mapping in order, with merged keys in place of <<. The mapping must have been validated
// by object.
func keysOf(n *yaml.Node) (keys []string) {
	for pair := range slices.Chunk(resolveAlias(n).Content, 2) {
		if pair[0].Tag == "!!merge" {
			keys = append(keys, keysOf(pair[1])...)
		} else {
			keys = append(keys, pair[0].Value)
		}
	}
	return keys
}

// text returns a scalar exactly as it's written: 3.10 stays 3.10, and yes stays yes.
func (d *Document) text(n *yaml.Node, field string) (any, error) {
	if n.Kind != yaml.ScalarNode {
		return nil, d.errorf(n, field, "expected a string, got %s", describeValue(n))
	}
	return n.Value, nil
}

func (d *Document) boolean(n *yaml.Node, field string) (any, error) {
	if n.Kind == yaml.ScalarNode {
		switch strings.ToLower(n.Value) {
		case "true", "yes", "on":
			return true, nil
		case "false", "no", "off":
			return false, nil
		}
	}
	return nil, d.errorf(n, field, "expected true or false, got %s", describeValue(n))
}

func (d *Document) number(n *yaml.Node, t reflect.Type, field string) (any, error) {
	if n.Kind == yaml.ScalarNode {
		digits := strings.ReplaceAll(n.Value, "_", "")
		if value, err := strconv.ParseInt(digits, 10, t.Bits()); err == nil {
			return value, nil
		}
	}
	return nil, d.errorf(n, field, "expected an integer, got %s", describeValue(n))
}

// describeValue describes a value for error messages.
func describeValue(n *yaml.Node) string {
	switch n.Kind {
	case yaml.MappingNode:
		return "a mapping"
	case yaml.SequenceNode:
		return "a list"
	}
	return strconv.Quote(n.Value)
}

// jsonFields returns the types of a struct's fields keyed by JSON name, including the fields of embedded structs.
func jsonFields(t reflect.Type) map[string]reflect.Type {
	fields := map[string]reflect.Type{}
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous && name == "":
			inner := jsonFields(f.Type)
			maps.Copy(inner, fields) // outer fields hide inner fields
			fields = inner
		case f.IsExported() && name != "" && name != "-":
			fields[name] = f.Type
		}
	}
	return fields
}
