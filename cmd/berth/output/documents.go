package output

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

// NewJSONEncoder returns an encoder that also escapes the control characters that encoding/json
// leaves as they are. Other users have chosen the texts, and the reader may be a terminal.
func NewJSONEncoder(w io.Writer) *json.Encoder {
	enc := json.NewEncoder(escapingWriter{w})
	enc.SetEscapeHTML(false)
	return enc
}

// escapingWriter writes documents whose strings are in double quotes. An encoder passes whole
// documents to Write.
type escapingWriter struct{ w io.Writer }

func (e escapingWriter) Write(p []byte) (int, error) {
	if _, err := e.w.Write(escapeControls(p)); err != nil {
		return 0, err
	}
	return len(p), nil
}

// escapeControls escapes control characters outside of ASCII, and DEL. In JSON and in YAML with
// quotes they can only be in strings. All of them are below U+10000.
func escapeControls(document []byte) []byte {
	var out []byte
	for _, c := range string(document) {
		if c >= 0x7f && isControl(c) {
			out = fmt.Appendf(out, `\u%04x`, c)
		} else {
			out = utf8.AppendRune(out, c)
		}
	}
	return out
}

// marshalYAML writes v as YAML with the keys, their order and the values of v's JSON.
func marshalYAML(v any) ([]byte, error) {
	text, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	var doc yaml.Node // JSON is YAML in another style
	if err := yaml.Unmarshal(escapeControls(text), &doc); err != nil {
		return nil, fmt.Errorf("write as YAML: %w", err)
	}
	useBlockStyle(&doc)
	var b bytes.Buffer
	enc := yaml.NewEncoder(&b)
	enc.SetIndent(2)
	if err := enc.Encode(&doc); err != nil {
		return nil, fmt.Errorf("write as YAML: %w", err)
	}
	err = enc.Close()
	return escapeControls(b.Bytes()), err
}

// useBlockStyle removes the brackets and quotes of JSON. Some texts with control characters change when they are written as a
// block and read again, and escapeControls needs quotes.
func useBlockStyle(n *yaml.Node) {
	if !strings.ContainsFunc(n.Value, isControl) {
		n.Style = 0
	}
	for _, child := range n.Content {
		useBlockStyle(child)
	}
}

// CSVWriter writes tables for spreadsheets.
type CSVWriter struct{ *csv.Writer }

// NewCSVWriter returns a writer whose errors are in Error after Flush.
func NewCSVWriter(w io.Writer) CSVWriter { return CSVWriter{csv.NewWriter(w)} }

// Write writes a row. A spreadsheet would run a text such as =HYPERLINK(…) as a formula, so an
// apostrophe makes it a text. Other users have chosen the names in the row.
func (w CSVWriter) Write(cells []string) {
	_ = w.Writer.Write(Map(cells, func(cell string) string {
		if _, err := strconv.ParseFloat(cell, 64); err != nil && cell != "" && strings.ContainsRune("=+-@\t\r", rune(cell[0])) {
			return "'" + cell
		}
		return cell
	})) // Error reports a failure
}
