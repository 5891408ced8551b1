package input

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Setting is a key of a file with settings, such as "gpus: 1".
type Setting struct {
	Name  string
	Place string // for errors, such as berth.yaml:3

	in    *Document
	value *yaml.Node
}

// ReadSettings reads the keys of a YAML file.
func ReadSettings(name string, text []byte) ([]Setting, error) {
	d := &Document{name: name}
	if err := d.parse(text); err != nil {
		return nil, err
	}
	return Setting{in: d, value: d.root}.Settings()
}

// IsObject reports whether the value has keys.
func (s Setting) IsObject() bool { return s.value.Kind == yaml.MappingNode }

// IsList reports whether the value is a list.
func (s Setting) IsList() bool { return s.value.Kind == yaml.SequenceNode }

// Settings returns the keys of an object. The keys that "<<: *other" brings come first, unless the object has them too.
func (s Setting) Settings() ([]Setting, error) {
	if s.in.nodes += len(s.value.Content); s.in.nodes > maxNodes {
		return nil, s.in.errorf(s.value, s.Name, "file is too large or has circular aliases")
	}
	if !s.IsObject() {
		return nil, s.in.errorf(s.value, s.Name, "expected a mapping of settings, e.g. gpus: 1")
	}
	var own, merged []Setting
	for pair := range slices.Chunk(s.value.Content, 2) {
		key := Setting{pair[0].Value, fmt.Sprintf("%s:%d", s.in.name, pair[0].Line), s.in, resolveAlias(pair[1])}
		var err error
		switch {
		case pair[0].Tag == "!!merge":
			merged, err = key.Settings()
		case slices.ContainsFunc(own, key.hasSameName):
			err = s.in.errorf(pair[0], key.Name, "duplicate key")
		default:
			own = append(own, key)
		}
		if err != nil {
			return nil, err
		}
	}
	return append(slices.DeleteFunc(merged, func(key Setting) bool { return slices.ContainsFunc(own, key.hasSameName) }), own...), nil
}

func (s Setting) hasSameName(other Setting) bool { return s.Name == other.Name }

func resolveAlias(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// Values returns a single value, the items of a list, or NAME=VALUE for each key of an object, as written in the file.
func (s Setting) Values() (texts []string, err error) {
	if s.value.Kind == yaml.ScalarNode {
		return []string{s.value.Value}, nil
	}
	for i, item := range s.value.Content {
		switch item = resolveAlias(item); {
		case item.Kind != yaml.ScalarNode:
			return nil, s.in.errorf(item, s.Name, "expected a string or a number (quote strings that contain braces)")
		case s.IsList():
			texts = append(texts, item.Value)
		case i%2 == 1: // in a mapping, keys and values alternate
			texts = append(texts, s.value.Content[i-1].Value+"="+item.Value)
		}
	}
	return texts, nil
}

// Items returns the items of a list as written in the file. An item that is a list or an object becomes JSON.
func (s Setting) Items() (texts []string) {
	for _, item := range s.value.Content {
		if item = resolveAlias(item); item.Kind == yaml.ScalarNode {
			texts = append(texts, item.Value)
		} else {
			texts = append(texts, jsonText(item))
		}
	}
	return texts
}

// jsonText returns a value as JSON without blanks. Numbers stay as they are written.
func jsonText(n *yaml.Node) string {
	var items []string
	for i, item := range n.Content {
		if n.Kind == yaml.SequenceNode {
			items = append(items, jsonText(item))
		} else if i%2 == 1 {
			items = append(items, strconv.Quote(n.Content[i-1].Value)+":"+jsonText(item))
		}
	}
	switch {
	case n.Kind == yaml.SequenceNode:
		return "[" + strings.Join(items, ",") + "]"
	case n.Kind == yaml.MappingNode:
		return "{" + strings.Join(items, ",") + "}"
	case n.Kind == yaml.AliasNode && n.Alias.Kind == yaml.ScalarNode:
		return jsonText(n.Alias)
	case n.Tag == "!!str":
		return strconv.Quote(n.Value)
	}
	return n.Value
}
