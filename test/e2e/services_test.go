package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"berth/model"
	"berth/test/support/conda"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/llama"
	"berth/test/support/need"
	"berth/test/support/ociarchive"
	"berth/test/support/ports"
	"berth/test/support/tier"
)

const (
	servicesGuide = "docs/users/services.md"
	qwen          = "Qwen/Qwen3-8B"
	streamedReply = `(?m)^(w\d+\n){8}retries: 0$`
)

// serviceLab is a member of a cluster with TLS. Containers get real programs from a share, which is much faster than
// importing them as an image.
type serviceLab struct {
	*person
	prefix      string // of the programs, on the host and in containers
	origin      string
	certificate string
	servicesKey string // another member's
}

// labDomain is the domain of a serviceLab's web apps. It isn't under localhost, which some apps trust.
const labDomain = "gpu.test"

// newServiceLab returns a lab with llama-server and the clients of model servers.
func newServiceLab(t *testing.T) *serviceLab {
	t.Helper()
	return startServiceLab(t, modelServerPrefix(t), nil)
}

func modelServerPrefix(t *testing.T) string {
	t.Helper()
	return condaPrefix(t, conda.FallbackPython, llama.ServerPackage, "gguf", "openai", "optuna", "nodejs=26")
}

func condaPrefix(t *testing.T, packages ...string) string {
	t.Helper()
	need.Programs(t, conda.Program)

	prefix, err := conda.Prefix(t.Context(), buildDirectory, packages...)
	if err != nil {
		t.Fatal(err)
	}
	return prefix
}

