// Package llama provides llama.cpp's server and a real chat model for tests. Each is downloaded once, to a directory
// under the build directory. Both need conda.Program.
package llama

import (
	"context"
	_ "embed"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"berth/test/support/conda"
	"berth/test/support/installed"
)

const (
	// Model is a chat model of 260 MB. ModelInOllama is its name in Ollama.
	Model         = "HuggingFaceTB/SmolLM2-135M-Instruct"
	ModelInOllama = "smollm2:135m"

	// ServerPackage is the conda package with llama-server, and OllamaPackage the one with Ollama.
	ServerPackage = "llama.cpp=*=cpu*"
	OllamaPackage = "ollama=0.17.0=cpu*"
)

//go:embed convert_model.sh
var convertScript string

// ModelDirectory returns a directory that has the model in two forms: Ollama's models directory in "ollama", and a GGUF
// file at the path Model.
func ModelDirectory(ctx context.Context, buildDir string) (string, error) {
	return installed.Once(filepath.Join(buildDir, "models"), []string{Model, ModelInOllama}, func(dir string) error {
		return downloadModel(ctx, buildDir, dir)
	})
}

// downloadModel has Ollama convert the model, because llama.cpp's converter needs PyTorch.
func downloadModel(ctx context.Context, buildDir, dir string) error {
	tools, err := conda.Prefix(ctx, buildDir, conda.FallbackPython, OllamaPackage, "huggingface_hub")
	if err != nil {
		return err
	}
	address, err := freeAddress()
	if err != nil {
		return err
	}
	home, err := os.MkdirTemp("", "berth-model")
	if err != nil {
		return err
	}
	defer os.RemoveAll(home)

	cmd := exec.CommandContext(ctx, "sh", "-c", convertScript, "convert_model.sh", Model, ModelInOllama, dir)
	cmd.Env = append(os.Environ(), "PATH="+tools+"/bin:"+os.Getenv("PATH"), "HOME="+home, "OLLAMA_HOST="+address)

	// An inherited timeout can be too large for the library's HTTP client.
	cmd.Env = append(cmd.Env, "HF_HUB_ETAG_TIMEOUT=600")

	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("download and convert %s: %w\n%s", Model, err, out)
	}
	return nil
}

func freeAddress() (string, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	return listener.Addr().String(), listener.Close()
}

// CLibrary returns the files of the host's C library, keyed by path without a leading slash. They're all that an image
// needs to run llama-server, or another program from conda, from a share.
func CLibrary(ctx context.Context) (map[string][]byte, error) {
	const list = `ldd /bin/sh
for name in m dl rt util pthread resolv; do ls /lib/$(uname -m)-linux-gnu/lib$name.so.?; done`
	out, err := exec.CommandContext(ctx, "sh", "-c", list).Output()
	if err != nil {
		return nil, fmt.Errorf("find the C library: %w", err)
	}

	files := map[string][]byte{}
	for path := range strings.FieldsSeq(string(out)) {
		if !filepath.IsAbs(path) {
			continue
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		files[path[1:]] = content
	}
	return files, nil
}
