package input

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"berth/internal/message"
)

// Setting is one key and its value in a settings file, such as "gpus: 1".
type Setting struct {
	Name  string
	Place string // the location for error messages, such as berth.yaml:3

	in    *Document
	value *yaml.Node
}

// ReadSettings returns the top-level settings in a YAML file.
func ReadSettings(name string, text []byte) ([]Setting, error) {
	d := &Document{name: name}
	if err := d.parse(text); err != nil {
		return nil, err
	}
	return Setting{in: d, value: d.root}.Settings()
}

// IsObject reports whether the value is a mapping.
func (s Setting) IsObject() bool { return s.value.Kind == yaml.MappingNode }

// IsList reports whether the value is a list.
func (s Setting) IsList() bool { return s.value.Kind == yaml.SequenceNode }

// Settings returns the settings in a mapping. Those merged in with "<<: *other" come first, unless the mapping
// overrides them.
func (s Setting) Settings() ([]Setting, error) {
	// Count the nodes visited, so that circular aliases can't cause endless recursion.
	s.in.nodes += len(s.value.Content)
	if s.in.nodes > maxNodes {
		return nil, s.in.errorf(s.value, s.Name, "file is too large or has circular aliases")
	}
	if !s.IsObject() {
		return nil, s.in.errorf(s.value, s.Name, "expected a mapping of settings, e.g. gpus: 1")
	}

	var own, merged []Setting
	for pair := range slices.Chunk(s.value.Content, 2) {
		key := pair[0]
		setting := s.nested(key.Value, key.Line, pair[1])

		if key.Tag == "!!merge" {
			var err error
			merged, err = setting.Settings()
			if err != nil {
				return nil, err
			}
			continue
		}

		if slices.ContainsFunc(own, setting.hasSameName) {
			return nil, s.in.errorf(key, setting.Name, "duplicate key (remove or rename one)")
		}
		own = append(own, setting)
	}

	isOverridden := func(m Setting) bool { return slices.ContainsFunc(own, m.hasSameName) }
	merged = slices.DeleteFunc(merged, isOverridden)
	return append(merged, own...), nil
}

// nested returns a setting inside s.
func (s Setting) nested(name string, line int, value *yaml.Node) Setting {
	return Setting{
		Name:  name,
		Place: fmt.Sprintf("%s:%d", s.in.name, line),
		in:    s.in,
		value: resolveAlias(value),
	}
}

func (s Setting) hasSameName(other Setting) bool { return s.Name == other.Name }

func resolveAlias(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// IsNull reports whether the value is null, ~ or missing.
func (s Setting) IsNull() bool { return s.value.Tag == "!!null" }

// Errorf returns an error that starts with the setting's line and name.
func (s Setting) Errorf(format string, args ...any) *message.Error {
	return message.Errorf("%s: %s: %w", s.Place, s.Name, fmt.Errorf(format, args...))
}

// Text returns a single value as written in the file. Null is an error.
func (s Setting) Text() (string, error) {
	switch {
	case s.IsNull():
		return "", s.Errorf("missing value").
			Advise(`Set a value or remove the entry. If you mean the text %q, quote it`, s.value.Value)
	case s.value.Kind != yaml.ScalarNode:
		return "", s.Errorf("expected a string or a number").
			Advise(`Quote strings that contain braces, brackets or ": "`)
	}
	return s.value.Value, nil
}

// Entries returns the settings in a mapping, the items in a list, or else s itself. Items take their list's name.
func (s Setting) Entries() (entries []Setting, err error) {
	if s.IsObject() {
		return s.Settings()
	}
	if !s.IsList() {
		return []Setting{s}, nil
	}

	for _, item := range s.value.Content {
		entries = append(entries, s.nested(s.Name, item.Line, item))
	}
	return entries, nil
}

// Values returns a setting as a list of strings, as they're written in the file: a single value, each item in a list,
// or NAME=VALUE for each key of a mapping. Unlike Items, it rejects nested lists and mappings.
func (s Setting) Values() (texts []string, err error) {
	entries, err := s.Entries()
	if err != nil {
		return nil, err
	}

	for _, e := range entries {
		text, err := e.Text()
		if err != nil {
			return nil, err
		}
		if s.IsObject() {
			text = e.Name + "=" + text
		}
		texts = append(texts, text)
	}
	return texts, nil
}

// Items returns the items in a list as they're written in the file. Unlike Values, it accepts an item that is itself a
// list or a mapping, and returns that item as JSON.
func (s Setting) Items() (texts []string, err error) {
	entries, err := s.Entries()
	if err != nil {
		return nil, err
	}

	for _, e := range entries {
		if e.IsList() || e.IsObject() {
			texts = append(texts, jsonText(e.value))
			continue
		}

		text, err := e.Text()
		if err != nil {
			return nil, err
		}
		texts = append(texts, text)
	}
	return texts, nil
}

// jsonText returns a value as compact JSON. Numbers stay as they're written.
func jsonText(n *yaml.Node) string {
	var items []string
	switch {
	case n.Kind == yaml.SequenceNode:
		for _, item := range n.Content {
			items = append(items, jsonText(item))
		}
		return "[" + strings.Join(items, ",") + "]"
	case n.Kind == yaml.MappingNode:
		for pair := range slices.Chunk(n.Content, 2) {
			items = append(items, strconv.Quote(pair[0].Value)+":"+jsonText(pair[1]))
		}
		return "{" + strings.Join(items, ",") + "}"
	case n.Kind == yaml.AliasNode && n.Alias.Kind == yaml.ScalarNode:
		return jsonText(n.Alias)
	case n.Tag == "!!null":
		return "null"
	case n.Tag == "!!str":
		return strconv.Quote(n.Value)
	}
	return n.Value
}
