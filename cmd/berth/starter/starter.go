// Package starter generates a project's first berth.yaml.
package starter

import (
	"cmp"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
	"go.yaml.in/yaml/v3"
)

// File is a generated berth.yaml. The project may be an untrusted clone, so none of its text is copied into the file.
type File struct {
	Tool   string // the package manager, or empty if no dependencies were found
	Image  string
	Setup  []string
	Task   string // the name of the task that runs script, or empty if no script was found
	script string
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

	f := &File{Image: "python:" + p.pythonVersion()}
	conda := p.find("environment.yml", "environment.yaml", "conda.yml", "conda.yaml", "env.yml", "env.yaml")
	requirements := p.find("requirements.txt", "requirements/requirements.txt", "requirements/base.txt", "requirements.in")
	var environment struct{ Dependencies []any }
	if err := yaml.Unmarshal(p.read(conda), &environment); err != nil && strings.HasPrefix(conda, "environment") {
		return nil, fmt.Errorf("read %s: %w", conda, err)
	}

	lock := p.find("uv.lock", "poetry.lock")
	switch {
	case lock == "" && len(environment.Dependencies) > 0:
		f.Tool = "conda"
		f.Image = "condaforge/miniforge3"
		f.Setup = slices.Concat([]string{"pip install jupyterlab", "conda env create -q -n project -f " + conda, "conda activate project",
			"python -m pip install ipykernel"}, p.installEditable(conda, "python -m pip"))
	case lock == "poetry.lock" || lock == "" && (p.Tool.Poetry != nil || strings.HasPrefix(p.BuildSystem.Backend, "poetry")):
		f.Tool = "Poetry"
		f.Setup = []string{"pip install poetry jupyterlab", "poetry install"}
		if !p.hasPackage() {
			f.Setup[1] += " --no-root"
		}
	// pip can't install a project that's only scripts and a list of dependencies, which is what uv init creates.
	case lock != "" || p.Project != nil && (p.Tool.UV != nil || p.BuildSystem.Backend == "uv_build" || !p.isInstallable() && requirements == ""):
		f.Tool = "uv"
		f.Setup = []string{"pip install uv jupyterlab", "uv sync"}

	default:
		f.Setup = []string{"pip install jupyterlab"}
		if requirements != "" {
			f.Setup[0] += " -r " + requirements
		}
		if f.Setup = append(f.Setup, p.installEditable(requirements, "pip")...); requirements != "" || p.isInstallable() {
			f.Tool = "pip"
		}
	}

	if f.script = p.find("train.py", "scripts/train.py", "src/train.py", "tools/train.py", "main.py"); f.script != "" {
		f.Task = strings.TrimSuffix(f.script[strings.LastIndex(f.script, "/")+1:], ".py")
	}
	return f, nil
}

func (p *project) isInstallable() bool {
	return p.find("setup.py") != "" || p.BuildSystem.Backend != ""
}

// hasPackage reports whether Poetry would find code to install. Otherwise, poetry install fails.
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

// installEditable returns the command that installs the project itself, unless its dependency file already does.
func (p *project) installEditable(dependencies, pip string) []string {
	if !p.isInstallable() || regexp.MustCompile(`(?m)^[ "'-]*(-e|--editable) +\./?(\[|["'\s]|$)`).Match(p.read(dependencies)) {
		return nil
	}
	return []string{pip + " install -e ."}
}

// String returns the file's content.
func (f *File) String() string {
	image, _ := yaml.Marshal(f.Image) // strings always encode
	text := "image: " + string(image) + "gpus: 1\n"
	text += "\n# Runs once, and again when a file that it reads changes. Only notebooks need Jupyter.\nsetup:\n  - " + strings.Join(f.Setup, "\n  - ")
	tasks := fmt.Sprintf("\ntasks:\n  %s: python %s", cmp.Or(f.Task, "train"), cmp.Or(f.script, "train.py"))
	if f.Task == "" {
		tasks = strings.ReplaceAll(tasks, "\n", "\n# ")
	}
	return text + "\n" + tasks + "\n"
}
