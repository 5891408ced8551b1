package e2e

import (
	"context"
	"errors"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"berth/model"
	"berth/test/support/browser"
	"berth/test/support/conda"
	"berth/test/support/need"
	"berth/test/support/pypi"
	"berth/test/support/tier"
)

// upGradio starts gradio_calls.py as the service "demo". It returns the Python that has Gradio and the clients.
func upGradio(t *testing.T) (l *serviceLab, python string) {
	t.Helper()
	need.Programs(t, conda.Program)
	prefix, err := conda.Prefix(t.Context(), "../../build", conda.LatestPython)
	if err != nil {
		t.Fatal(err)
	}
	venv := pypi.Venv(t, "../../build", prefix,
		"gradio==6.34.0", "gradio_client==2.7.2", "websocket-client==1.9.2", "websockets==17.4")
	python = filepath.Join(venv, "bin/python")

	// The virtual environment links to the conda prefix, so share the directory that contains both.
	build := filepath.Dir(filepath.Dir(prefix))
	d := newDaemon(t, "--node-cpu-milli", "16000", "--node-memory-mib", "65536", "--node-storage-mib", "409600")
	d.runOnHost("sh", "-c", `printf "[[share]]\nname = 'programs'\npath = '%s'\n" "$0" >berthd.toml`, build)
	d.Args = append(d.Args, "--config", filepath.Join(d.Dir, "berthd.toml"))
	d.Up()

	l = &serviceLab{person: d.newPerson("anna"), prefix: build}
	if err := os.CopyFS(filepath.Join(l.home, "train"), os.DirFS("testdata/services")); err != nil {
		t.Fatal(err)
	}
	libraries := map[string][]byte{}
	for library := range strings.FieldsSeq(l.runOnHost("sh", "-c", "ls /usr/lib/$(uname -m)-linux-gnu/libstdc++.so.6")) {
		libraries[library[1:]] = l.read(library) // NumPy's wheel needs it
	}
	l.importImage("python", libraries)

	l.runWithShare("train", "berth up demo --serve 8000 --gpus 1 --memory 2GiB --storage 256MiB --image python "+
		"--upload . --stop-grace 10s -e GRADIO_ANALYTICS_ENABLED=0 -e GRADIO_TEMP_DIR=. "+
		"-- "+python+" gradio_calls.py", "")
	return l, python
}

// TestGradio puts a service to sleep in the middle of two calls. That takes the place of the idle timeout, because both
// depend on which connections count as open requests.
func TestGradio(t *testing.T) {
	tier.Full(t, "services")
	t.Parallel()
	l, python := upGradio(t)
	newClient := func(mode, key string) *exec.Cmd {
		const script = "testdata/services/gradio_clients.py"
		client := exec.CommandContext(t.Context(), python, script, mode, "http://"+l.HTTP+"/services/demo", key)
		client.Env = append(os.Environ(), "HF_HUB_OFFLINE=1") // no telemetry
		return client
	}

	page := &url.URL{Scheme: "http", Host: strings.Replace(l.HTTP, "127.0.0.1", "demo.localhost", 1)}
	b := newBrowser(t)
	browse(t, b, "sign in", browser.Open(page), browser.Fill("input[name=key]", l.key), browser.Click("form button"),
		browser.See("#steps"))

	var output strings.Builder
	forgotten := newClient("forgotten", l.key)
	forgotten.Stdout = &output
	forgotten.Stderr = &output
	if err := forgotten.Start(); err != nil {
		t.Fatal(err)
	}
	l.Eventually("the script's call", func(context.Context) error {
		if !strings.Contains(l.must("logs", "demo").Stdout, "call started") {
			return errors.New("it hasn't started")
		}
		return nil
	})
	browse(t, b, "start a call", browser.Click("#steps"), browser.WaitFor(`/\d+\/75/.test(document.body.innerText)`))

	// Both calls finish, and then the heartbeats and the WebSocket don't delay the sleep.
	l.must("sleep", "demo", "--wait", "--timeout", "5m")
	browse(t, b, "the call's result", browser.SeeText("all steps done"))
	if err := forgotten.Wait(); err != nil {
		t.Fatalf("%v\n%s", err, &output)
	}
	wantText(t, output.String(), "quiet call done", "gradio_client was refused", "websocket-client was refused")
	wantText(t, l.must("get", "demo").Stdout, model.ServiceSleeping)
	equal(t, "the number of runs after the reconnects", l.countRuns("demo"), 1)

	// Another script's WebSocket wakes the service.
	otherKey := strings.TrimSpace(l.must("key", "create", "--services-only").Stdout)
	greeting, err := newClient("socket", otherKey).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, greeting)
	}
	wantText(t, string(greeting), `"status"`)

	// So does a reload of the page.
	l.must("sleep", "demo", "--wait", "--timeout", "5m")
	browse(t, b, "reload", browser.Open(page), browser.SeeText("demo is starting"), browser.See("#steps"))
}
