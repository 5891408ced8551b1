// Package realgpu tests berth on NVIDIA GPUs, from inventory to application errors. "make gpu-test" uses the real
// driver; without GPUs, a stub stands in.
package realgpu

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/api/client"
	"berth/test/support/hosts"
	"berth/test/support/need"
	"berth/test/support/ociarchive"
	"berth/test/support/programs"
)

var (
	real   = flag.Bool("real", false, "use the NVIDIA driver of this machine in place of a stub")
	folder = flag.String("out", "", "folder for what the driver and berth have answered")
)

// stepTimeout is how long a test waits for a state that must come.
const stepTimeout = time.Minute

// host is a host with GPUs and a real berthd.
type host struct {
	*hosts.Host
	t   *testing.T
	bin string // folder of berth's programs
}

func (h *host) program(name string) string { return filepath.Join(h.bin, name) }

func newHost(t *testing.T) *host {
	t.Helper()
	if !*real { // "make gpu-test" must not pass without having run
		need.Containers(t)
	}
	bin := t.TempDir()
	if err := programs.Build(bin, programs.All); err != nil {
		t.Fatal(err)
	}
	rack, err := hosts.New(t.Context(), hosts.Config{Bin: bin, WithDriver: !*real, RealGPUs: *real}, 1)
	if rack == nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() && len(rack.Hosts) > 0 {
			t.Logf("log of berthd:\n%s", rack.Hosts[0].Log())
		}
		if err := rack.Clear(context.Background()); err != nil {
			t.Error(err)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	h := &host{rack.Hosts[0], t, bin}
	if err := h.Start(); err != nil {
		t.Fatal(err)
	}
	if err := h.WaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	h.importImage(filepath.Join(bin, "berthd"))
	return h
}

// importImage imports an image with a shell, berthd and the C library of this machine.
func (h *host) importImage(berthd string) {
	h.t.Helper()
	files := map[string][]byte{}
	list, err := exec.CommandContext(h.t.Context(), "sh", "-c",
		`ldd "$0" | grep -o '/[^ ]*'; ls "$(dirname "$(ldd "$0" | grep -o '/.*/libc.so.6')")"/lib{m,dl,pthread,rt}.so.?`, berthd).Output()
	if len(list) == 0 {
		h.t.Fatal("list the libraries of berthd: ", err)
	}
	for _, path := range append(strings.Fields(string(list)), berthd) {
		content, err := os.ReadFile(path)
		if err != nil {
			continue // a pattern without a match
		}
		files[strings.TrimPrefix(path, "/")] = content
	}
	files["bin/berthd"] = files[strings.TrimPrefix(berthd, "/")]
	delete(files, strings.TrimPrefix(berthd, "/"))
	var archive bytes.Buffer
	if err := ociarchive.Write(&archive, ociarchive.Options{Name: "gpu:1", Files: files}); err != nil {
		h.t.Fatal(err)
	}
	if _, err := h.Client().ImportImage(h.t.Context(), &archive, client.ImportOptions{}, nil); err != nil {
		h.t.Fatal(err)
	}
}

// berth runs the command-line client and returns the output, with the error if the command fails.
func (h *host) berth(args ...string) string {
	out, err := h.Berth(h.t.Context(), args...)
	if err != nil {
		out += "\n" + err.Error()
	}
	return out
}

// job runs a shell command in a container with some GPUs, and returns the output.
func (h *host) job(name string, gpus int, command string) string {
	return h.berth("run", name, "--image", "gpu:1", "--gpus", fmt.Sprint(gpus), "--cpus", "1", "--memory", "2GiB", "--storage", "0",
		"--max-duration", "5m", "--", "sh", "-c", command)
}

// await waits until a command of the client has an output that is as expected, and returns how long that took.
func (h *host) await(isExpected func(out string) bool, args ...string) (time.Duration, error) {
	began, last := time.Now(), ""
	for time.Since(began) < stepTimeout {
		if last = h.berth(args...); isExpected(last) {
			return time.Since(began).Round(100 * time.Millisecond), nil
		}
		time.Sleep(200 * time.Millisecond)
	}
	return 0, fmt.Errorf("after %s, berth %s still says:\n%s", stepTimeout, strings.Join(args, " "), last)
}
