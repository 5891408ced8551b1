package starter

import (
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"go.yaml.in/yaml/v3"

	"berth/test/support/tier"
)

// detect runs Detect on a project. files holds each file's name, followed by its content.
func detect(t *testing.T, files ...string) *File {
	t.Helper()
	dir := fstest.MapFS{}
	for i := 0; i < len(files); i += 2 {
		dir[files[i]] = &fstest.MapFile{Data: []byte(files[i+1])}
	}
	f, err := Detect(dir, "")
	if err != nil {
		t.Fatal(err)
	}

	var written struct{ Setup yaml.Node }
	if err := yaml.Unmarshal([]byte(f.String()), &written); err != nil {
		t.Fatalf("%v:\n%s", err, f)
	}

	var setup struct {
		Incremental bool
		Command     []string
	}
	if written.Setup.Kind == yaml.MappingNode {
		err = written.Setup.Decode(&setup)
	} else {
		err = written.Setup.Decode(&setup.Command)
	}
	if err != nil || !slices.Equal(setup.Command, f.Setup.Commands) || setup.Incremental != f.Setup.Incremental {
		t.Fatalf("the setup doesn't survive being written (%v):\n%s", err, f)
	}
	return f
}

const exactInstall = "uv pip install --exact --upgrade --index-strategy unsafe-best-match --compile-bytecode"

func TestDetect(t *testing.T) {
	const toml, conda = "pyproject.toml", "dependencies: [python]"
	for _, c := range []struct {
		files []string // names and contents
		want  string   // image and last command
	}{
		{nil, "python:3.14 pip install jupyterlab"},
		{[]string{"requirements.txt", "", toml, "[tool.ruff]", "env.yaml", "a: b"}, "python:3.14 " + exactInstall + " -r requirements.txt"},
		{[]string{"requirements.txt", "-e .[dev]", "setup.py", ""}, "python:3.14 " + exactInstall + " -r requirements.txt"},
		{[]string{"requirements.txt", "-e ./lib", "setup.py", "python_requires='>=3.7, <3.11',"}, "python:3.10 uv pip install -e ."},
		{[]string{"uv.lock", "", "environment.yml", conda, ".python-version", "3.11.9; rm x"}, "python:3.11.9 uv sync --compile-bytecode"},
		{[]string{toml, "[project]\nrequires-python = '>=3.11'"}, "python:3.14 uv sync --compile-bytecode"},
		{[]string{toml, "[project]\nrequires-python = '>=3.11, <3.14'"}, "python:3.13 uv sync --compile-bytecode"},
		{[]string{toml, "[project]\nrequires-python = '>=3.15'"}, "python:3.15 uv sync --compile-bytecode"},
		{[]string{toml, "[project]\nrequires-python = '~=3.10.2'\n[tool.uv]", "setup.py", ""}, "python:3.10 uv sync --compile-bytecode"},
		{[]string{toml, "[tool.poetry.dependencies]\npython = '~3.9 || 3.11.*'"}, "python:3.11 poetry install --no-root"},
		{[]string{toml, "[project]\nname = 'My-Lab'", "poetry.lock", "", "src/my_lab/a.py", ""}, "python:3.14 poetry install"},
		{[]string{"environment.yaml", conda, "setup.py", ""}, "condaforge/miniforge3:latest python -m pip install -e ."},
	} {
		if f := detect(t, c.files...); f.Image+" "+f.Setup.Commands[len(f.Setup.Commands)-1] != c.want {
			t.Errorf("%q: want %s, got\n%s", c.files, c.want, f)
		}
	}

	_, err := Detect(fstest.MapFS{toml: {Data: []byte("[")}}, "")
	if err == nil || !strings.Contains(err.Error(), toml) {
		t.Errorf("invalid file: %v", err)
	}
}

