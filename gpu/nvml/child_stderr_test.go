package nvml

import (
	"strings"
	"testing"
)

func TestStderrExcerpt(t *testing.T) {
	var tail stderrExcerpt
	for _, text := range []string{strings.Repeat("a", maxStderr), "b"} {
		if _, err := tail.Write([]byte(text)); err != nil {
			t.Fatal(err)
		}
	}
	if len(tail.first) != maxStderr || len(tail.last) != maxStderr || !strings.HasSuffix(string(tail.last), "ab") {
		t.Errorf("kept %d and %d bytes", len(tail.first), len(tail.last))
	}
}
