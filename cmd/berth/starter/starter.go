// Package starter generates a Python project's first berth.yaml, the file that tells berth which container image to
// use, how to install the project's dependencies, and which commands (tasks) can be run as jobs.
package starter

import (
	"cmp"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"strings"

	"github.com/pelletier/go-toml/v2"
	"go.yaml.in/yaml/v3"
)

// File is a generated berth.yaml. The project may be an untrusted clone, so none of its text is copied into the file.
type File struct {
	Tool   string // the package manager, or empty if no dependencies were found
	Image  string
	Setup  []string // the shell commands that install the dependencies
	Task   string   // the name of the task that runs script, or empty if no script was found
	script string   // the path of the project's main script, such as train.py
}

// pyproject holds the parts of pyproject.toml that affect the settings.
type pyproject struct {
	Project *struct {
		Name           string
		RequiresPython string `toml:"requires-python"`
	}
	BuildSystem struct {
		Backend string `toml:"build-backend"`
	} `toml:"build-system"`
	Tool struct {
		UV     *struct{}
		Poetry *struct {
			Name         string
			Packages     []any
			Dependencies map[string]any
		}
	}
}

// project is a project's directory, together with its parsed pyproject.toml.
type project struct {
	fs.FS
	pyproject
}

// find returns the first of the files that exists, or "".
func (p *project) find(names ...string) string {
	for _, name := range names {
		if info, err := fs.Stat(p, name); err == nil && info.Mode().IsRegular() {
			return name
		}
	}
	return ""
}

// read returns a file's contents, or nil if it's missing.
func (p *project) read(name string) []byte {
	text, _ := fs.ReadFile(p, p.find(name))
	return text
}

// Detect chooses the settings for the project in dir.
func Detect(dir fs.FS) (*File, error) {
	p := &project{FS: dir}
	if err := toml.Unmarshal(p.read("pyproject.toml"), &p.pyproject); err != nil {
		return nil, fmt.Errorf("read pyproject.toml: %w", err)
	}

	// Other tools also use names such as env.yml, so a file that doesn't parse is only an error if it's named
	// environment.yml or environment.yaml.
	condaFile := p.find("environment.yml", "environment.yaml", "conda.yml", "conda.yaml", "env.yml", "env.yaml")
	var environment struct{ Dependencies []any }
	err := yaml.Unmarshal(p.read(condaFile), &environment)
	if err != nil && strings.HasPrefix(condaFile, "environment") {
		return nil, fmt.Errorf("read %s: %w", condaFile, err)
	}

	requirements := p.find(
		"requirements.txt", "requirements/requirements.txt", "requirements/base.txt", "requirements.in")
	lock := p.find("uv.lock", "poetry.lock")

	// Choose the package manager. A lock file takes precedence over all other signs.
	f := &File{Image: "python:" + p.pythonVersion()}
	switch {
	case lock == "" && len(environment.Dependencies) > 0:
		f.Tool = "conda"
		f.Image = "condaforge/miniforge3"
		f.Setup = []string{
			"pip install jupyterlab",
			"conda env create -q -n project -f " + condaFile,
			"conda activate project",
			"python -m pip install ipykernel",
		}
		f.Setup = append(f.Setup, p.installEditable(condaFile, "python -m pip")...)

	case lock == "poetry.lock" || (lock == "" && p.usesPoetry()):
		f.Tool = "Poetry"
		f.Setup = []string{"pip install poetry jupyterlab", "poetry install"}
		if !p.hasPackage() {
			f.Setup[1] += " --no-root"
		}

	case lock == "uv.lock" || p.needsUV(requirements):
		f.Tool = "uv"
		f.Setup = []string{"pip install uv jupyterlab", "uv sync"}

	default:
		f.Setup = []string{"pip install jupyterlab"}
		if requirements != "" {
			f.Setup[0] += " -r " + requirements
		}
		f.Setup = append(f.Setup, p.installEditable(requirements, "pip")...)
		if requirements != "" || p.isInstallable() {
			f.Tool = "pip"
		}
	}

	f.script = p.find("train.py", "scripts/train.py", "src/train.py", "tools/train.py", "main.py")
	if f.script != "" {
		f.Task = strings.TrimSuffix(path.Base(f.script), ".py")
	}
	return f, nil
}

func (p *project) usesPoetry() bool {
	return p.Tool.Poetry != nil || strings.HasPrefix(p.BuildSystem.Backend, "poetry")
}

// needsUV reports whether a project without a lock file should be installed with uv. requirements is the name of its
// requirements file, if it has one.
func (p *project) needsUV(requirements string) bool {
	if p.Project == nil {
		return false
	}
	if p.Tool.UV != nil || p.BuildSystem.Backend == "uv_build" {
		return true
	}

	// pip can't install a project that's only scripts and a list of dependencies, which is what uv init creates.
	return !p.isInstallable() && requirements == ""
}

// isInstallable reports whether pip can install the project itself as a package.
func (p *project) isInstallable() bool {
	return p.find("setup.py") != "" || p.BuildSystem.Backend != ""
}

// hasPackage reports whether Poetry would find code to install. Without any, poetry install needs --no-root.
func (p *project) hasPackage() bool {
	var names []string
	if p.Project != nil {
		names = append(names, p.Project.Name)
	}

	if poetry := p.Tool.Poetry; poetry != nil {
		if len(poetry.Packages) > 0 {
			return true
		}
		names = append(names, poetry.Name)
	}

	for _, name := range names {
		module := strings.NewReplacer("-", "_", ".", "_").Replace(strings.ToLower(name))
		for _, path := range []string{module, module + ".py", "src/" + module, "src/" + module + ".py"} {
			if _, err := fs.Stat(p, path); err == nil {
				return true
			}
		}
	}
	return false
}

// editableSelf matches a line in a dependency file that installs the project itself, such as "-e .".
var editableSelf = regexp.MustCompile(`(?m)^[ "'-]*(-e|--editable) +\./?(\[|["'\s]|$)`)

// installEditable returns the command that installs the project itself. It returns nil if the project isn't
// installable, or if dependencyFile already installs it. pip is the command that runs pip.
func (p *project) installEditable(dependencyFile, pip string) []string {
	if !p.isInstallable() || editableSelf.Match(p.read(dependencyFile)) {
		return nil
	}
	return []string{pip + " install -e ."}
}

// String returns the file's content.
func (f *File) String() string {
	image, _ := yaml.Marshal(f.Image) // strings always encode
	text := "image: " + string(image) + "gpus: 1\n"
	text += "\n# Runs once, and again when a file that it reads changes. Only notebooks need Jupyter.\nsetup:\n  - "
	text += strings.Join(f.Setup, "\n  - ")

	// If there is no script, show an example as a comment.
	tasks := fmt.Sprintf("\ntasks:\n  %s: python %s", cmp.Or(f.Task, "train"), cmp.Or(f.script, "train.py"))
	if f.Task == "" {
		tasks = strings.ReplaceAll(tasks, "\n", "\n# ")
	}
	return text + "\n" + tasks + "\n"
}
