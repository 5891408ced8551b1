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

	"berth/internal/words"
)

// NewJSONEncoder returns an encoder that also escapes the control characters that encoding/json
// leaves as they are. Other users have chosen the texts, and the reader may be a terminal.
func NewJSONEncoder(w io.Writer) *json.Encoder {
	enc := json.NewEncoder(escapingWriter{w})
	enc.SetEscapeHTML(false)
	return enc
}

// escapingWriter applies escapeControls to each Write. The JSON encoder writes whole documents, so no character is
// split between two calls.
type escapingWriter struct{ w io.Writer }

func (e escapingWriter) Write(p []byte) (int, error) {
	if _, err := e.w.Write(escapeControls(p)); err != nil {
		return 0, err
	}
	return len(p), nil
}

// escapeControls replaces DEL and the control characters outside of ASCII by \uXXXX. These characters must appear only
// in double-quoted strings, as in JSON. Four digits suffice: all of these characters are below U+10000.
func escapeControls(document []byte) []byte {
	var out []byte
	for _, c := range string(document) {
		if c >= 0x7f && words.IsControl(c) {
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
		return nil, fmt.Errorf("encode YAML: %w", err)
	}

	useBlockStyle(&doc)
	var b bytes.Buffer
	enc := yaml.NewEncoder(&b)
	enc.SetIndent(2)
	if err := enc.Encode(&doc); err != nil {
		return nil, fmt.Errorf("encode YAML: %w", err)
	}

	err = enc.Close()
	return escapeControls(b.Bytes()), err
}

// useBlockStyle removes the brackets and quotes of JSON. A text with control characters keeps its quotes:
// escapeControls needs them, and some of these texts would change if they were written as a YAML block and read again.
func useBlockStyle(n *yaml.Node) {
	if !strings.ContainsFunc(n.Value, words.IsControl) {
		n.Style = 0
	}
	for _, child := range n.Content {
		useBlockStyle(child)
	}
}

// CSVWriter writes tables for spreadsheets.
type CSVWriter struct{ *csv.Writer }

// NewCSVWriter returns a CSVWriter. To learn about write errors, call Flush and then Error.
func NewCSVWriter(w io.Writer) CSVWriter { return CSVWriter{csv.NewWriter(w)} }

// Write writes a row. A cell such as =HYPERLINK(…) gets a leading apostrophe, so that a spreadsheet doesn't run the
// cell as a formula. The cells aren't trusted: they contain names that other users have chosen.
func (w CSVWriter) Write(cells []string) {
	_ = w.Writer.Write(Map(cells, func(cell string) string {
		if _, err := strconv.ParseFloat(cell, 64); err != nil && cell != "" && strings.ContainsRune("=+-@\t\r", rune(cell[0])) {
			return "'" + cell
		}
		return cell
	})) // Error reports a failure
}
