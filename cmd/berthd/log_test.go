package main

import (
	"strings"
	"testing"

	"berth/daemon/config"
)

// An attribute with the key "time" that isn't a time once crashed the daemon.
func TestLogTakesAnyAttribute(t *testing.T) {
	for _, format := range []string{"text", "json"} {
		var out strings.Builder
		newLog(config.Config{LogLevel: "info", LogFormat: format}, &out).Info("failed to contact", "time", "1.5s")
		if !strings.Contains(out.String(), "1.5s") || !strings.Contains(out.String(), "ts") {
			t.Errorf("%s: %s", format, out.String())
		}
	}
}
