package output

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"berth/internal/words"
	"berth/test/support/tier"
)

// TestNoControlCharacters checks that texts that others have chosen can't control the reader's
// terminal, in no format, and that JSON and YAML keep the texts.
func TestNoControlCharacters(t *testing.T) {
	tier.Invariant(t)
	evil := "a\x1b[2J\u009b2J\x7f\u202eb\rc"
	view := View[map[string]string]{
		ID: func(*map[string]string) string { return "1" }, Name: func(m *map[string]string) string { return (*m)["k"] },
		Columns: []Column[map[string]string]{{Title: "K", Cell: func(m *map[string]string) string { return (*m)["k"] }}},
	}
	for _, format := range []string{"table", "name", "json", "yaml"} {
		var b bytes.Buffer
		if err := PrintList(&Printer{Stdout: &b, Format: format}, view, []map[string]string{{"k": evil}}); err != nil {
			t.Fatal(err)
		}
		if strings.ContainsFunc(b.String(), func(c rune) bool { return c != '\n' && words.IsControl(c) }) {
			t.Errorf("%s: %q", format, b.String())
		}
		var back []map[string]string
		switch format {
		case "json":
			if err := json.Unmarshal(b.Bytes(), &back); err != nil || back[0]["k"] != evil {
				t.Errorf("json: %q, %v", back, err)
			}
		case "yaml":
			if err := readYAML(b.Bytes(), &back); err != nil || back[0]["k"] != evil {
				t.Errorf("yaml: %q, %v", back, err)
			}
		}
	}
}

func TestCSVHasNoFormulas(t *testing.T) {
	tier.Invariant(t)
	var b bytes.Buffer
	w := NewCSVWriter(&b)
	w.Write([]string{"=1+2", "-5.5", "-x", "@SUM(A1)", "", "a=b"})
	w.Flush()
	if want := "'=1+2,-5.5,'-x,'@SUM(A1),,a=b\n"; b.String() != want {
		t.Errorf("%q, want %q", b.String(), want)
	}
}

func TestSanitize(t *testing.T) {
	if got := words.Sanitize("a\tb\nc\xffd\x7fé"); got != "a b c?d?é" {
		t.Errorf("%q", got)
	}
}
