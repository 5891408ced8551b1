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

// NewJSONEncoder returns an encoder that also escapes the control characters that encoding/json leaves alone. Many of
// the strings come from other users, who could otherwise send escape sequences to this user's terminal.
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

// escapeControls replaces DEL and non-ASCII control characters with \uXXXX. That escape only works inside a
// double-quoted string, so document must not have such characters anywhere else. Four hex digits are enough, because
// all of these characters are below U+10000.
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

// marshalYAML returns v as YAML, with the same keys, order and values as its JSON encoding.
func marshalYAML(v any) ([]byte, error) {
	text, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}

	// JSON is valid YAML, so parse it and change only its style.
	var doc yaml.Node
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
	if err := enc.Close(); err != nil {
		return nil, err
	}
	return escapeControls(b.Bytes()), nil
}

// useBlockStyle switches n and its children from JSON's brackets and quotes to YAML's block style. Strings with control
// characters keep their quotes, because escapeControls only works inside quotes, and because some of those strings
// wouldn't survive a round trip as a YAML block.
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

// Write writes a row. Cells can contain names that other users have chosen, so it escapes those that a spreadsheet
// would run as a formula.
func (w CSVWriter) Write(cells []string) {
	_ = w.Writer.Write(Map(cells, escapeFormula)) // Error reports a failure
}

// escapeFormula adds a leading apostrophe to a cell such as =HYPERLINK(…), but not to a signed number.
func escapeFormula(cell string) string {
	if cell == "" || !strings.ContainsRune("=+-@\t\r", rune(cell[0])) {
		return cell
	}
	if _, err := strconv.ParseFloat(cell, 64); err == nil {
		return cell
	}
	return "'" + cell
}
