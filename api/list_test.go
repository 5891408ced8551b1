package api

import (
	"strings"
	"testing"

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
