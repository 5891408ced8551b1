package containerd

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"berth/runtime/runtimetest"
	"berth/test/support/ociarchive"
)

// TestEmptiedDataDir checks that the next containerd of a data directory ends the containers of the last one, if the
// content of the data directory was deleted while they ran.
func TestEmptiedDataDir(t *testing.T) {
	shared.open(t)
	own := testHost{dir: filepath.Join(shared.dir, "3"), cgroupParent: shared.cgroupParent}
	want := Choice{CgroupParent: own.cgroupParent, Namespace: own.namespace()}
	t.Cleanup(func() {
		if err := Clear(context.Background(), OwnDir(own.dir), own.cgroupParent); err != nil {
			t.Error(err)
		}
	})
	choose := func() *Choice {
		t.Helper()
		if err := os.MkdirAll(own.dir, 0o700); err != nil {
			t.Fatal(err)
		}
		choice, err := makeChoice(t.Context(), want, own.dir, shared.spawnConfig().Log)
		if err != nil {
			t.Fatal(err)
		}
		return choice
	}
	r, err := New(t.Context(), Config{
		Address: choose().Address, Namespace: own.namespace(), Helper: shared.helper(), RunDir: filepath.Join(shared.dir, "run3"),
		CgroupParent: own.cgroupParent, Log: shared.spawnConfig().Log,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if _, err := r.Import(t.Context(), bytes.NewReader(demoArchive(t, ociarchive.Options{})), demoImage); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Create(t.Context(), shellSpec("forgotten", "touch /tmp/started; sleep 600")); err != nil {
		t.Fatal(err)
	}
	process, err := r.Start(t.Context(), "forgotten")
	if err != nil {
		t.Fatal(err)
	}
	// Until then, the container adds files to its root filesystem, which is in the directory.
	runtimetest.Eventually(t, "the container has started", func() bool {
		_, err := os.Stat(pathInContainer(process.Pid, "/tmp/started"))
		return err == nil
	})
	if err := os.RemoveAll(own.dir); err != nil {
		t.Fatal(err)
	}
	choose()
	line, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(process.Pid), "cmdline"))
	if err == nil && len(line) > 0 { // an ended process has no command line, even before its parent has waited for it
		t.Errorf("process %d of the container goes on, and no containerd knows it", process.Pid)
	}
}
