package api

import (
	"strings"
	"testing"

	"github.com/danielgtaylor/huma/v2"

	"berth/model"
)

func TestCursorBoundary(t *testing.T) {
	if key, err := decodeCursor("list", encodeCursor("list", "")); key != "" || err != nil {
		t.Errorf("a cursor of an empty key: %q, %v", key, err)
	}
	if _, err := decodeCursor("list", strings.Repeat("A", 10)); model.CodeOf(err) != model.CodeMalformed { // 7 bytes
		t.Errorf("a cursor shorter than its checksum: %v", err)
	}
}

func TestServerErrorBoundary(t *testing.T) {
	for status, want := range map[int]model.Code{499: model.CodeMalformed, 500: model.CodeInternal} {
		if got := problemOfHumaError(&huma.ErrorModel{Status: status}).Code; got != want {
			t.Errorf("status %d has code %s, want %s", status, got, want)
		}
	}
}

// A body with text after its object isn't a repetition of the request with the object alone.
func TestCanonicalJSON(t *testing.T) {
	for body, want := range map[string]string{`{"b": 1, "a": 2}`: `{"a":2,"b":1}`, `{} {}`: `{} {}`, `{`: `{`} {
		if got := string(canonicalJSON([]byte(body))); got != want {
			t.Errorf("%s became %s", body, got)
		}
	}
}
