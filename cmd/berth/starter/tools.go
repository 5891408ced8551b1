package starter

import (
	"bytes"
	"io/fs"
	"regexp"
	"strings"
)

// tool is a package manager.
type tool struct {
	name  string
	lock  string // the name of its lock file, or empty if it has none
	image string // the base image, or empty for the official Python image

	// isUsedBy reports whether a project that has no lock file uses the tool.
	isUsedBy func(*project) bool
	// commands returns the setup.
	commands func(*project) []string
	// warning returns the reason why the setup is likely to fail, or "". The function can be nil.
	warning func(*project) string
}

const (
	pipName    = "pip"
	condaImage = "condaforge/miniforge3"
)

// tools lists the package managers in order of preference. The last one suits every project.
var tools = []tool{
	{name: "pixi", lock: "pixi.lock", image: condaImage, isUsedBy: usesPixi, commands: pixiCommands,
		warning: pixiWarning},
	{name: "conda", image: condaImage, isUsedBy: usesConda, commands: condaCommands},
	{name: "uv", lock: "uv.lock", isUsedBy: usesUV, commands: uvCommands},
	{name: "Poetry", lock: "poetry.lock", isUsedBy: usesPoetry, commands: poetryCommands},
	{name: pipName, commands: pipCommands},
}

// chooseTool returns the project's package manager. A lock file takes precedence over all other signs.
func chooseTool(p *project) tool {
	for _, t := range tools {
		if t.lock != "" && p.find(t.lock) != "" {
			return t
		}
	}

	last := len(tools) - 1
	for _, t := range tools[:last] {
		if t.isUsedBy(p) {
			return t
		}
	}
	return tools[last]
}

func usesPixi(p *project) bool { return p.find("pixi.toml") != "" || p.Tool.Pixi != nil }

// pixiCUDA matches the CUDA version among the system requirements in a pixi manifest.
var pixiCUDA = regexp.MustCompile(`[\s{.]cuda *= *["'](\d+(\.\d+)?)["']`)

func pixiCommands(p *project) []string {
	// The cache goes to /tmp, which isn't saved in the image.
	install := "PIXI_CACHE_DIR=/tmp/pixi pixi install"

	// A setup has no GPU, and pixi refuses to install CUDA packages unless it's told that there will be one.
	if version := pixiCUDA.FindSubmatch(p.pixiManifest()); version != nil {
		install = "CONDA_OVERRIDE_CUDA=" + string(version[1]) + " " + install
	}

	return []string{
		"pip install jupyterlab",
		"conda install -q -y pixi",
		install,
		`eval "$(pixi shell-hook --as-is --no-completions --shell bash)"`,
	}
}

// pixiWarning catches a project that was created on a Mac or on Windows, because pixi init lists only that platform.
func pixiWarning(p *project) string {
	if bytes.Contains(p.pixiManifest(), []byte("linux-")) {
		return ""
	}
	return "the project's platforms don't include Linux. To add it: `pixi workspace platform add linux-64`"
}

func (p *project) pixiManifest() []byte { return p.read(p.find("pixi.toml", "pyproject.toml")) }

func usesConda(p *project) bool { return p.condaFile != "" }

func condaCommands(p *project) []string {
	commands := []string{
		"pip install jupyterlab",
		"conda env create -q -n project -f " + p.condaFile,
		"conda activate project",
		"python -m pip install ipykernel",
	}
	return append(commands, p.installEditable(p.condaFile, "python -m pip")...)
}

func usesUV(p *project) bool {
	if p.Project == nil || usesPoetry(p) {
		return false
	}
	if p.Tool.UV != nil || p.BuildSystem.Backend == "uv_build" {
		return true
	}

	// pip can't install a project that's only scripts and a list of dependencies, which is what uv init creates.
	return !p.isInstallable() && p.requirements == ""
}

func uvCommands(*project) []string { return []string{"pip install uv jupyterlab", "uv sync"} }

func usesPoetry(p *project) bool {
	return p.Tool.Poetry != nil || strings.HasPrefix(p.BuildSystem.Backend, "poetry")
}

func poetryCommands(p *project) []string {
	install := "poetry install"
	if !p.hasPackage() {
		install += " --no-root"
	}
	return []string{"pip install poetry jupyterlab", install}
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

func pipCommands(p *project) []string {
	install := "pip install jupyterlab"
	if p.requirements != "" {
		install += " -r " + p.requirements
	}
	return append([]string{install}, p.installEditable(p.requirements, "pip")...)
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
