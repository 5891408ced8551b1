package training

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"berth/test/support/conda"
	"berth/test/support/installed"
	"berth/test/support/pypi"
)

// trainerPackages come from PyPI, on top of torchPackages, because conda-forge lacks these versions. Keras writes
// TensorBoard's files with tensorboardX.
var trainerPackages = []string{
	"transformers==5.27.1", "datasets==5.3.0", "keras==3.16.0", "tensorboard==2.22.0", "tensorboardX==2.6.5",
}

// pretrainedModel is the model that the Hugging Face scripts load. Its weights take 88 MB.
const pretrainedModel = "sentence-transformers/all-MiniLM-L6-v2"

// shareTrainers offers trainerPackages and pretrainedModel as shares, and sets l.trainerFlags.
func (l *lab) shareTrainers() {
	l.Helper()
	packages := l.trainerPackagesDir()
	l.must(l.rack.AddReadOnlyShare("trainers", packages))

	models, err := installed.Once(filepath.Join(buildDir, "models"), []string{pretrainedModel}, l.downloadModel)
	l.must(err)
	l.must(l.rack.AddReadOnlyShare("models", models))

	l.trainerFlags = slices.Concat(l.torchFlags, []string{
		// The path must contain "site-packages", or datasets takes the packages for the user's code and pickles them.
		"--share", "trainers:" + packages, "--env", "PYTHONPATH=.:" + packages,
		"--share", "models", "--env", "HF_HUB_CACHE=/shares/models", "--env", "HF_HUB_OFFLINE=1",
	})
}

func (l *lab) torchPrefix() string {
	l.Helper()
	prefix, err := conda.Prefix(l.Context(), buildDir, torchPackages...)
	l.must(err)
	return prefix
}

func (l *lab) trainerPackagesDir() string {
	l.Helper()
	return pypi.Additions(l.T, buildDir, l.torchPrefix(), trainerPackages...)
}

// python returns a command that runs the jobs' Python on this machine.
func (l *lab) python(args ...string) *exec.Cmd {
	l.Helper()
	cmd := exec.CommandContext(l.Context(), filepath.Join(l.torchPrefix(), "bin/python"), args...)
	cmd.Env = append(os.Environ(), "PYTHONPATH="+l.trainerPackagesDir())
	return cmd
}

// downloadModel creates a Hugging Face cache with pretrainedModel, leaving out its weights in other formats.
func (l *lab) downloadModel(cache string) error {
	const script = `
import sys, huggingface_hub
files = ["config.json", "model.safetensors", "tokenizer*.json", "special_tokens_map.json", "vocab.txt"]
huggingface_hub.snapshot_download(sys.argv[1], cache_dir=sys.argv[2], allow_patterns=files)
`
	cmd := l.python("-c", script, pretrainedModel, cache)

	// An inherited timeout can be too large for the library's HTTP client.
	cmd.Env = append(cmd.Env, "HF_HUB_ETAG_TIMEOUT=600")

	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("download %s: %w\n%s", pretrainedModel, err, out)
	}
	return nil
}
