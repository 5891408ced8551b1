package verifier

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/gpu"
	"berth/runtime"
	"berth/runtime/crilog"
	"berth/runtime/runtimetest"
)

// newVerifier returns a Verifier on a fake runtime with the device GPU-1. The path of the test stands for the program.
func newVerifier(t *testing.T) (*Verifier, *runtimetest.Fake) {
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

func TestRun(t *testing.T) {
	for output, want := range map[string]string{
		"a warning of the driver\n" + `{"GPU-1":{"failure":"it is broken"}}`: "",
		`{}`:      "without a result",
		"panic\n": "without a result",
	} {
		synctest.Test(t, func(t *testing.T) {
			v, fake := newVerifier(t)
			var results map[string]gpu.Verification
			var err error
			done := make(chan struct{})
			go func() {
				defer close(done)
				results, err = v.Run(t.Context(), []string{"GPU-1"}, 0)
			}()
			synctest.Wait()
			if _, err := v.Run(t.Context(), []string{"GPU-1"}, 0); err == nil || !strings.Contains(err.Error(), "another test") {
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

// A daemon that ends during a test leaves the container, which the next daemon removes.
func TestRemoveLeftover(t *testing.T) {
	v, fake := newVerifier(t)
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
	archive, err := emptyImage()
	if err != nil || len(archive)%block != 0 || !bytes.HasSuffix(archive, make([]byte, 2*block)) {
		t.Errorf("the archive has %d bytes: %v", len(archive), err)
	}
}
