// Package input parses handwritten YAML and JSON files. Values are parsed according to the field's type, so an unquoted
// 3.10 in a string field stays a string. Errors include the file, line and field.
package input

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"berth/internal/message"
)

// Document is a parsed YAML or JSON file.
type Document struct {
	name  string
	root  *yaml.Node
	nodes int // how many nodes have been converted so far
}

// maxNodes limits how many nodes are converted, because nested aliases can make a small file expand enormously.
const maxNodes = 100_000

// Read decodes a document into v, matching keys to v's JSON names. name identifies the file in error messages. Fields
// that the document doesn't set keep their values.
func Read(name string, text []byte, v any) (*Document, error) {
	d := &Document{name: name}
	if err := d.parse(text); err != nil {
		return nil, err
	}

	value, err := d.convert(d.root, reflect.TypeOf(v).Elem(), "")
	if err != nil {
		return nil, err
	}

	asJSON, err := json.Marshal(value)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if err := json.Unmarshal(asJSON, v); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return d, nil
}

// parse sets d.root to the only YAML document in text.
func (d *Document) parse(text []byte) error {
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	var document yaml.Node
	err := decoder.Decode(&document)
	if errors.Is(err, io.EOF) || (err == nil && document.Content[0].Tag == "!!null") {
		return fmt.Errorf("%s: file is empty", d.name)
	}
	if err != nil {
		return d.syntaxError(text, err)
	}
	d.root = document.Content[0]

	// Nothing may follow the first document.
	err = decoder.Decode(&document)
	if err == nil {
		return fmt.Errorf("%s: only one YAML document per file is supported (remove the --- on line %d)",
			d.name, document.Line)
	}
	if !errors.Is(err, io.EOF) {
		return d.syntaxError(text, err)
	}
	return nil
}

// syntaxMessage matches the YAML library's errors, and captures the line number, if any, and the message.
var syntaxMessage = regexp.MustCompile(`^yaml: (?:line (\d+): )?(.*)`)

// syntaxError turns the YAML library's error into one that names the file and line. Indenting with tabs is the most
// common mistake. It has a dedicated message, because the library's message is hard to understand.
func (d *Document) syntaxError(text []byte, err error) error {
	for i, line := range strings.Split(string(text), "\n") {
		content := strings.TrimLeft(line, " \t")
		indent := strings.TrimSuffix(line, content)
		if strings.Contains(indent, "\t") {
			return fmt.Errorf("%s:%d: YAML must be indented with spaces, not tabs", d.name, i+1)
		}
	}

	m := syntaxMessage.FindStringSubmatch(err.Error())
	if m == nil {
		return fmt.Errorf("%s: invalid YAML: %w", d.name, err)
	}

	// The library omits the line number for the first line, and for an unknown alias.
	line := cmp.Or(m[1], "1")
	problem := m[2]
	if alias := unknownAlias.FindStringSubmatch(problem); alias != nil {
		before, _, _ := strings.Cut(string(text), "*"+alias[1])
		line = strconv.Itoa(strings.Count(before, "\n") + 1)
	}

	return message.Errorf("%s:%s: invalid YAML: %s", d.name, line, problem).
		Advise(`Check the indentation and brackets, start comments with #, and quote values that contain ": " or start with a symbol`)
}

var unknownAlias = regexp.MustCompile(`^unknown anchor '(.*)'`)

// errorf returns an error about a node.
func (d *Document) errorf(n *yaml.Node, field, format string, args ...any) error {
	place := d.name + ":" + strconv.Itoa(n.Line) + ": "
	if field != "" {
		place += field + ": "
	}
	return errors.New(place + fmt.Sprintf(format, args...))
}

// Place returns where the document sets a field, such as "line 7 of job.yaml". If the document sets only a parent of
// the field, Place returns the parent's location, and if it sets neither, "". Fields are named as in the API's errors,
// so env.PATH is the variable PATH in the list env. d can be nil.
func (d *Document) Place(field string) string {
	if d == nil {
		return ""
	}

	line := 0
	n := d.root
	for name := range strings.SplitSeq(field, ".") {
		found := child(n, name)
		if found == nil {
			break
		}
		n = found
		line = found.Line
	}

	if line == 0 {
		return ""
	}
	return fmt.Sprintf("line %d of %s", line, d.name)
}

// child returns the value of the key name in a mapping or, in a list, the item whose "name" key has that value. It
// returns nil if there is none.
func child(n *yaml.Node, name string) *yaml.Node {
	n = resolveAlias(n)
	if n.Kind == yaml.MappingNode {
		for i := 0; i+1 < len(n.Content); i += 2 {
			if n.Content[i].Value == name {
				return n.Content[i+1]
			}
		}
		return nil
	}

	for _, item := range n.Content {
		if itemName := child(item, "name"); itemName != nil && itemName.Value == name {
			return item
		}
	}
	return nil
}
