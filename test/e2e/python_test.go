package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"berth/test/support/tier"
)

// pythonProject has a package, lab, that depends on humanize, which the image doesn't have.
type pythonProject struct {
	tool   string
	prefix string // of the environment
	files  map[string]string
}

const projectMetadata = "[project]\nname = 'lab'\nversion = '1'\nrequires-python = '>=3.11'\n"

const setuptoolsBackend = "[build-system]\nrequires = ['setuptools']\nbuild-backend = 'setuptools.build_meta'\n"

const cExtension = `#include <Python.h>
static PyModuleDef module = {PyModuleDef_HEAD_INIT, "fast", "first build"};
PyMODINIT_FUNC PyInit_fast(void) { return PyModule_Create(&module); }
`

const trainNotebook = `{"nbformat": 4, "nbformat_minor": 4, "metadata": {}, "cells": [
{"cell_type": "code", "metadata": {}, "execution_count": null, "outputs": [], "source": "%run train.py"}]}`

// offlineChannel is the image's copy of conda-forge, in quotes. pixi can't use a directory as a mirror.
const offlineChannel = "'file:///srv/conda/conda-forge'"

// pixiWorkspace returns the start of a pixi.toml that works offline. It ends inside the table of PyPI dependencies.
func pixiWorkspace(channels string) string {
	return "[workspace]\nchannels = [" + channels + "]\nplatforms = ['linux-64']\nconda-pypi-map = {}\n" +
		"[pypi-options]\nindex-url = 'file:///srv/index'\n" +
		"[pypi-dependencies]\nlab = {path = '.', editable = true}\n"
}

var pythonProjects = []pythonProject{
	{"uv", "/opt/berth/project/.venv", map[string]string{
		"pyproject.toml": projectMetadata + "dependencies = ['humanize']\n[tool.uv]\n[build-system]\nrequires = ['hatchling']\nbuild-backend = 'hatchling.build'",
	}},
	{"pip", "/opt/berth/project/.venv", map[string]string{
		"requirements.txt": "humanize",
		"setup.py":         "from setuptools import *\nsetup(name='lab', package_dir={'': 'src'}, packages=['lab'], ext_modules=[Extension('lab.fast', ['fast.c'])])",
		"fast.c":           cExtension,
	}},
	{"conda", "/opt/conda/envs/project", map[string]string{
		"environment.yml": "name: lab\nchannels: [conda-forge]\ndependencies: [python=3.11, humanize]",
		"pyproject.toml":  projectMetadata + setuptoolsBackend,
	}},
	{"pixi", "/opt/berth/project/.pixi/envs/default", map[string]string{
		"pixi.toml": pixiWorkspace(offlineChannel) +
			"[dependencies]\npython = '3.11.*'\nhumanize = '*'\nipykernel = '*'",
		"pyproject.toml": projectMetadata + setuptoolsBackend,
	}},
	// Poetry only reads indexes over HTTP, so this project names the wheel.
	{"Poetry", "/opt/berth/project/.venv", map[string]string{
		"pyproject.toml": projectMetadata + "dependencies = ['humanize @ file://WHEEL']\n[tool.poetry]",
	}},
}

// newPythonDaemon starts a daemon that has the image from "make python-image", named python:3.14.
func newPythonDaemon(t *testing.T) *daemon {
	d := newDaemon(t, "--node-cpu-milli", "8000", "--node-memory-mib", "65536", "--node-storage-mib", "204800")
	d.Up()

	archive, err := filepath.Abs("../../build/python.tar")
	if err != nil {
		t.Fatal(err)
	}
	d.Run("image", "import", archive)
	return d
}

// TestPythonProjects follows docs/users/python.md with the real tools. It needs "make python-image".
func TestPythonProjects(t *testing.T) {
	tier.Full(t, "python")
	t.Parallel()
	d := newPythonDaemon(t)
	anna := d.newPerson("anna")
	anna.sh("train", "berth up base --image python:3.14 && berth image save base condaforge/miniforge3")
	wheel := anna.must("exec", "base", "--", "printf /srv/index/humanize/*.whl").Stdout
	anna.must("rm", "base", "--yes", "--wait")
	for _, project := range pythonProjects {
		t.Run(project.tool, func(sub *testing.T) {
			d.T = sub
			defer func() { d.T = t }()
			dir := strings.ToLower(project.tool)
			for name, text := range project.files {
				anna.write(dir+"/"+name, strings.ReplaceAll(text, "WHEEL", wheel))
			}
			project.try(anna, dir)
		})
	}
}

func (project pythonProject) try(p *person, dir string) {
	run := func(line string, wantsSetup bool, want string) {
		p.T.Helper()
		out := p.sh(dir, line)
		p.T.Logf("%s\n%s", line, out)
		wantText(p.T, out, want)
		equal(p.T, "whether the setup ran", strings.Contains(out, "Requirement already satisfied: jupyterlab"), wantsSetup)
	}
	guide := strings.Split(strings.ReplaceAll(codeOf(p.T, pythonGuide, "sh"), "#", "$TRUST #"), "\n")
	job, notebook := "TRUST=--trust; "+guide[1], "TRUST=--trust; "+guide[2]
	p.write(dir+"/src/lab/__init__.py", "version = 'first'")
	p.write(dir+"/src/lab/model.py", "layers = 1")
	// A single argument is a single write, so a shell's prompt on stderr can't land in the middle of it.
	p.write(dir+"/train.py", "import sys, humanize, lab\nprint(f'{lab.version} in {sys.prefix}.')")
	p.write(dir+"/train.ipynb", trainNotebook) // a new file would rerun setup.py
	run(guide[0], false, "for a "+project.tool+" project")
	run(job, true, "first in "+project.prefix+".")

	p.write(dir+"/src/lab/__init__.py", "version = 'edited'")
	want := "edited in " + project.prefix + "."
	run(job, false, want)

	// New source files can be imported without another setup, unless a build script may be looking for them.
	p.write(dir+"/plot.py", "import lab.loss")
	p.write(dir+"/src/lab/loss.py", "print('a new module')")
	run("berth run --trust -- python plot.py", project.files["setup.py"] != "", "a new module")

	if project.files["fast.c"] != "" {
		const show = "berth run --trust -- python -c 'import lab.fast; print(lab.fast.__doc__)'"
		run(show, false, "first build")
		p.write(dir+"/fast.c", strings.Replace(cExtension, "first", "second", 1))
		run(show, true, "second build")
	}
	if dir == "uv" || dir == "poetry" || dir == "pixi" {
		run("berth run --trust -- "+dir+" run python train.py", false, "edited in ")
	}

	const convert = " -- jupyter nbconvert --execute --to markdown --stdout train.ipynb"
	run("berth run --trust"+convert, false, want)
	run(notebook, false, "")
	wantText(p.T, p.runCell(dir, "/opt/conda", "%run train.py"), want)
	run("berth exec "+dir+convert, false, want)
	p.wantInShells(dir, "python $BERTH_START_DIR/train.py", want)
	p.must("rm", dir, "--yes", "--wait")
}
