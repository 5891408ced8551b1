package systemd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestServiceOf(t *testing.T) {
	for cgroups, want := range map[string]string{
		"0::/system.slice/dcgm.service\n":                                  "dcgm.service",
		"0::/system.slice/system-exporter.slice/exporter@1.service\n":      "exporter@1.service",
		"3:cpu:/\n1:name=systemd:/system.slice/dcgm.service\n0::/\n":       "dcgm.service",
		"0::/user.slice/user-1000.slice/user@1000.service/a.service\n":     "",
		"0::/berthd.service\n":                                             "berthd.service",
		"0::/system.slice/docker-0123.scope\n":                             "",
		"0::/system.slice/containerd.service/run-1\n":                      "",
		"0::/system.slice/docker-0123.scope/system.slice/inside.service\n": "",
		"0::/berth/run-1/system.slice/ssh.service\n":                       "",
	} {
		if got := ServiceOf(cgroups); got != want {
			t.Errorf("%q: %q, want %q", cgroups, got, want)
		}
	}
}

func TestWithDependents(t *testing.T) {
	const stub = `#!/bin/sh
case "$3 $5" in
*RequiredBy*" a.service") printf 'b.service off.service\n\n' ;;
*RequiredBy*" b.service") printf '\nc.service a.service\n' ;;
*Transient*" run-u1.service") printf 'no\nyes\n' ;;
*Transient*) printf 'no\nno\n' ;;
*ActiveState" off.service") echo inactive ;;
*ActiveState*) echo active ;;
esac`
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "systemctl"), []byte(stub), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	if units, err := (Systemctl{}).WithDependents(t.Context(), []string{"a.service"}); err != nil || strings.Join(units, " ") != "a.service b.service c.service" {
		t.Errorf("%v, %v", units, err)
	}
	if _, err := (Systemctl{}).WithDependents(t.Context(), []string{"a.service", "run-u1.service"}); err == nil ||
		!strings.Contains(err.Error(), "run-u1.service") {
		t.Errorf("a transient unit: %v", err)
	}
}
