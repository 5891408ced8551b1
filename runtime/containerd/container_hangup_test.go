package containerd

import (
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// TestHangUpUnderNohup checks that containerd, and so the programs in containers, don't inherit the ignored SIGHUP of a
// berthd that was started with nohup.
func TestHangUpUnderNohup(t *testing.T) {
	dir := t.TempDir()
	binary := filepath.Join(dir, "containerd")
	if err := os.WriteFile(binary, []byte("#!/bin/sh\ngrep SigIgn /proc/$$/status\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	signal.Ignore(unix.SIGHUP)
	defer signal.Reset(unix.SIGHUP)
	cmd, err := startDetached(binary, dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Fatal(err)
	}
	ignored, err := os.ReadFile(filepath.Join(dir, logName))
	var mask uint64 // also has SIGINT, if a shell runs the test in the background
	if err == nil {
		_, err = fmt.Sscanf(string(ignored), "SigIgn: %x", &mask)
	}
	if err != nil || mask&(1<<(unix.SIGHUP-1)) != 0 {
		t.Errorf("%s (%v), want a mask without SIGHUP", ignored, err)
	}
}
