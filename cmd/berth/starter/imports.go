package starter

import (
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

// torchImage is the image for a project that imports PyTorch, but declares no dependencies. It's the last release with
// a CUDA 12.8 build, the only one that runs both with drivers 535 and 550 and on Blackwell GPUs.
const torchImage = "pytorch/pytorch:2.11.0-cuda12.8-cudnn9-runtime"

// torchImageNote goes above torchImage in the file, because berth init doesn't know the cluster's hardware.
const torchImageNote = `# This image is for amd64 nodes with GPUs from the T4 to Blackwell. For a V100 or older, change
# cuda12.8 to cuda12.6. On arm64, use python:3.14 and add torch to the setup.
`

func isTorchModule(module string) bool {
	return module == "torch" || module == "torchvision" || module == "torchaudio"
}

// isInTorchImage reports whether every PyTorch image has a module. torchvision depends on NumPy and Pillow.
func isInTorchImage(module string) bool {
	return isTorchModule(module) || module == "numpy" || module == "PIL"
}

// externalImports returns the sorted names of the modules that script needs from other packages, directly or through
// the project's own modules. If script is empty, it starts from every top-level Python file.
func (p *project) externalImports(script string) []string {
	queue := []string{script}
	if script == "" {
		queue, _ = fs.Glob(p, "*.py") // the pattern is valid
		queue = slices.DeleteFunc(queue, func(name string) bool { return name == "setup.py" })
	}

	// Python searches the script's directory. Projects often add the other two to the search path.
	roots := []string{path.Dir(script), ".", "src"}

	// Symlinks can give a file endless names, so limit the search.
	const maxFiles = 2000
	visited := map[string]bool{}
	external := map[string]bool{}
	for len(queue) > 0 && len(visited) < maxFiles {
		file := queue[0]
		queue = queue[1:]
		if visited[file] {
			continue
		}
		visited[file] = true

		for _, module := range parseImports(p.read(file)) {
			name := strings.TrimLeft(module, ".")
			if dots := len(module) - len(name); dots > 0 {
				// This is a relative import. One dot is the file's own directory, and each further dot goes up a
				// level.
				dir := path.Join(file, strings.Repeat("../", dots))
				queue = append(queue, p.moduleFiles(dir, name)...)
				continue
			}

			// Follow the imports of the project's own modules too.
			top, _, _ := strings.Cut(name, ".")
			if root := slices.IndexFunc(roots, func(dir string) bool { return p.hasModule(dir, top) }); root >= 0 {
				queue = append(queue, p.moduleFiles(roots[root], name)...)
				continue
			}

			comesWithPython := strings.HasPrefix(top, "_") || slices.Contains(standardModules, top)
			if !comesWithPython {
				external[top] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(external))
}

// hasModule reports whether dir has a module or package with this name. A directory without code doesn't count,
// because logs and data are often kept in directories such as wandb and datasets.
func (p *project) hasModule(dir, name string) bool {
	module := path.Join(dir, name)
	code, _ := fs.Glob(p, module+"/*.py") // a module's name has no special characters
	return p.find(module+".py") != "" || len(code) > 0
}

// moduleFiles returns the files under dir that Python runs to import a module such as "models.gpt".
func (p *project) moduleFiles(dir, module string) (files []string) {
	for part := range strings.SplitSeq(module, ".") {
		dir = path.Join(dir, part)
		if file := p.find(dir+"/__init__.py", dir+".py"); file != "" {
			files = append(files, file)
		}
	}
	return files
}

var (
	// notCode matches docstrings and comments.
	notCode = regexp.MustCompile(`(?s)""".*?"""|'''.*?'''|#[^\n]*`)

	// importStatement captures the module after "from", if any, and the list after "import".
	importStatement = regexp.MustCompile(`(?m)^[ \t]*(?:from +([\w.]+) +)?import +(?:\(([^)]*)|([^;\n]*))`)

	// importedName captures the name in an item of that list, such as "numpy as np".
	importedName = regexp.MustCompile(`^\s*(\w[\w.]*)`)
)

// parseImports returns the modules that Python source code imports. For "from a import b", these are a and a.b, because
// b may be a module too. Relative imports keep their leading dots.
func parseImports(source []byte) (modules []string) {
	code := notCode.ReplaceAllString(string(source), "")
	for _, statement := range importStatement.FindAllStringSubmatch(code, -1) {
		parent := statement[1]
		list := statement[2] + statement[3] // with or without parentheses

		if parent != "" {
			modules = append(modules, parent)
			if !strings.HasSuffix(parent, ".") {
				parent += "."
			}
		}
		for item := range strings.SplitSeq(list, ",") {
			if name := importedName.FindStringSubmatch(item); name != nil {
				modules = append(modules, parent+name[1])
			}
		}
	}
	return modules
}
