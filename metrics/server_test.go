package metrics

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTokenSize(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	for size, valid := range map[int]bool{maxTokenBytes: true, maxTokenBytes + 1: false} {
		if err := os.WriteFile(path, []byte(strings.Repeat("x", size)), 0o600); err != nil {
			t.Fatal(err)
		}
		if token, err := ReadToken(path); (err == nil) != valid || valid && len(token) != size {
			t.Errorf("%d bytes: %d, %v", size, len(token), err)
		}
	}
}

func TestWarningWithoutTLS(t *testing.T) {
	for address, warns := range map[string]bool{"127.0.0.1:0": false, "0.0.0.0:0": true} {
		var log strings.Builder
		s, err := Listen(ServerConfig{Address: address, Log: slog.New(slog.NewTextHandler(&log, nil))})
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Close(); err != nil || strings.Contains(log.String(), "token=false") != warns {
			t.Errorf("%s: %v, log %q", address, err, log.String())
		}
	}
}