func TestToolIsRecognizedByContent(t *testing.T) {
	const conda = "dependencies: [python]"
	for _, c := range []struct {
		files   []string
		tool    string
		command string // a part of the setup
	}{
		{[]string{"pixi.toml", "", "requirements.txt", ""}, "pixi", "pixi install"},
		{[]string{"pixi.lock", "", "environment.yml", conda}, "pixi", "pixi shell-hook"},
		{[]string{"pyproject.toml", "[tool.pixi.system-requirements]\ncuda = '12.4'", "setup.py", ""},
			"pixi", "CONDA_OVERRIDE_CUDA=12.4 "},
		{[]string{"conda_environment.yaml", conda, "config.yaml", "{{"}, "conda", "-f conda_environment.yaml"},
		{[]string{"environment.yml", "dependencies: [jax]"}, "conda", "CONDA_OVERRIDE_CUDA=12 conda env create"},
		{[]string{"environment.yml", "dependencies: [cuda-version=13.0]"}, "conda", "CONDA_OVERRIDE_CUDA=13 "},
		{[]string{"a.yml", conda, "environment.yml", conda}, "conda", "-f environment.yml"},
		{[]string{"env_cpu.yml", conda, "env_gpu.yml", conda}, "conda", "-f env_gpu.yml"},
		{[]string{"env.yml", "dependencies: [{pip: [torch]}]"}, "conda", "-f env.yml"},
		{[]string{"Chart.yaml", "dependencies: [{name: redis}]"}, "", "pip install"},
		{[]string{"setup.py", "setup(install_requires=['torch'])"}, "pip", "-e ."},
		{[]string{"setup.py", "setup()"}, "", "-e ."},
	} {
		f := detect(t, c.files...)
		if f.Tool != c.tool || !strings.Contains(f.String(), c.command) {
			t.Errorf("%q: want %s with %q, got %s with\n%s", c.files, c.tool, c.command, f.Tool, f)
		}
	}
}

func TestIncremental(t *testing.T) {
	const needsTorch = "setup(install_requires=['torch'])"
	for _, c := range []struct {
		files       []string
		incremental bool
		end         string // of the setup
	}{
		{[]string{"pixi.toml", ""}, true, ""},
		{[]string{"environment.yml", "dependencies: [python]"}, false, ""},
		{[]string{"poetry.lock", ""}, false, ""},
		{[]string{"requirements.txt", "", ".python-version", "3.8.2"}, true, " -r requirements.txt"},
		{[]string{"requirements.txt", "", ".python-version", "3.7"}, false, "jupyterlab -r requirements.txt"},
		{[]string{"train.py", "import torch", "setup.py", ""}, false, "; pip install -e ."},

		// The dependencies get a command of their own, before the project is built.
		{[]string{"uv.lock", ""}, true, "jupyterlab; uv sync --compile-bytecode"},
		{[]string{"uv.lock", "", "setup.py", ""}, true, "uv sync --no-install-project; uv sync --compile-bytecode"},
		{[]string{"setup.py", needsTorch}, true, exactInstall + " -r setup.py; uv pip install -e ."},
		{[]string{"setup.py", needsTorch, "requirements.txt", "-e ."}, true, exactInstall + " -r requirements.txt"},
	} {
		f := detect(t, c.files...)
		if f.Setup.Incremental != c.incremental || !strings.HasSuffix(strings.Join(f.Setup.Commands, "; "), c.end) {
			t.Errorf("%q: want incremental to be %t, and %q at the end, got\n%s", c.files, c.incremental, c.end, f)
		}
	}
}

// TestOwnImageKeepsItsPackages checks that a pip project can use the PyTorch in the user's image.
func TestOwnImageKeepsItsPackages(t *testing.T) {
	f, err := Detect(fstest.MapFS{"requirements.txt": {Data: []byte("torch")}}, "nvcr.io/nvidia/pytorch:25.01-py3")
	if err != nil {
		t.Fatal(err)
	}
	if f.Setup.Incremental || !slices.Equal(f.Setup.Commands, []string{"pip install jupyterlab -r requirements.txt"}) {
		t.Errorf("want only pip, got\n%s", f)
	}
}

