package main

import (
	"bytes"
	"strings"
	"testing"
)

func TestDemoRefusesSettingsOfAnInstallation(t *testing.T) {
	for flag, want := range map[string]string{
		"--data-dir=/var/lib/berth":       "leave out --data-dir or --demo",
		"--config=/etc/berth/berthd.toml": "leave out --config or --demo",
		"--http-listen=0.0.0.0:7190":      "must be a loopback address",
	} {
		var out bytes.Buffer
		if code := run(t.Context(), []string{"run", "--demo", flag}, &out, &out); code != 1 || !strings.Contains(out.String(), want) {
			t.Errorf("%s: exit code %d, output %q, want %q", flag, code, &out, want)
		}
	}
}
