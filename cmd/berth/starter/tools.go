package starter

import (
	"bytes"
	"io/fs"
	"regexp"
	"strings"
)

// This file writes the setup for each package manager. A setup's commands run once, in a job without a GPU, and their
// result is saved as an image. An incremental setup is later updated by running the commands again on that image.

// tool is a package manager.
type tool struct {
	name  string
	lock  string // the name of its lock file, or empty if it has none
	image string // the base image, or empty for the official Python image

	// isUsedBy reports whether a project that has no lock file uses the tool.
	isUsedBy func(*project) bool
	// setup returns the commands that install the project in an image.
	setup func(p *project, image string) Setup
	// warning returns the reason why the setup is likely to fail, or "". The function can be nil.
	warning func(*project) string
}

const (
	pipName    = "pip"
	condaImage = "condaforge/miniforge3:latest"
)

// tools lists the package managers in order of preference. The last one suits every project.
var tools = []tool{
	{name: "pixi", lock: "pixi.lock", image: condaImage, isUsedBy: usesPixi, setup: pixiSetup,
		warning: pixiWarning},
	{name: "conda", image: condaImage, isUsedBy: usesConda, setup: condaSetup},
	{name: "uv", lock: "uv.lock", isUsedBy: usesUV, setup: uvSetup},
	{name: "Poetry", lock: "poetry.lock", isUsedBy: usesPoetry, setup: poetrySetup},
	{name: pipName, setup: pipSetup},
}

// chooseTool returns the project's package manager. A lock file takes precedence over all other signs.
func chooseTool(p *project) tool {
	for _, t := range tools {
		if t.lock != "" && p.find(t.lock) != "" {
			return t
		}
	}

	last := len(tools) - 1 // the fallback, which has no isUsedBy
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

func pixiSetup(p *project, _ string) Setup {
	// The cache goes to /tmp, which isn't saved in the image.
	install := "PIXI_CACHE_DIR=/tmp/pixi pixi install"

	// A setup has no GPU, and pixi refuses to install CUDA packages unless it's told that there will be one.
	if version := pixiCUDA.FindSubmatch(p.pixiManifest()); version != nil {
		install = "CONDA_OVERRIDE_CUDA=" + string(version[1]) + " " + install
	}

	return Setup{Incremental: true, Commands: []string{
		"pip install jupyterlab",
		"command -v pixi || conda install -q -y pixi", // conda would download the channel's index in every update
		install,
		`eval "$(pixi shell-hook --as-is --no-completions --shell bash)"`,
	}}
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

// newerCUDA matches a dependency on CUDA 13 or later, such as cuda-version=13.0, and captures the major version.
var newerCUDA = regexp.MustCompile(`cuda(?:-version|-?toolkit)? *[=>]* *(1[3-9])\b`)

// condaCUDA returns the CUDA version that conda should assume. Version 12 works with all current drivers.
func (p *project) condaCUDA() string {
	if version := newerCUDA.FindSubmatch(p.read(p.condaFile)); version != nil {
		return string(version[1])
	}
	return "12"
}

// condaSetup isn't incremental, because conda env create refuses to touch an environment that exists.
func condaSetup(p *project, _ string) Setup {
	commands := []string{
		"pip install jupyterlab",
		// A setup has no GPU, so conda would otherwise choose the CPU builds of PyTorch and JAX.
		"CONDA_OVERRIDE_CUDA=" + p.condaCUDA() + " conda env create -q -n project -f " + p.condaFile,
		"conda activate project",
		"python -m pip install ipykernel",
	}
	return Setup{Commands: append(commands, p.installEditable(p.condaFile, "python -m pip")...)}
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

// compileBytecode is the flag that makes uv compile bytecode, as pip does by default. Without it, every job would have
// to compile each module that it imports.
const compileBytecode = "--compile-bytecode"

func uvSetup(p *project, _ string) Setup {
	commands := []string{"pip install uv jupyterlab"}

	// Install the dependencies with a separate command. If the project itself then fails to build, the next try
	// doesn't have to install them again.
	if p.isInstallable() {
		commands = append(commands, "uv sync --no-install-project")
	}
	return Setup{Incremental: true, Commands: append(commands, "uv sync "+compileBytecode)}
}

func usesPoetry(p *project) bool {
	return p.Tool.Poetry != nil || strings.HasPrefix(p.BuildSystem.Backend, "poetry")
}

// poetrySetup isn't incremental, because even poetry sync doesn't reinstall a local dependency that was edited.
func poetrySetup(p *project, _ string) Setup {
	install := "poetry install"
	if !p.hasPackage() {
		install += " --no-root"
	}
	return Setup{Commands: []string{"pip install poetry jupyterlab", install}}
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

// modernPythonImage matches the official Python images that uv supports, which start at 3.8.
var modernPythonImage = regexp.MustCompile(`^python:3\.([89]|\d\d)\b`)

// pipSetup returns the setup for a project that uses pip. It prefers to install with uv, which can remove the packages
// that the project no longer lists, and so allows an incremental setup. But uv needs its own virtual environment, and
// would install second copies of the image's packages there. So any image that may come with PyTorch gets plain pip.
func pipSetup(p *project, image string) Setup {
	if !p.declaresPipDependencies() || !modernPythonImage.MatchString(image) {
		return plainPipSetup(p)
	}

	// Make uv search all indexes, as pip does. By default, it takes each package from the first index that has it,
	// which often fails because PyTorch's index has old copies of common packages.
	install := "uv pip install --exact --upgrade --index-strategy unsafe-best-match " + compileBytecode
	if p.requirements != "" {
		install += " -r " + p.requirements
	}

	// As in uvSetup, install the project's dependencies before the project itself.
	editable := p.installEditable(p.requirements, "uv pip")
	if metadata := p.metadataWithDependencies(); metadata != "" && editable != nil {
		install += " -r " + metadata
	}

	commands := []string{
		"pip install uv jupyterlab",
		"uv venv --allow-existing --seed",
		". .venv/bin/activate", // for the commands that the user adds
		install,
	}
	return Setup{Incremental: true, Commands: append(commands, editable...)}
}

func plainPipSetup(p *project) Setup {
	install := "pip install jupyterlab"
	if p.requirements != "" {
		install += " -r " + p.requirements
	}
	return Setup{Commands: append([]string{install}, p.installEditable(p.requirements, "pip")...)}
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
