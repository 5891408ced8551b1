package input

import (
	"fmt"

	"go.yaml.in/yaml/v3"
)

// Setting is a key of a file with settings, such as "gpus: 1".
type Setting struct {
	Name   string
	Values []string // a single value, the items of a list, or NAME=VALUE for each key of an object
	Place  string   // for errors, such as berth.yaml:3
}

// ReadSettings reads a YAML file whose keys have simple values, lists or objects of simple values.
func ReadSettings(name string, text []byte) ([]Setting, error) {
	d := &Document{name: name}
	if err := d.parse(text); err != nil {
		return nil, err
	}
	if d.root.Kind != yaml.MappingNode {
		return nil, d.errorf(d.root, "", "here must be settings, such as gpus: 1")
	}
	var settings []Setting
	for i := 0; i+1 < len(d.root.Content); i += 2 {
		key, value := d.root.Content[i], d.root.Content[i+1]
		texts, err := d.textsOf(key.Value, value)
		if err != nil {
			return nil, err
		}
		settings = append(settings, Setting{key.Value, texts, fmt.Sprintf("%s:%d", name, key.Line)})
	}
	return settings, nil
}

// textsOf returns the values of a key as written in the file.
func (d *Document) textsOf(key string, n *yaml.Node) (texts []string, err error) {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	if n.Kind == yaml.ScalarNode {
		return []string{n.Value}, nil
	}
	for i, item := range n.Content {
		if item.Kind != yaml.ScalarNode {
			return nil, d.errorf(item, key, "here must be a simple value, such as a text or a number")
		}
		switch {
		case n.Kind == yaml.SequenceNode:
			texts = append(texts, item.Value)
		case i%2 == 1: // in a mapping, keys and values alternate
			texts = append(texts, n.Content[i-1].Value+"="+item.Value)
		}
	}
	return texts, nil
}
