package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/internal/gate"
)

// Each command that reads the data refuses newer data, and leaves the directory as it is.
func TestNewerDataIsRefused(t *testing.T) {
	dir := t.TempDir()
	newer := fmt.Sprintf(`{"cluster_version": %d, "berthd": "v7.0.0", "added_later": true}`, gate.Version+1)
	if err := os.WriteFile(filepath.Join(dir, dataVersionFile), []byte(newer), 0o600); err != nil {
		t.Fatal(err)
	}
	want := fmt.Sprintf("by berthd v7.0.0 (cluster version %d), but this berthd only supports up to cluster version %d. Install berthd v7.0.0 or later",
		gate.Version+1, gate.Version)
	for _, command := range []string{"run", "recover", "rejoin"} {
		var out strings.Builder
		if code := run(t.Context(), []string{command, "--config", "/dev/null", "--data-dir", dir}, &out, &out); code == 0 || !strings.Contains(out.String(), want) {
			t.Errorf("berthd %s: %d %s", command, code, &out)
		}
		if files, err := os.ReadDir(dir); err != nil || len(files) != 1 {
			t.Fatalf("berthd %s has left %v, %v", command, files, err)
		}
	}
}

// A newer berthd that has only run on the data leaves a rollback possible, and damage is called damage.
func TestDataVersion(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, dataVersionFile)
	if err := os.WriteFile(path, fmt.Appendf(nil, `{"cluster_version": %d, "berthd": "v7.0.0"}`, gate.Version), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := recordDataVersion(dir, gate.Version-1); err != nil { // from a server that lags
		t.Fatal(err)
	}
	if got, err := readDataVersion(dir); err != nil || got != (dataVersion{gate.Version, version}) {
		t.Errorf("after a rollback: %+v, %v", got, err)
	}
	if err := os.Truncate(path, 9); err != nil {
		t.Fatal(err)
	}
	if _, err := lockDataDir(dir); err == nil || !strings.Contains(err.Error(), "version.json is corrupt") {
		t.Errorf("a damaged file: %v", err)
	}
}
