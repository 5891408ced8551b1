package outputs

import (
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync"

	"berth/runtime"
)

// This file finds the outputs that aren't among the results, so that the user hears of them and a trim spares them.

// leftOutBy returns the outputs that a plan leaves out, anywhere on the volume.
func (v *volume) leftOutBy(p *plan) []entry {
	others := v.searchAround(runtime.DiskData, p.source)

	// If a dataset has used up the budget, every other place would look as if it might have outputs.
	v.budget = maxSearchedEntries
	others = append(others, v.searchRootLayer(p.source)...)
	others = append(others, v.searchHidden(p.source)...)

	// A symlink isn't worth a warning. It may be the one that leads to the source.
	others = slices.DeleteFunc(others, func(e entry) bool { return !e.hasData && !e.uncounted })
	return slices.Concat(p.tooLarge, p.passed, others)
}

// InRootLayer reports whether the job on the volume mounted at dir has outputs outside its data directory, or may have.
// Its next attempt then has to continue with the same root layer.
func InRootLayer(dir string) bool {
	v, err := openVolume(dir)
	if err != nil {
		return true
	}
	defer v.close()

	if v.Since.IsZero() {
		return false
	}
	p := v.plan()
	return isWithin(p.source, rootLayer) || slices.ContainsFunc(v.leftOutBy(&p), entry.isInRootLayer)
}

func (e entry) isInRootLayer() bool { return isWithin(e.name, rootLayer) }

// mayBeWanted reports whether the user may want some of the outputs that a plan leaves out.
func (v *volume) mayBeWanted(p *plan, leftOut []entry) bool {
	switch {
	case p.choice == collected:
		// She hasn't said what she wants.
		return len(leftOut) > 0
	case slices.ContainsFunc(leftOut, entry.isInRootLayer):
		// A trim deletes the root layer whatever the storage policy is, so she hasn't agreed to that.
		return true
	case p.choice == written:
		// A job that only sends its logs or plots to $BERTH_RESULTS must not lose its model.
		return slices.ContainsFunc(leftOut, func(e entry) bool { return e.hasModel }) && !v.resultsHaveModel()
	default:
		// She named the directory to keep.
		return false
	}
}

// searchAround returns the entries with outputs below area, apart from source.
func (v *volume) searchAround(area, source string) (found []entry) {
	if !isWithin(source, area) {
		return v.search(area, area)
	}
	for inner := source; inner != area; inner = path.Dir(inner) {
		parent := path.Dir(inner)
		found = append(found, v.searchExcept(parent, parent, func(name string) bool { return name == inner })...)
	}
	return found
}

// systemDirs are the top-level directories of an image that programs get installed in, or that hold their state.
var systemDirs = strings.Fields("bin boot dev etc lib lib32 lib64 libx32 proc run sbin sys usr var")

// searchRootLayer returns the entries with outputs outside the data directory, such as ~/ray_results, apart from source.
func (v *volume) searchRootLayer(source string) (found []entry) {
	workDir := v.workDir()

	for queue := []string{rootLayer}; len(queue) > 0; queue = queue[1:] {
		dir := queue[0]
		entries := v.searchExcept(dir, dir, func(name string) bool {
			if name == source {
				return true
			}

			enter := hasUnrelatedEntries(name) || isWithin(workDir, name) || isWithin(source, name)
			if enter && v.isDir(name) {
				queue = append(queue, name)
				return true
			}
			return dir == rootLayer && slices.Contains(systemDirs, path.Base(name))
		})
		found = append(found, entries...)
	}
	return v.withoutByproducts(found)
}

// hasUnrelatedEntries reports whether the entries of a directory in the root layer should be judged and named one by one.
func hasUnrelatedEntries(name string) bool {
	dir := strings.TrimPrefix(name, rootLayer)
	return slices.Contains([]string{"/home", "/opt", "/root", "/tmp"}, dir) || path.Dir(dir) == "/home"
}

// withoutByproducts removes the entries of the root layer that programs write for themselves.
func (v *volume) withoutByproducts(entries []entry) []entry {
	workDir := v.workDir()
	resultsHaveModel := sync.OnceValue(v.resultsHaveModel)

	return slices.DeleteFunc(entries, func(e entry) bool {
		top, _, _ := strings.Cut(strings.TrimPrefix(e.name, rootLayer+"/"), "/")
		switch {
		case isWithin(e.name, workDir):
			return false
		case top == "tmp":
			// Hugging Face's examples save to /tmp, but nearly everything else there is scratch.
			return !e.hasModel || resultsHaveModel()
		default:
			// The marks of an environment are in the image, so the root layer only has the packages that the job added.
			return e.hasPackages || slices.Contains(systemDirs, top)
		}
	})
}

func (v *volume) isDir(name string) bool {
	info, err := v.root.Lstat(name)
	return err == nil && info.IsDir()
}

// toolEntries are the hidden names that well-known tools use for their caches, settings and credentials.
var toolEntries = strings.Fields(`
	.aws .azure .berth .bun .cache .cargo .conda .config .cupy .deepspeed .docker .dvc .eggs .git .gnupg .gradle .hg
	.huggingface .hypothesis .ipynb_checkpoints .ipython .ivy2 .julia .jupyter .kaggle .keras .kube .local .locks .m2
	.mamba .matplotlib .mujoco .mypy_cache .nox .npm .nv .pixi .pki .pytest_cache .ruff_cache .rustup .ssh .svn .torch
	.tox .triton .uv .venv .vscode-server .yarn`)

// noteIgnored remembers an entry that the search has skipped, if it may hold the job's work, as .checkpoints does.
func (v *volume) noteIgnored(name string) {
	const maxHidden = 1000

	base := path.Base(name)
	unknown := strings.HasPrefix(base, ".") && !slices.Contains(toolEntries, base)
	if unknown && len(v.hidden) < maxHidden && !slices.Contains(v.hidden, name) {
		v.hidden = append(v.hidden, name)
	}
}

// searchHidden returns the hidden entries with outputs that the search has passed in the working directory or in
// source. They never become results, because they may be credentials.
func (v *volume) searchHidden(source string) (found []entry) {
	// A hidden file that's smaller than this is a setting, a lock or a key.
	const minFileBytes = 1 << 20

	workDir := v.workDir()
	for _, name := range v.hidden {
		if !isWithin(name, workDir) && !isWithin(name, source) {
			continue
		}
		if e := v.measure(path.Dir(name), name); e.isDir || e.hasModel || e.bytes >= minFileBytes {
			found = append(found, e)
		}
	}
	return found
}

// modelExtensions are the file name extensions that training libraries save weights with.
var modelExtensions = strings.Fields(`
	.bin .cbm .ckpt .distcp .eqx .gguf .h5 .hdf5 .joblib .keras .model .msgpack .nemo .npz .onnx .pb .pdparams .pickle
	.pkl .pt .pth .safetensors .tflite .ubj .zip`)

// isModel reports whether a file looks like a trained model or a checkpoint.
func isModel(name string, info fs.FileInfo) bool {
	name = strings.TrimSuffix(name, ".tar") // as in PyTorch's examples: model_best.pth.tar
	return info.Mode().IsRegular() && slices.Contains(modelExtensions, path.Ext(name))
}

// resultsHaveModel reports whether a model is known to be among the results.
func (v *volume) resultsHaveModel() (found bool) {
	v.walk(runtime.DiskResults, new(maxSearchedPerTop), func(name string, info fs.FileInfo) {
		found = found || isModel(name, info)
	})
	return found
}
