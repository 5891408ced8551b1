package starter

import (
	"bytes"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
	"go.yaml.in/yaml/v3"
)

// maxFileBytes is the size of the largest file that's read. Anything larger is data.
const maxFileBytes = 1 << 20

// plainPath matches a path that means nothing special to a shell, to YAML or to a program that expects flags.
var plainPath = regexp.MustCompile(`^\w[\w./-]*$`)

// pyproject holds the parts of pyproject.toml that affect the settings.
type pyproject struct {
	Project *struct {
		Name           string
		RequiresPython string `toml:"requires-python"`
		Dependencies   []any
		Extras         map[string]any `toml:"optional-dependencies"`
		Dynamic        []string
	}
	BuildSystem struct {
		Backend string `toml:"build-backend"`
	} `toml:"build-system"`
	Tool struct {
		Pixi   *struct{}
		UV     *struct{}
		Poetry *struct {
			Name         string
			Packages     []any
			Dependencies map[string]any
		}
	}
}

// project is a project's directory, together with the files that declare its dependencies.
type project struct {
	fs.FS
	pyproject

	condaFile    string // empty if there is none
	requirements string // pip's requirements file, or empty if there is none
}

func readProject(dir fs.FS) (*project, error) {
	p := &project{FS: dir}
	if err := toml.Unmarshal(p.read("pyproject.toml"), &p.pyproject); err != nil {
		return nil, fmt.Errorf("read pyproject.toml: %w", err)
	}

	// Report a syntax error only in a file with conda's usual name. Other YAML files may be meant for other programs.
	if name := p.find(usualCondaFiles...); name != "" {
		if _, err := condaDependencies(p.read(name)); err != nil {
			return nil, fmt.Errorf("read %s: %w", name, err)
		}
	}

	p.condaFile = p.chooseCondaFile()
	p.requirements = p.find(
		"requirements.txt", "requirements/requirements.txt", "requirements/base.txt", "requirements.in")
	return p, nil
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

// read returns a file's contents, or nil if it's missing, too large or not a regular file.
func (p *project) read(name string) []byte {
	info, err := fs.Stat(p, name)
	if err != nil || !info.Mode().IsRegular() || info.Size() > maxFileBytes {
		return nil
	}
	text, _ := fs.ReadFile(p, name)
	return text
}

// files returns the sorted paths of the regular files in dir, without hidden ones.
func (p *project) files(dir string) (paths []string) {
	entries, _ := fs.ReadDir(p, dir) // an unreadable directory has nothing to offer
	for _, entry := range entries {
		name := path.Join(dir, entry.Name())
		if !strings.HasPrefix(entry.Name(), ".") && p.find(name) != "" {
			paths = append(paths, name)
		}
	}
	return paths
}

var (
	usualCondaFiles = []string{"environment.yml", "environment.yaml"}

	// otherPurpose matches the name of a file that's probably not meant for training on Linux with a GPU.
	otherPurpose = regexp.MustCompile(`(?i)(^|[^a-z])(cpu|mac(os)?|osx|win(dows)?|rocm|dev|docs?|tests?|ci)[^a-z]`)
)

// chooseCondaFile returns the top-level conda environment file that fits best, or "".
func (p *project) chooseCondaFile() string {
	for _, name := range slices.Concat(usualCondaFiles, p.files(".")) {
		if plainPath.MatchString(name) && !otherPurpose.MatchString(name) && p.isCondaFile(name) {
			return name
		}
	}
	return ""
}

// isCondaFile reports whether a file is YAML with a list under "dependencies" that includes a package name or a "pip"
// section. That rules out a Helm chart, whose list has only other mappings.
func (p *project) isCondaFile(name string) bool {
	if extension := path.Ext(name); extension != ".yml" && extension != ".yaml" {
		return false
	}

	dependencies, err := condaDependencies(p.read(name))
	if err != nil {
		return false
	}
	return slices.ContainsFunc(dependencies, func(dependency any) bool {
		mapping, isMapping := dependency.(map[string]any)
		return !isMapping || mapping["pip"] != nil
	})
}

func condaDependencies(text []byte) ([]any, error) {
	var environment struct{ Dependencies []any }
	err := yaml.Unmarshal(text, &environment)
	return environment.Dependencies, err
}

// declaresPipDependencies reports whether pip would find a list of packages to install.
func (p *project) declaresPipDependencies() bool {
	return p.requirements != "" || p.metadataWithDependencies() != ""
}

// metadataWithDependencies returns the name of the file that describes the project as a package: pyproject.toml or
// setup.py. It returns "" if the project isn't a package, or declares no dependencies.
func (p *project) metadataWithDependencies() string {
	if p.Project != nil && (len(p.Project.Dependencies) > 0 || slices.Contains(p.Project.Dynamic, "dependencies")) {
		return "pyproject.toml"
	}

	setup := append(p.read("setup.py"), p.read("setup.cfg")...)
	if p.isInstallable() && bytes.Contains(setup, []byte("install_requires")) {
		return p.find("setup.py", "pyproject.toml")
	}
	return ""
}

// isInstallable reports whether pip can install the project itself as a package.
func (p *project) isInstallable() bool {
	return p.find("setup.py") != "" || p.BuildSystem.Backend != ""
}

// mainScript returns the path of the script that most likely trains a model, or "" if there's no clear candidate.
func (p *project) mainScript() string {
	if script := p.find("train.py", "scripts/train.py", "src/train.py", "tools/train.py", "main.py"); script != "" {
		return script
	}

	candidates, _ := fs.Glob(p, "train*.py") // the pattern is valid
	if len(candidates) == 1 && plainPath.MatchString(candidates[0]) {
		return p.find(candidates[0])
	}
	return ""
}
