package containerd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/test/support/tier"
)

// TestRotateLog checks that a log at its limit becomes the older file, and that a process that has the
// log open continues at the beginning.
func TestRotateLog(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, logName)
	if err := rotateLog(dir); err != nil {
		t.Errorf("without a log: %v", err)
	}
	log, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	for _, step := range []struct {
		more             int
		size, olderBytes int64
	}{{maxDaemonLog - 1, maxDaemonLog - 1, 0}, {1, 0, maxDaemonLog}, {1, 1, maxDaemonLog}} {
		if _, err := log.WriteString(strings.Repeat("x", step.more)); err != nil {
			t.Fatal(err)
		}
		if err := rotateLog(dir); err != nil {
			t.Fatal(err)
		}
		info, err := os.Stat(path)
		if err != nil || info.Size() != step.size {
			t.Errorf("the log has %d bytes, want %d (%v)", info.Size(), step.size, err)
		}
		if older, err := os.Stat(path + ".1"); step.olderBytes > 0 && (err != nil || older.Size() != step.olderBytes) {
			t.Errorf("the older log: %v, want %d bytes", err, step.olderBytes)
		}
	}
}

func TestDumpsToHost(t *testing.T) {
	tier.Invariant(t)
	for pattern, want := range map[string]bool{
		"core\n": false, "core.%p": false, "": false, "|/usr/lib/systemd/systemd-coredump %P": true, "/var/crash/core.%p": true, "@/run/coredump.sock": true,
	} {
		if got := dumpsToHost(pattern); got != want {
			t.Errorf("%q: %v", pattern, got)
		}
	}
}
