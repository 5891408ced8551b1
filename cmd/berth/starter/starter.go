// Package starter generates a Python project's first berth.yaml, the file that tells berth which container image to
// use, how to install the project's dependencies, and which commands (tasks) can be run as jobs.
//
// It follows three rules:
//  1. Recognize a package manager by the content of the project's files (tools.go).
//  2. If the project declares no dependencies, read its imports (imports.go).
//  3. Report the installation instructions that weren't used (unused.go).
package starter

import (
	"cmp"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// GPUs is the number of GPUs that a generated file requests.
const GPUs = 1

// File is a generated berth.yaml, and what its user should know about it.
//
// The project may be an untrusted clone, and berth init lets the file run without the user's review. So the only text
// that comes from the project is version numbers, and file names that match plainPath.
type File struct {
	Tool   string // the package manager, or empty if the project declares no dependencies
	Image  string
	Setup  Setup
	Task   string // the name of the task that runs script, or empty if no script was found
	script string // the path of the project's main script, such as train.py

	// Missing lists the modules that the project imports, but that the setup may not install.
	Missing []string
	// Unused describes the project's installation instructions that the setup doesn't follow.
	Unused []string
	// Warning says why the setup is likely to fail, or is empty.
	Warning string
}

// Setup installs a project's dependencies.
type Setup struct {
	Commands []string // for a shell

	// Incremental is set if the commands can run on their own earlier result, and still end where a clean build would.
	// TestPythonChanges in test/e2e must show that with the real tool.
	Incremental bool
}

// Detect chooses the settings for the project in dir. image is the user's choice of base image, or empty.
func Detect(dir fs.FS, image string) (*File, error) {
	p, err := readProject(dir)
	if err != nil {
		return nil, err
	}

	t := chooseTool(p)
	f := &File{Image: cmp.Or(t.image, "python:"+p.pythonVersion())}
	if t.warning != nil {
		f.Warning = t.warning(p)
	}

	f.script = p.mainScript()
	if f.script != "" {
		f.Task = strings.TrimSuffix(path.Base(f.script), ".py")
	}

	// chooseTool falls back to pip even for a project that lists no dependencies.
	declaresDependencies := t.name != pipName || p.declaresPipDependencies()
	if declaresDependencies {
		f.Tool = t.name
	} else {
		// Report the imported modules, but don't install them. A module's name isn't always its package's name, so
		// the package of that name on PyPI may be a stranger's.
		f.Missing = p.externalImports(f.script)
	}

	if image != "" {
		f.useImage(image)
	} else if slices.ContainsFunc(f.Missing, isTorchModule) {
		f.useImage(torchImage)
	}

	f.Setup = t.setup(p, f.Image)
	f.Unused = p.unused(t, f.Setup.Commands)
	return f, nil
}

// useImage replaces the tool's usual image. If the new one is a PyTorch image, the modules that it comes with no
// longer count as missing.
func (f *File) useImage(image string) {
	f.Image = image

	if strings.HasSuffix(repositoryOf(image), repositoryOf(torchImage)) {
		f.Missing = slices.DeleteFunc(f.Missing, isInTorchImage)
	}
}

// repositoryOf returns an image's name without its tag and digest. A colon before the last slash is a registry's port.
func repositoryOf(image string) string {
	image, _, _ = strings.Cut(image, "@")
	if colon := strings.LastIndex(image, ":"); colon > strings.LastIndex(image, "/") {
		return image[:colon]
	}
	return image
}

// String returns the file's content.
func (f *File) String() string {
	image, _ := yaml.Marshal(f.Image) // strings always encode
	text := fmt.Sprintf("image: %sgpus: %d\n", image, GPUs)
	if f.Image == torchImage {
		text = torchImageNote + text
	}

	text += "\n# Runs once, and again when a file that it reads changes. Only notebooks need Jupyter.\nsetup:\n"
	indent := "  "
	if f.Setup.Incremental {
		text += "  incremental: true  # these commands are safe to rerun on their own result\n  command:\n"
		indent = "    "
	}
	for _, command := range f.Setup.Commands {
		text += indent + "- " + command + "\n"
	}

	// If there is no script, show an example as a comment.
	if f.Task == "" {
		return text + "\n# tasks:\n#   train: python train.py\n"
	}
	return text + fmt.Sprintf("\ntasks:\n  %s: python %s\n", f.Task, f.script)
}