// startServiceLab starts a lab whose containers run the programs under prefix. shares maps the names of more read-only
// shares to their directories.
func startServiceLab(t *testing.T, prefix string, shares map[string]string) *serviceLab {
	t.Helper()
	address := ports.Reserve(t)
	certificate := writeDomainCertificate(t, labDomain)
	d := newDaemon(t, "--node-cpu-milli", "16000", "--node-memory-mib", "65536", "--node-storage-mib", "409600",
		"--tls-api=true", "--tls-listen", address, "--tls-domain", labDomain,
		"--tls-certificate", certificate, "--tls-key", certificate)

	// The programs' share is the whole build directory, because a virtual environment links to a conda prefix.
	const share = "[[share]]\nname = %q\npath = %q\n"
	config := fmt.Sprintf(share, "programs", absoluteBuildDirectory(t))
	for name, dir := range shares {
		config += fmt.Sprintf(share, name, dir)
	}
	configFile := filepath.Join(d.Dir, "berthd.toml")
	if err := os.WriteFile(configFile, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	d.Args = append(d.Args, "--config", configFile)
	d.Up()

	l := &serviceLab{
		person:      d.newPerson("anna"),
		prefix:      prefix,
		certificate: certificate,
		origin:      strings.Replace(address, "127.0.0.1", "https://localhost", 1),
		servicesKey: strings.TrimSpace(d.newPerson("bob").must("key", "create", "--services-only").Stdout),
	}
	if err := os.CopyFS(filepath.Join(l.home, "train"), os.DirFS("testdata/services")); err != nil {
		t.Fatal(err)
	}
	l.importImage("python", map[string][]byte{})
	return l
}

const buildDirectory = "../../build"

func absoluteBuildDirectory(t *testing.T) string {
	t.Helper()
	dir, err := filepath.Abs(buildDirectory)
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// importImage adds the host's C library to files, because that's all the share's programs need.
func (l *serviceLab) importImage(name string, files map[string][]byte, entrypoint ...string) {
	l.T.Helper()
	library, err := llama.CLibrary(l.T.Context())
	if err != nil {
		l.T.Fatal(err)
	}
	maps.Copy(files, library)

	l.importBuilt(ociarchive.Options{Name: name, Files: files, Config: func(c *v1.Config) {
		c.Entrypoint, c.Env = entrypoint, []string{"PATH=" + l.prefix + "/bin:/bin"}
	}})
}

func (l *serviceLab) read(path string) []byte {
	l.T.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		l.T.Fatal(err)
	}
	return content
}

// importModelServer imports llama-server under the name of vLLM's image. Its first argument is the model too.
func (l *serviceLab) importModelServer() {
	l.T.Helper()
	l.runClient("python tiny_model.py ../tiny.gguf")
	image := documentedImage(l.T, "vllm/vllm-openai")
	l.importImage(image, map[string][]byte{"models/" + qwen: l.read(l.home + "/tiny.gguf")},
		"sh", "-c", `cd /models && exec llama-server --port 8000 --threads 1 --n-predict 8 --model "$@"`, "sh")
}

// runWithShare runs a berth up or berth run command line, with the share and more flags added.
func (l *serviceLab) runWithShare(dir, line, flags string) string {
	l.T.Helper()
	flags = "--share programs:" + absoluteBuildDirectory(l.T) + " " + flags
	return l.sh(dir, regexp.MustCompile(`^berth \w+`).ReplaceAllString(line, "$0 "+flags))
}

// runClient runs a command line on the host, with only the variables that tell clients how to reach berth.
func (l *serviceLab) runClient(line string) string {
	l.T.Helper()
	return l.typeLine(fmt.Sprintf("export PATH=%s/bin:$PATH SSL_CERT_FILE=%s NODE_EXTRA_CA_CERTS=%[2]s "+
		"OPENAI_BASE_URL=%s/models/v1 ANTHROPIC_BASE_URL=%[3]s/models OPENAI_API_KEY=%s ANTHROPIC_API_KEY=%[4]s; %s",
		l.prefix, l.certificate, l.origin, l.servicesKey, line), false)
}

// yielding are the flags of a service that putToSleep works for. The shortest idle timeout would take five minutes.
const yielding = "--preemptible --priority -10"

const takeAllGPUs = "berth run -f none --image python --gpus 8 --cpus 1 --memory 256MiB --storage 64MiB "

func (l *serviceLab) putToSleep(name string) {
	l.T.Helper()
	l.sh("train", takeAllGPUs+"-- true")
	wantText(l.T, l.must("get", name).Stdout, model.ServiceSleeping)
}

func (l *serviceLab) countRuns(name string) int {
	l.T.Helper()
	run, err := l.Client.Runs.Get(l.T.Context(), testdaemon.RunJSON[model.Instance](l.Daemon, "get", "anna/"+name).Run)
	if err != nil {
		l.T.Fatal(err)
	}
	return run.Attempt
}

func (l *serviceLab) wantFromClient(line, pattern string) {
	l.T.Helper()
	out := l.runClient(line)
	if l.T.Logf("%s\n%s", line, out); !regexp.MustCompile(pattern).MatchString(out) {
		l.T.Errorf("%s: the output doesn't match %s", line, pattern)
	}
}

// wantBurstAnswered sends 500 requests at once, each on its own TLS connection. On a busy host, Python's client is too slow
// to finish that many handshakes in time.
func (l *serviceLab) wantBurstAnswered(name, want string) {
	l.T.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(l.read(l.certificate))
	client := &http.Client{Timeout: testdaemon.Patience, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
	failures := make(chan string, 500)
	var burst sync.WaitGroup
	for range cap(failures) {
		burst.Go(func() {
			body := strings.NewReader(`{"model": "` + name + `", "messages": [{"role": "user", "content": "Hi"}]}`)
			req, _ := http.NewRequestWithContext(l.T.Context(), http.MethodPost, l.origin+"/models/v1/chat/completions", body)
			req.Header.Set("Authorization", "Bearer "+l.servicesKey)
			res, err := client.Do(req)
			if err != nil {
				failures <- err.Error()
				return
			}
			defer res.Body.Close()
			if reply, err := io.ReadAll(res.Body); err != nil || res.StatusCode != http.StatusOK || !strings.Contains(string(reply), want) {
				failures <- fmt.Sprintf("%s: %s (%v)", res.Status, reply, err)
			}
		})
	}
	burst.Wait()
	if count := len(failures); count > 0 {
		l.T.Errorf("%d requests failed; the first: %s", count, <-failures)
	}
}

// documentedLine returns the first shell line in a document that contains a text.
func documentedLine(t *testing.T, document, text string) string {
	t.Helper()
	lines := linesWith(codeOf(t, document, "sh"), text)
	if len(lines) == 0 {
		t.Fatalf("%s has no command with %q", document, text)
	}
	return strings.TrimSpace(lines[0])
}

// TestModelClients follows docs/users/services.md with llama-server and the official clients.
func TestModelClients(t *testing.T) {
	tier.Full(t, "services")
	t.Parallel()
	l := newServiceLab(t)
	l.importModelServer()
	l.runOnHost("sh", "-c", `cd "$0/train" && PATH="$1/bin:$PATH" npm ci --ignore-scripts --prefer-offline`, l.home, l.prefix)
	up := strings.Replace(documentedLine(t, servicesGuide, "berth up qwen"), "100GiB", "256MiB", 1)
	wantText(t, l.runWithShare("train", up, yielding), "qwen is running", "/models/v1")

	example := strings.NewReplacer("https://gpu.lab:7181", l.origin, "berth_…", l.servicesKey).Replace(codeOf(t, servicesGuide, "python"))
	l.write("train/example.py", example+"print(reply.choices[0].message.content, *(m.id for m in client.models.list()))")
	l.wantFromClient("python example.py", `(w\d+ ){8}`+qwen)

	clients := []string{"python chat.py ", "node chat.mjs openai ", "node chat.mjs anthropic "}
	for _, client := range clients {
		l.putToSleep("qwen")
		l.wantFromClient(client+qwen+" 1", streamedReply)
	}

	// On SIGTERM, llama-server exits with 0, as vLLM does when its engine dies.
	for _, client := range clients {
		l.must("exec", "qwen", "--", "killall", "llama-server")
		wantText(l.T, l.must("wait", "qwen", "--for", "stopped").Stdout, "crashed: exit code 0")
		l.wantFromClient(client+qwen+" 1", streamedReply)
	}

	l.putToSleep("qwen")
	before := l.countRuns("qwen")
	for range 2 { // asleep, then awake
		l.wantBurstAnswered(qwen, `"completion_tokens":8`)
	}
	equal(t, "the number of new runs", l.countRuns("qwen")-before, 1)

	wantRefusal := func(args, pattern string) {
		t.Helper()
		for _, client := range clients {
			l.wantFromClient(client+args, `(?s)^(Error code: )?`+pattern+`.*\nretries: 0\n$`)
		}
	}
	wantRefusal("other 1", `404 .*not found \(available to you: `+qwen)
	wantRefusal(qwen+" 50000000", `413 .*request body too large`)

	l.putToSleep("qwen")
	l.Run("admin", "price", "set", "gpu", "a100", "600")
	l.Run("workspace", "set", "default", "--daily-budget", "1")
	wantRefusal(qwen+" 1", `409 .*start service qwen: .*budget`)
	l.Run("workspace", "set", "default", "--daily-budget", "1000000")

	l.sh("train", takeAllGPUs+"-d holder -- sleep 3600")
	l.must("wait", "holder", "--for", "running")
	wantRefusal(qwen+" 1", `503 .*service qwen is queued.*berth get anna/qwen`)
	l.newPerson("carol").must("get", "anna/qwen")
	l.must("stop", "qwen", "--wait")
	wantRefusal(qwen+" 1", `409 .*service qwen is stopped`)
}

// A wake releases all held requests at once, which overflows a small listen backlog.
func TestBurstToSmallBacklog(t *testing.T) {
	tier.Full(t, "services")
	t.Parallel()
	l := newServiceLab(t)
	l.runWithShare("train", "berth up plain --serve 8000 --models plain --access web=members --gpus 1 --image python --upload . -- python plain_server.py", yielding)
	l.putToSleep("plain")
	l.wantBurstAnswered("plain", "{}")
}
