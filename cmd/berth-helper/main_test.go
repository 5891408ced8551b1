package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"berth/test/support/need"
	"berth/test/support/testenv"
)

// asHelper is an environment variable. If asHelper is set, the test binary runs as berth-helper.
const asHelper = "BERTH_TEST_AS_HELPER"

func TestMain(m *testing.M) {
	if os.Getenv(asHelper) != "" {
		_ = os.Unsetenv(asHelper)
		os.Exit(run(os.Args[1:]))
	}
	if os.Getenv(asWorkload) != "" {
		os.Exit(saveOnTerm())
	}

	testenv.Isolate()
	os.Exit(m.Run())
}

func helper(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), os.Args[0], args...)
	// GORACE disables the delay at the exit of a program with the race detector.
	cmd.Env = append(os.Environ(), asHelper+"=1", "GORACE=atexit_sleep_ms=0")
	return cmd
}

// userHelper is helper with the rights of an unprivileged user. The user can reach t.TempDir.
func userHelper(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	need.Root(t)
	dir := t.TempDir()
	binary := filepath.Join(dir, "helper")
	content, err := os.ReadFile(os.Args[0])
	noErrors(t, err, os.Chmod(filepath.Dir(dir), 0o755), os.WriteFile(binary, content, 0o755))
	cmd := helper(t, args...)
	cmd.Path = binary
	cmd.SysProcAttr = &unix.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	return cmd
}
