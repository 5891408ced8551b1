package redact

import (
	"slices"
	"strings"
	"testing"

	"berth/model"
)

func TestWriter(t *testing.T) {
	secrets := map[string]model.Secret{"short": model.NewSecret("pass"), "long": model.NewSecret("passphrase"),
		"lines": model.NewSecret("{\n  first-line-of-key\n  second-line-of-key\n}")}
	const log = "1 passphrase ppass\n2 {\n3   first-line-of-key\n4   second-line-of-key\n5 passph"
	const want = "1 [redacted] p[redacted]\n2 {\n3   [redacted]\n4   [redacted]\n5 [redacted]ph"
	for size := 1; size <= len(log); size++ {
		var out strings.Builder
		w := NewWriter(&out, secrets)
		for piece := range slices.Chunk([]byte(log), size) {
			_, _ = w.Write(piece)
		}
		if !strings.HasSuffix(out.String(), "\n5 ") {
			t.Errorf("writes of %d bytes: before the end, the output is %q", size, out.String())
		}
		if err := w.Close(); err != nil || out.String() != want {
			t.Errorf("writes of %d bytes give %q, %v", size, out.String(), err)
		}
	}
}
