package e2e

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"berth/api/apitest"
	"berth/api/client"
	"berth/model"
	"berth/test/support/conda"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/guide"
	"berth/test/support/need"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

// TestPythonClient follows the guide's Python instructions, and then calls most of the generated client.
func TestPythonClient(t *testing.T) {
	tier.Full(t, "clients")
	need.Programs(t, conda.Program, "curl")
	t.Parallel()
	python, err := conda.Prefix(t.Context(), "../../build", conda.LatestPython)
	if err != nil {
		t.Fatal(err)
	}

	d := newDaemon(t)
	d.Up()
	d.Prepare()

	// The example's job only needs a shell, so the tests' image can stand in for the one that it names.
	var image bytes.Buffer
	if err := ociarchive.Write(&image, ociarchive.Options{Name: "python:3.14"}); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Client.ImportImage(t.Context(), &image, client.ImportOptions{}, nil); err != nil {
		t.Fatal(err)
	}

	key := testdaemon.RunJSON[model.IssuedKey](d.Daemon, "key", "create", "programs", "--admin").Secret
	p := d.newClientProject(key)
	p.env = append(p.env, "PATH="+filepath.Join(python, "bin")+":"+os.Getenv("PATH"))
	example := p.example("from berth_client import")
	p.save("run_job.py", example)

	output := p.run(p.example("openapi-python-client generate"))
	wantText(t, output, "training\n")
	equal(t, "the job's result", p.run("cat results/accuracy.txt"), "0.93\n")

	// The generator only warns when it leaves out an operation or a body.
	if strings.Contains(output, "Warning(s) encountered") {
		t.Errorf("the client is incomplete:\n%s", output)
	}

	// The example reports a job that fails.
	p.save("fail.py", strings.NewReplacer("echo training", "exit 3", `"train"`, `"broken"`).Replace(example))
	wantText(t, p.run("! .venv/bin/python fail.py"), "code 3")

	// It also reports a job that somebody cancels.
	p.save("cancel.py", strings.NewReplacer("echo training", "sleep 600", `"train"`, `"slow"`).Replace(example))
	const cancel = `! .venv/bin/python cancel.py &
		api() { curl -fs -o /dev/null -H "Authorization: Bearer $BERTH_TOKEN" "$@"; }
		until api $BERTH_URL/berth/v1/instances/slow/wait; do sleep 0.2; done
		api -X POST $BERTH_URL/berth/v1/instances/slow/stop
		wait`
	wantText(t, p.run(cancel), "slow didn't finish")

	calls, err := os.ReadFile("testdata/call_operations.py")
	if err != nil {
		t.Fatal(err)
	}
	p.save("call_operations.py", string(calls))
	t.Log(p.run(".venv/bin/python call_operations.py"))

	// The other APIs' media types aren't berth's choice, so the generator may warn about those.
	p.run(`. .venv/bin/activate
		for api in boltz crud policy exalsius; do
			openapi-python-client generate --url $BERTH_URL/openapi/$api.json --meta none --output-path ${api}_client
			python -c "import ${api}_client.models"
		done`)
}

// TestGoAndTypeScriptClients follows the guide's instructions for both languages. The programs don't compile if fields
// of answers are optional.
func TestGoAndTypeScriptClients(t *testing.T) {
	tier.Full(t, "clients")
	need.Programs(t, "curl", "npm")
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	_, err := d.Client.PutTemplate(t.Context(), model.Template{
		Name:      "small",
		Spec:      model.Spec{Image: testdaemon.ImageName, StopGrace: new(int64(1))},
		Resources: model.Resources{CPUMilli: 500, MemoryMiB: 128, StorageMiB: 64},
	})
	if err != nil {
		t.Fatal(err)
	}
	key := testdaemon.RunJSON[model.IssuedKey](d.Daemon, "key", "create", "programs", "--admin").Secret

	p := d.newClientProject(key)
	p.save("main.go", p.example("package main"))
	p.save("oapi-codegen.yaml", p.example("# oapi-codegen.yaml"))
	commands := strings.Replace(p.example("go tool oapi-codegen"), "jupyter-notebook", "small", 1)
	wantText(t, p.run(commands), "first true 1\n")
	d.WaitFor("first", "running")

	p = d.newClientProject(key)
	p.save("main.ts", p.example("import createClient"))
	wantText(t, p.run(p.example("npx --yes openapi-typescript")), "first: 1 of 4 GPUs\n")

	// Logs and archives aren't JSON, which openapi-fetch assumes unless it's told otherwise.
	p.save("files.ts", p.example("import createClient")+p.example("bodySerializer"))
	const runFiles = `tar czf code.tar.gz package.json
		npx tsc --noEmit --module nodenext --types node files.ts
		node files.ts`
	wantText(t, p.run(runFiles), "uploaded ")

	// Other tests compare the answers of a cluster in memory with the document. Here the values come from a real agent.
	described, err := apitest.NewDocument(d.getWithKey("/openapi.json", key).Body)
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

// clientProject is the directory in which a reader follows the guide to generating a client.
type clientProject struct {
	t   *testing.T
	dir string
	env []string
}

// newClientProject starts in an empty directory, and downloads the OpenAPI document as the guide says.
func (d *daemon) newClientProject(key string) *clientProject {
	d.T.Helper()
	url := "http://" + d.HTTP
	p := &clientProject{
		t:   d.T,
		dir: d.T.TempDir(),
		env: append(os.Environ(), "BERTH_URL="+url, "BERTH_TOKEN="+key),
	}

	download := p.example("-o openapi.json")
	p.run(strings.NewReplacer("http://127.0.0.1:7180", url, "berth_…", key).Replace(download))
	return p
}

// example returns the guide's code block that contains the text.
func (p *clientProject) example(text string) string {
	p.t.Helper()
	return guide.Example(p.t, "../../docs/reference/other-clients.md", text)
}

func (p *clientProject) save(name, text string) {
	p.t.Helper()
	if err := os.WriteFile(filepath.Join(p.dir, name), []byte(text), 0o600); err != nil {
		p.t.Fatal(err)
	}
}

// run runs shell commands, which must all succeed, and returns their output. They have no timeout of their own, because
// compiling a generator takes minutes on a busy host.
func (p *clientProject) run(script string) string {
	p.t.Helper()
	cmd := exec.CommandContext(p.t.Context(), "sh", "-ec", script)
	cmd.Dir = p.dir
	cmd.Env = p.env

	output, err := cmd.CombinedOutput()
	if err != nil {
		p.t.Fatalf("%s\n%v\n%s", script, err, output)
	}
	return string(output)
}
