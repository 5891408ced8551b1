package e2e

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"berth/api/apitest"
	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/tier"
)

const clientsDir = "testdata/clients"

// TestGeneratedClients generates a Go client and a TypeScript client from the document of a real berthd, and runs a
// program with each client. The programs don't compile if fields of answers are optional.
func TestGeneratedClients(t *testing.T) {
	tier.Full(t, "clients")
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	if _, err := d.Client.PutTemplate(t.Context(), model.Template{Name: "small", Spec: model.Spec{Image: testdaemon.ImageName, StopGrace: new(int64(1))},
		Resources: model.Resources{CPUMilli: 500, MemoryMiB: 128, StorageMiB: 64}}); err != nil {
		t.Fatal(err)
	}
	key := testdaemon.RunJSON[model.IssuedKey](d.Daemon, "key", "create", "programs", "--admin").Secret
	document := d.getWithKey("/openapi.json", key).Body

	dir := t.TempDir()
	modules, err := filepath.Abs("../../web/node_modules")
	if err != nil {
		t.Fatal(err)
	}
	for _, err := range []error{
		os.CopyFS(dir, os.DirFS(clientsDir)),
		os.WriteFile(filepath.Join(dir, "openapi.json"), document, 0o600),
		os.Symlink(modules, filepath.Join(dir, "typescript/node_modules")),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	// The commands have no timeout of their own: on a busy host, compiling the generator takes minutes.
	run := func(folder, line string) string {
		t.Helper()
		var stderr strings.Builder
		cmd := exec.CommandContext(t.Context(), "sh", "-c", line)
		cmd.Dir, cmd.Stderr = filepath.Join(dir, folder), &stderr
		cmd.Env = append(os.Environ(), "BERTH_URL=http://"+d.HTTP, "BERTH_TOKEN="+key)
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v\n%s%s", line, err, out, &stderr)
		}
		return string(out)
	}
	run("go", "go tool oapi-codegen -config oapi-codegen.yaml ../openapi.json")
	equal(t, "the output of the Go program", run("go", "go run . small"), "first true 1\n")
	d.WaitFor("first", "running")
	run("typescript", "npx --no openapi-typescript ../openapi.json --output berth.d.ts && npx --no tsc")
	equal(t, "the output of the TypeScript program", run("typescript", "node main.js"), "first: 1 of 4 GPUs\n")

	// Other tests compare the answers of a cluster in memory with the document. Here the values come from a real agent.
	described, err := apitest.NewDocument(document)
	if err != nil {
		t.Fatal(err)
	}
	for route, methods := range described.Paths {
		path := strings.NewReplacer("instances/{id}", "instances/first", "workspaces/{id}", "workspaces/default").Replace(route)
		if get := methods["get"]; get != nil && get.Responses["200"].Schema() != "" && !strings.Contains(path, "{") {
			described.CheckAnswer(t, "GET", path, d.getWithKey(path, key))
		}
	}
}

// getWithKey sends a request with an API key to the HTTP port.
func (d *daemon) getWithKey(path, key string) apitest.Response {
	d.T.Helper()
	req, err := http.NewRequestWithContext(d.T.Context(), http.MethodGet, "http://"+d.HTTP+path, nil)
	if err != nil {
		d.T.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+key)
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		d.T.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		d.T.Fatal(err)
	}
	return apitest.Response{Status: res.StatusCode, Header: res.Header, Body: body}
}

// The guide shows the programs that TestGeneratedClients runs.
func TestGuideShowsTheClients(t *testing.T) {
	guide, err := os.ReadFile("../../docs/reference/other-clients.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"go/oapi-codegen.yaml", "go/main.go", "typescript/main.ts"} {
		if text, err := os.ReadFile(filepath.Join(clientsDir, name)); err != nil || !strings.Contains(string(guide), string(text)) {
			t.Errorf("docs/reference/other-clients.md doesn't have the text of %s/%s (%v)", clientsDir, name, err)
		}
	}
}
