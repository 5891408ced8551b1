package containerd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"berth/runtime"
	"berth/runtime/crilog"
	"berth/test/support/ociarchive"
)

// fixture is a Runtime with an image. At the end of the test, the fixture checks that the
// containers have left nothing on the host.
type fixture struct {
	*Runtime
	t *testing.T
}

const demoImage = "demo:latest"

func newFixture(t *testing.T, options ociarchive.Options) *fixture {
	t.Helper()
	f := &fixture{Runtime: shared.open(t), t: t}
	if _, err := f.Import(t.Context(), bytes.NewReader(demoArchive(t, options)), demoImage); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		left := shared.finalLeftovers(t, f.Runtime)
		if len(left) > 0 {
			t.Errorf("left on the host:\n%s", strings.Join(left, "\n"))
		}
		if err := f.RemoveImage(context.Background(), demoImage); err != nil {
			t.Error(err)
		}
		removeReplacedImages(t, f.Runtime)
	})
	return f
}

// start creates and starts a container, which is deleted at the end of the test.
func (f *fixture) start(spec runtime.Spec) runtime.Process {
	f.t.Helper()
	f.create(spec)
	process, err := f.Start(f.t.Context(), spec.ID)
	if err != nil {
		f.t.Fatal(err)
	}
	return process
}

func (f *fixture) create(spec runtime.Spec) {
	f.t.Helper()
	if _, err := f.Create(f.t.Context(), spec); err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		if err := errors.Join(f.Kill(ctx, spec.ID), f.Delete(ctx, spec.ID)); err != nil {
			f.t.Error(err)
		}
	})
}

// output runs a container until its end and returns its output.
func (f *fixture) output(spec runtime.Spec) string {
	f.t.Helper()
	spec.LogPath = filepath.Join(f.t.TempDir(), "log")
	f.start(spec)
	if _, err := f.Wait(f.t.Context(), spec.ID); err != nil {
		f.t.Fatal(err)
	}
	if err := f.Delete(f.t.Context(), spec.ID); err != nil { // after Delete, the log is complete
		f.t.Fatal(err)
	}
	content, err := crilog.ReadFile(spec.LogPath)
	if err != nil {
		f.t.Fatal(err)
	}
	return string(content)
}

func shellSpec(id, script string) runtime.Spec {
	return runtime.Spec{ID: id, Image: demoImage, Args: []string{"/bin/sh", "-c", script}}
}

func pathInContainer(pid int, path string) string { return fmt.Sprintf("/proc/%d/root%s", pid, path) }

func readProcFile(t *testing.T, pid int, file string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), file))
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(content))
}

// finalLeftovers returns the leftovers after the shims and loggers of deleted containers have
// ended, which happens shortly after Delete.
func (h *testHost) finalLeftovers(t *testing.T, r *Runtime) []string {
	t.Helper()
	left := h.leftovers(t, r)
	for deadline := time.Now().Add(testTimeout); len(left) > 0 && time.Now().Before(deadline); left = h.leftovers(t, r) {
		time.Sleep(10 * time.Millisecond)
	}
	return slices.Clip(left)
}
