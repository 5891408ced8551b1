package healthcheck

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/gpu"
	"berth/runtime"
	"berth/runtime/crilog"
	"berth/runtime/runtimetest"
)

// newChecker returns a Checker on a fake runtime with the device GPU-1. The path of the test stands for the program.
func newChecker(t *testing.T) (*Checker, *runtimetest.Fake) {
	t.Helper()
	fake := runtimetest.New("demo:1")
	if err := fake.SetDevices(t.Context(), []gpu.ContainerDevice{{Name: "GPU-1"}}); err != nil {
		t.Fatal(err)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return New(Config{Runtime: fake, Program: []string{self, "verify"}, LogPath: filepath.Join(t.TempDir(), "log")}), fake
}

func checkNothingLeft(t *testing.T, fake *runtimetest.Fake) {
	t.Helper()
	containers, err := fake.List(t.Context())
	images, imageErr := fake.Images(t.Context())
	if err != nil || imageErr != nil || len(containers) != 0 || len(images) != 1 {
		t.Errorf("left: %+v, %+v, %v, %v", containers, images, err, imageErr)
	}
}

// specRecorder is a runtime that keeps the spec of its latest container.
type specRecorder struct {
	*runtimetest.Fake
	spec runtime.Spec
}

func (r *specRecorder) Create(ctx context.Context, spec runtime.Spec) (runtime.Created, error) {
	r.spec = spec
	return r.Fake.Create(ctx, spec)
}

func TestRun(t *testing.T) {
	for output, want := range map[string]string{
		"a warning of the driver\n" + `{"GPU-1":{"failure":"it is broken"}}`: "",
		`{}`:      "without a result",
		"panic\n": "without a result",
	} {
		synctest.Test(t, func(t *testing.T) {
			v, fake := newChecker(t)
			recorder := &specRecorder{Fake: fake}
			v.cfg.Runtime = recorder
			var results map[string]gpu.HealthCheck
			var err error
			done := make(chan struct{})
			go func() {
				defer close(done)
				results, err = v.Run(t.Context(), []string{"GPU-1"}, []int{3}, 0)
			}()
			synctest.Wait()
			if spec := recorder.spec; !spec.OwnCores || !slices.Equal(spec.NUMANodes, []int{3}) {
				t.Errorf("the container isn't near its GPU: %+v", spec)
			}
			if _, err := v.Run(t.Context(), []string{"GPU-1"}, nil, 0); err == nil || !strings.Contains(err.Error(), "already running") {
				t.Errorf("a second test: %v", err)
			}
			if err := os.WriteFile(v.cfg.LogPath, crilog.Append(nil, time.Now(), crilog.Stdout, []byte(output)), 0o600); err != nil {
				t.Fatal(err)
			}
			fake.Exit(ContainerID, 0)
			<-done
			if want == "" && (err != nil || results["GPU-1"].Failure != "it is broken") || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
				t.Errorf("output %q: %+v, %v", output, results, err)
			}
			checkNothingLeft(t, fake)
		})
	}
}

// unkillable is a runtime whose containers never end.
type unkillable struct{ *runtimetest.Fake }

func (unkillable) Kill(context.Context, string) error   { return nil }
func (unkillable) Delete(context.Context, string) error { return errors.New("a process is left") }

// A process that hangs in the driver neither hides the results, nor makes the check of the host fail.
func TestContainerThatNeverEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, fake := newChecker(t)
		v.cfg.Runtime = unkillable{fake}
		time.AfterFunc(time.Minute, func() {
			if err := os.WriteFile(v.cfg.LogPath, crilog.Append(nil, time.Now(), crilog.Stdout, []byte(`{"GPU-1":{"failure":"it hangs"}}`+"\n")), 0o600); err != nil {
				t.Error(err)
			}
		})
		if results, err := v.Run(t.Context(), []string{"GPU-1"}, nil, 0); err != nil || results["GPU-1"].Failure != "it hangs" {
			t.Errorf("results %+v, %v", results, err)
		}
		if others, err := v.RemoveLeftover(t.Context(), []runtime.Container{{ID: ContainerID}}); err != nil || len(others) != 0 {
			t.Errorf("others: %+v, %v", others, err)
		}
	})
}

// failingWait is a runtime whose Wait fails before the end of its context.
type failingWait struct {
	*runtimetest.Fake
	err error
}

func (r failingWait) Wait(context.Context, string) (runtime.Exit, error) {
	return runtime.Exit{}, r.err
}

func TestLongTestSurvivesFailedWaits(t *testing.T) {
	for failure, survives := range map[error]bool{context.DeadlineExceeded: true, runtime.ErrUnavailable: true, runtime.ErrNotFound: false} {
		synctest.Test(t, func(t *testing.T) {
			v, fake := newChecker(t)
			v.cfg.Runtime = failingWait{fake, failure}
			defer time.AfterFunc(2*time.Minute, func() {
				os.WriteFile(v.cfg.LogPath, crilog.Append(nil, time.Now(), crilog.Stdout, []byte(`{"GPU-1":{"failure":"it hangs"}}`+"\n")), 0o600)
			}).Stop()
			if results, err := v.Run(t.Context(), []string{"GPU-1"}, nil, time.Minute); (results["GPU-1"].Failure == "it hangs") != survives {
				t.Errorf("after %q: %+v, %v", failure, results, err)
			}
		})
	}
}

// A daemon that ends during a test leaves the container, which the next daemon removes.
func TestRemoveLeftover(t *testing.T) {
	v, fake := newChecker(t)
	if _, err := fake.Create(t.Context(), runtime.Spec{ID: ContainerID, Image: "demo:1"}); err != nil {
		t.Fatal(err)
	}
	if _, err := fake.Start(t.Context(), ContainerID); err != nil {
		t.Fatal(err)
	}
	list, err := fake.List(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	others, err := v.RemoveLeftover(t.Context(), append(list, runtime.Container{ID: "run-1"}))
	if err != nil || len(others) != 1 || others[0].ID != "run-1" {
		t.Errorf("others: %+v, %v", others, err)
	}
	checkNothingLeft(t, fake)
}

// A tar archive consists of blocks, and ends with two empty blocks.
func TestEmptyImageIsComplete(t *testing.T) {
	const block = 512
	archive, err := EmptyImage()
	if err != nil || len(archive)%block != 0 || !bytes.HasSuffix(archive, make([]byte, 2*block)) {
		t.Errorf("the archive has %d bytes: %v", len(archive), err)
	}
}

func TestCLibraryIsFound(t *testing.T) {
	for _, name := range []string{"libc.so.6", "libc.so.6 (deleted)", "libc-2.31.so"} {
		maps := "7f00-7f01 r--p 00000000 08:01 11   /opt/libcap.so.2\n7f02-7f03 r--p 00000000 08:01 12   /usr/lib64/" + name + "\n"
		if match := cLibraryPath.FindStringSubmatch(maps); match == nil || match[1] != "/usr/lib64" {
			t.Errorf("%s: %q", name, match)
		}
	}
}