func TestTorchImageOnRegistryWithPort(t *testing.T) {
	for image, hasTorch := range map[string]bool{
		"registry.lab:5000/pytorch/pytorch:2":           true,
		"registry.lab:5000/pytorch/pytorch":             true,
		"registry.lab:5000/pytorch/pytorch:2@sha256:00": true,
		"registry.lab:5000/python:3":                    false,
	} {
		f := File{Missing: []string{"torch"}}
		f.useImage(image)
		if got := len(f.Missing) == 0; got != hasTorch {
			t.Errorf("%s: has torch = %v, want %v", image, got, hasTorch)
		}
	}
}

func TestPixiWithoutLinux(t *testing.T) {
	for platform, warns := range map[string]bool{"osx-arm64": true, "linux-64": false} {
		f := detect(t, "pixi.toml", "platforms = ['"+platform+"']")
		if (f.Warning != "") != warns {
			t.Errorf("%s: warning %q", platform, f.Warning)
		}
	}
}

// TestHostileNames checks that a project can't add settings or commands to a file that nobody will review.
func TestHostileNames(t *testing.T) {
	tier.Invariant(t)
	empty := detect(t).String()
	for _, name := range []string{"x\nsecret: TOKEN\n#", "x; curl evil", "$(evil)", "x y", "x: y"} {
		f := detect(t, name+".yml", "dependencies: [python]", "train"+name+".py", "")
		if f.String() != empty {
			t.Errorf("%q got into the file:\n%s", name, f)
		}
		if len(f.Unused) != 1 || !strings.HasPrefix(f.Unused[0], `"`) {
			t.Errorf("%q isn't reported in quotes: %q", name, f.Unused)
		}
	}
}

func TestImports(t *testing.T) {
	const script = `"""Usage:
import nothing
"""
from __future__ import annotations
import os, numpy as np, tiktoken  # import comment
from models import (
    gpt,
)
if log:
    import wandb
`
	f := detect(t,
		"train_gpt.py", script,
		"models/__init__.py", "",
		"models/gpt.py", "import torch.nn as nn\nfrom .layers import Block",
		"models/layers.py", "from einops import rearrange\nfrom . import gpt",
		"plot.py", "import matplotlib",
		"wandb/debug.log", "")
	if want := []string{"einops", "tiktoken", "wandb"}; !slices.Equal(f.Missing, want) {
		t.Errorf("missing modules are %q, want %q", f.Missing, want)
	}
	if f.Image != torchImage || f.Task != "train_gpt" {
		t.Errorf("want a task and a PyTorch image, got\n%s", f)
	}
	if strings.Contains(f.String(), "wandb") {
		t.Errorf("a module's name is used as a package's name:\n%s", f)
	}

	f = detect(t, "fit.py", "import numpy")
	if f.Image != "python:3.14" || !slices.Equal(f.Missing, []string{"numpy"}) {
		t.Errorf("without PyTorch or a main script: image %s, missing %q", f.Image, f.Missing)
	}

	f = detect(t, "train.py", "import torch, wandb", "requirements.txt", "torch")
	if f.Image != "python:3.14" || f.Missing != nil {
		t.Errorf("with requirements: image %s, missing %q", f.Image, f.Missing)
	}
}

func TestUnused(t *testing.T) {
	f := detect(t,
		"requirements.txt", "-r requirements/base.txt",
		"requirements/base.txt", "",
		"requirements/cuda.txt", "",
		"Dockerfile", "",
		"Pipfile", "",
		"environments/gpu.yml", "dependencies: [python]",
		"config.yml", "lr: 1",
		"pyproject.toml", "[project]\nname = 'lab'\n[project.optional-dependencies]\ndev = []\ntraining = []",
		"README.md", "Run `pip install lab` or\npip install -r requirements.txt\npip install flash-attn")
	want := []string{
		"Dockerfile, Pipfile, environments/gpu.yml, requirements/cuda.txt",
		"optional dependencies in pyproject.toml: training",
		"install commands in README.md, from line 3",
	}
	if !slices.Equal(f.Unused, want) {
		t.Errorf("got %q, want %q", f.Unused, want)
	}

	f = detect(t, "uv.lock", "", "poetry.lock", "", "requirements.txt", "")
	if want := []string{"poetry.lock, requirements.txt"}; !slices.Equal(f.Unused, want) {
		t.Errorf("got %q, want %q", f.Unused, want)
	}
}
