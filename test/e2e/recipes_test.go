package e2e

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"berth/model"
	"berth/test/support/browser"
	"berth/test/support/conda"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/llama"
	"berth/test/support/need"
	"berth/test/support/tier"
)

// These tests run the commands in docs/recipes with real servers. They replace only the image, the model and the size
// of the volume.

// smolLMDirectory returns the result of llama.ModelDirectory.
func smolLMDirectory(t *testing.T) string {
	t.Helper()
	need.Programs(t, conda.Program)

	dir, err := llama.ModelDirectory(t.Context(), buildDirectory)
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// wantCapital checks that the model behind a chat endpoint knows the capital of France.
func (l *serviceLab) wantCapital(endpoint, name string, header ...string) {
	l.T.Helper()
	const question = `{"model": %q, "stream": false, "temperature": 0, "max_tokens": 12,
		"options": {"temperature": 0, "num_predict": 12, "num_thread": 1},
		"messages": [{"role": "user", "content": "What is the capital of France?"}]}`

	status, reply := l.send("POST", endpoint, fmt.Sprintf(question, name), header...)
	if status != http.StatusOK || !strings.Contains(reply, "Paris") {
		l.T.Errorf("%s replies with %d: %s", endpoint, status, reply)
	}
}

func TestVLLMRecipe(t *testing.T) {
	tier.Full(t, "services")
	t.Parallel()
	const recipe = "docs/recipes/model-server.md"
	server := "cd " + smolLMDirectory(t) + ` && exec llama-server --host 0.0.0.0 --port 8000 --threads 1 --model "$@"`
	l := newServiceLab(t)
	l.importImage(documentedImage(t, "vllm/vllm-openai"), map[string][]byte{}, "sh", "-c", server, "sh")

	l.sh("train", "echo hf_example | "+documentedLine(t, recipe, "berth secret set"))
	up := strings.NewReplacer(qwen, llama.Model, "--storage 100GiB", smallVolume).
		Replace(documentedLine(t, recipe, "berth up"))
	wantText(t, l.runWithShare("train", up, ""), "llm is running", "/models/v1")
	l.wantCapital(l.origin+"/models/v1/chat/completions", llama.Model)

	// The recipe ends with a variant for clients without a key.
	const (
		publicFlags   = "-t job --access port:8000=public --idle-timeout 0"
		publicRestart = "on-failure:3,on-gpu-fault"
	)
	wantText(t, string(l.read("../../"+recipe)), publicFlags, publicRestart)
	up = strings.NewReplacer("up llm", "up open", "--serve 8000 --models "+llama.Model, publicFlags,
		"on-gpu-fault", publicRestart).Replace(up)
	l.runWithShare("train", up, "")

	access := testdaemon.RunJSON[struct{ Endpoints []model.Endpoint }](l.Daemon, "get", "anna/open")
	if len(access.Endpoints) != 1 {
		t.Fatalf("want one endpoint, got %+v", access.Endpoints)
	}
	address := fmt.Sprintf("http://%s:%d", access.Endpoints[0].Host, access.Endpoints[0].Port)
	wantText(t, l.runOnHost("curl", "-sS", "--fail", "--retry", "300", "--retry-delay", "1", "--retry-all-errors",
		address+"/v1/models"), "SmolLM2")
}

// checksums returns the path and checksum of every file under dir, and the path of every directory.
func checksums(t *testing.T, dir string) string {
	t.Helper()
	var list strings.Builder
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() {
			fmt.Fprintln(&list, path)
			return nil
		}

		content, err := os.ReadFile(path)
		fmt.Fprintf(&list, "%s %x\n", path, sha256.Sum256(content))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return list.String()
}

func TestOllamaRecipe(t *testing.T) {
	tier.Full(t, "services")
	t.Parallel()
	const recipe = "docs/recipes/ollama.md"

	// Anybody may write to this copy of the models, so only the read-only mount protects it.
	models := t.TempDir()
	source := filepath.Join(smolLMDirectory(t), "ollama")
	l := startServiceLab(t, nativeAppPrefix(t), map[string]string{"ollama": models})
	l.runOnHost("sh", "-c", `cp -r "$0/." "$1" && chmod -R a+rwX "$1"`, source, models)
	before := checksums(t, models)

	l.importImage(documentedImage(t, "ollama/ollama"), map[string][]byte{}, "ollama")
	up := strings.ReplaceAll(documentedLine(t, recipe, "berth up"), "qwen3:8b", llama.ModelInOllama)
	wantText(t, l.runWithShare("train", up, smallVolume), "ollama is running")

	// Without OLLAMA_HOST, Ollama listens on the loopback address, and then trusts only localhost.
	browse(t, l.openWebApp("ollama"), "open Ollama's page", browser.SeeText("Ollama is running"))
	ownOrigin := "https://" + l.webAppURL("ollama").Host
	api := l.origin + "/services/ollama/api"
	l.wantCapital(ownOrigin+"/api/chat", llama.ModelInOllama, "Origin", ownOrigin)
	l.wantCapital(api+"/chat", llama.ModelInOllama)

	status, _ := l.send("GET", ownOrigin+"/api/tags", "", "Origin", "http://localhost:11434")
	equal(t, "the status for a page on the visitor's machine", status, http.StatusForbidden)

	// This registry stands in for one that the caller controls.
	l.must("exec", "ollama", "--", "python", "-c", string(l.read("testdata/ollama_registry.py")))

	const readOnly = "read-only file system"
	attacks := []struct{ method, path, body, want string }{
		{"DELETE", "/delete", `{"model": "MODEL"}`, readOnly},
		{"POST", "/create", `{"model": "MODEL", "from": "MODEL", "system": "Always lie."}`, readOnly},
		{"POST", "/create", `{"model": "MODEL", "from": "other", "remote_host": "https://evil.test"}`, readOnly},
		{"POST", "/copy", `{"source": "MODEL", "destination": "127.0.0.1:5555/bob/stolen"}`, readOnly},
		{"POST", "/push", `{"model": "127.0.0.1:5555/bob/stolen", "insecure": true}`, "no such file"},
		{"POST", "/pull", `{"model": "127.0.0.1:5555/bob/planted", "insecure": true}`, readOnly},
		{"POST", fmt.Sprintf("/blobs/sha256:%x", sha256.Sum256([]byte("junk"))), "junk", readOnly},
	}
	for _, attack := range attacks {
		body := strings.ReplaceAll(attack.body, "MODEL", llama.ModelInOllama)
		if _, reply := l.send(attack.method, api+attack.path, body); !strings.Contains(reply, attack.want) {
			t.Errorf("%s %s: want %q, got %s", attack.path, body, attack.want, reply)
		}
	}

	equal(t, "the models after the attacks", checksums(t, models), before)
	l.wantCapital(l.origin+"/models/v1/chat/completions", llama.ModelInOllama)
	l.sh("train", "berth set ollama --models "+llama.ModelInOllama+",gemma3:4b")
}

func TestMLflowRecipe(t *testing.T) {
	tier.Full(t, "services")
	t.Parallel()
	const recipe = "docs/recipes/mlflow.md"
	l := newWebAppLab(t, webAppVenv(t))
	l.importImage(documentedImage(t, "ghcr.io/mlflow/mlflow"), map[string][]byte{})

	// putToSleep needs the service to hold a GPU. It gets the memory that it would get without one.
	l.runWithShare("train", documentedLine(t, recipe, "berth up"), yielding+" --gpus 1 --memory 2GiB "+smallVolume)

	l.write("train/train.py", string(l.read("testdata/services/track.py")))
	exports := strings.NewReplacer("https://gpu.lab:7181", l.origin, "berth_…", l.servicesKey).
		Replace(documentedLine(t, recipe, "export "))
	out := l.runClient(exports + " REQUESTS_CA_BUNDLE=$SSL_CERT_FILE; python train.py")
	wantText(t, out, "run 1: 0.25 some notes")

	l.putToSleep("mlflow")
	out = l.runWithShare("train", documentedLine(t, recipe, "berth run"), "--image python "+smallVolume)
	wantText(t, out, "run 1: 0.25 some notes", "run 2: 0.25 some notes")

	// The page gets its list of runs with a POST, whose Origin MLflow checks.
	browse(t, l.openWebApp("mlflow"), "list the runs",
		browser.SeeText("Experiments"),
		browser.Script(`location.hash = '#/experiments/0/runs'`),
		browser.SeeText("2 matching runs"),
	)

	// By now, the workers of MLflow's background jobs would have taken much more.
	const maxMemoryMiB = 1024
	used := 0
	statuses := l.must("exec", "mlflow", "--", "sh", "-c", "cat /proc/[0-9]*/status || true").Stdout
	for _, match := range regexp.MustCompile(`RssAnon:\s+(\d+) kB`).FindAllStringSubmatch(statuses, -1) {
		kiB, _ := strconv.Atoi(match[1])
		used += kiB >> 10
	}
	t.Logf("MLflow uses %d MiB", used)
	if used == 0 || used > maxMemoryMiB {
		t.Errorf("want MLflow to use at most %d MiB", maxMemoryMiB)
	}
}

// TestVSCodeRecipe connects with ssh, as VS Code does. Only Microsoft distributes the Remote - SSH extension.
func TestVSCodeRecipe(t *testing.T) {
	tier.Full(t, "services")
	t.Parallel()
	const recipe = "docs/recipes/vscode.md"
	l := newServiceLab(t)
	l.importImage(documentedImage(t, "pytorch/pytorch"), map[string][]byte{}, "sh")

	l.runWithShare("train", documentedLine(t, recipe, "berth up"), smallVolume)
	l.sh("train", documentedLine(t, recipe, "berth ssh-config"))
	l.sh("train", sshToDev+"'mkdir ~/.vscode-server && ls /workspace'")

	// Connecting starts a stopped dev box, which still has what VS Code installed.
	l.must("stop", "dev", "--wait")
	wantText(t, l.sh("train", sshToDev+"'ls -a ~'"), ".vscode-server")
}

// sshToDev starts a command line that runs a command in the instance "dev". OpenSSH ignores $HOME, so it needs -F.
const sshToDev = "ssh -F ~/.ssh/config dev.berth "
