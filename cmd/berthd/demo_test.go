package main

import (
	"bytes"
	"strings"
	"testing"
)

func TestDemoRefusesSettingsOfAnInstallation(t *testing.T) {
	for flag, want := range map[string]string{
		"--data-dir=/var/lib/berth":       "--data-dir can't be used with --demo",
		"--config=/etc/berth/berthd.toml": "--config can't be used with --demo",
		"--http-listen=192.0.2.1:7190":    "must be a loopback address",
	} {
		var out bytes.Buffer
		if code := run(t.Context(), []string{"run", "--demo", flag}, &out, &out); code != 1 || !strings.Contains(out.String(), want) {
			t.Errorf("%s: exit code %d, output %q, want %q", flag, code, &out, want)
		}
	}
}
