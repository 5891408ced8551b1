package outputs

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"berth/runtime"
)

// This file has what berth knows about the names that programs give their files.

// systemDirs are the top-level directories of an image that programs get installed in, or that hold their state.
var systemDirs = strings.Fields("bin boot dev etc lib lib32 lib64 libx32 proc run sbin sys usr var")

func isSystemDir(name string) bool {
	return path.Dir(name) == rootLayer && slices.Contains(systemDirs, path.Base(name))
}

// downloadDirs are the directories in a user's home that libraries download public datasets and models to.
var downloadDirs = strings.Fields(`
	gensim-data mne_data nilearn_data nltk_data scikit_learn_data seaborn-data stanza_resources tensorflow_datasets`)

func isDownloadDir(name string) bool { return slices.Contains(downloadDirs, path.Base(name)) }

// holdsOthersModels reports whether any models in a directory were installed or downloaded, and not trained.
func holdsOthersModels(name string) bool {
	libraries := []string{"site-packages", "dist-packages", "node_modules", ".cache", ".torch"}
	return slices.Contains(libraries, path.Base(name)) || isDownloadDir(name) || strings.HasSuffix(name, "/.keras/models")
}

// hasUnrelatedEntries reports whether a directory in the root layer is one that many programs or users share.
func hasUnrelatedEntries(name string) bool {
	dir := strings.TrimPrefix(name, rootLayer)
	return slices.Contains([]string{"/home", "/opt", "/root", "/tmp"}, dir) || path.Dir(dir) == "/home"
}

// toolEntries are the hidden names that well-known tools use for their caches, settings and credentials.
var toolEntries = strings.Fields(`
	.aws .azure .berth .bun .cache .cargo .conda .config .cupy .deepspeed .docker .dvc .eggs .git .gnupg .gradle .hg
	.huggingface .hypothesis .ipynb_checkpoints .ipython .ivy2 .julia .jupyter .kaggle .keras .kube .local .locks .m2
	.mamba .matplotlib .mujoco .mypy_cache .nox .npm .nv .pixi .pki .pytest_cache .ruff_cache .rustup .ssh .svn .torch
	.tox .triton .uv .venv .vscode-server .yarn`)

// pythonLib matches the end of the directory that an environment has its site-packages in.
var pythonLib = regexp.MustCompile(`/lib(64)?/python[^/]*$`)

// environmentOf returns the Python environment that an installed file belongs to, or "" for any other file.
func environmentOf(name string) string {
	parent, _, installed := strings.Cut(name, "/site-packages/")
	switch {
	case !installed:
		return ""
	case pythonLib.MatchString(parent):
		return pythonLib.ReplaceAllLiteralString(parent, "")
	default: // from pip install --target
		return parent + "/site-packages"
	}
}

// likelihood says how much a file looks like a trained model or a checkpoint.
type likelihood int

const (
	notModel likelihood = iota
	maybeModel
	surelyModel
)

var (
	// weightExtensions are made for weights.
	weightExtensions = strings.Fields(".cbm .ckpt .distcp .eqx .gguf .keras .nemo .onnx .pdparams .pt .pth .safetensors .tflite")
	// dataExtensions are used for weights, but also for datasets and predictions.
	dataExtensions = strings.Fields(".bin .h5 .hdf5 .joblib .model .msgpack .npz .pb .pickle .pkl .ubj .zip")
	// checkpointDir matches the directories of checkpoints whose files have no telling names, such as Orbax's.
	checkpointDir = regexp.MustCompile(`(?i)(checkpoint|ckpt)[^/]*/`)
)

// modelLikelihood judges a file by its path.
func modelLikelihood(filePath string, info fs.FileInfo) likelihood {
	base := strings.TrimSuffix(path.Base(filePath), ".tar") // as in PyTorch's examples: model_best.pth.tar
	isData := slices.Contains(dataExtensions, path.Ext(base))

	switch {
	case !info.Mode().IsRegular():
		return notModel
	case slices.Contains(weightExtensions, path.Ext(base)), isData && strings.Contains(base, "model"):
		return surelyModel
	case strings.Contains(filePath, "/wandb/artifacts/staging/"):
		// W&B keeps an artifact here, under a random name, until it has been uploaded.
		return surelyModel
	case isData, checkpointDir.MatchString(filePath):
		return maybeModel
	case strings.Contains(base, "model") && slices.Contains([]string{".json", ".txt", ""}, path.Ext(base)):
		// XGBoost and LightGBM save models as text.
		return maybeModel
	default:
		return notModel
	}
}

// resultsHaveModel reports whether a model is known to be among the results.
func (v *volume) resultsHaveModel() (found bool) {
	v.walk(runtime.DiskResults, new(maxSearchedPerTop), func(name string, info fs.FileInfo) {
		found = found || modelLikelihood(name, info) == surelyModel
	})
	return found
}
