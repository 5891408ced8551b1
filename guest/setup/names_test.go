package setup

import (
	"maps"
	"os"
	"path/filepath"
	"testing"
)

// usePip puts a pip in PATH that uses the project as the real one does. It lists every directory, reads the files that
// describe the package, and runs setup.py, here with the shell. Without -e, it also reads the package's modules.
func usePip(t *testing.T) {
	const pip = `#!/bin/sh
		ls -R >/dev/null
		cat pyproject.toml README.md lab/__init__.py >/dev/null 2>&1
		if [ -f setup.py ]; then sh setup.py; fi
		if [ "$*" = "install ." ]; then find lab -name '*.py' | xargs cat >/dev/null; fi`
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "pip"), []byte(pip), 0o755))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

func TestWhichNamesRerunASetup(t *testing.T) {
	usePip(t)
	const (
		editable  = "pip install -e ."
		pure      = "[build-system]\nrequires = ['setuptools>=68', 'hatch-vcs']\n"
		newKernel = "touch kernels/add_cuda.py"
		newModule = "echo 1 | tee lab/loss.py plot.py"
	)
	lab := files{
		"pyproject.toml": pure, "README.md": "lab", "kernels/util.py": "util", "tests/__init__.py": "",
		"lab/__init__.py": "version", "lab/model.py": "model", "lab/data/a.json": "1", "lab/ops/__init__.py": "",
	}

	for _, test := range []struct {
		name, script string
		extra        files
		change       string // a shell command
		reruns       bool
	}{
		{"module", editable, nil, newModule, false},
		{"figure and notes", editable, nil, "mkdir figs; echo 1 | tee figs/a.png NOTES.md lab/data/b.json", false},
		{"module, with more commands", `set -e; export A="-O2 -g"; cd "$PWD"; rm -rf /no/apt/lists/* && B=1 ` +
			`env pip install -e ".[dev]" $FLAGS 2>&1 | tee ~/log; echo "*** $(date) ***"; (exit $?)`, nil, newModule, false},
		{"module, with a version hook", editable,
			files{"pyproject.toml": pure + "[tool.hatch.build.hooks.vcs]\nversion-file = 'v.py'"}, newModule, false},
		{"script next to a copied package", "pip install .", nil, "echo 1 >plot.py", false},
		{"module that nothing has listed", "cat deps.txt; sh -c true", nil, newModule, false},
		{"edit of a file that a build script didn't read", editable, files{"setup.py": "ls kernels"},
			"echo more >>kernels/util.py", false},

		{"pattern in setup.py", editable, files{"setup.py": "echo kernels/*_cuda.py"}, newKernel, true},
		{"first figure", editable, files{"setup.py": "echo *.png"}, "touch a.png", true},
		{"removed file", editable, files{"setup.py": "ls lab"}, "rm lab/model.py", true},
		{"renamed file", editable, files{"setup.py": "ls lab"}, "mv lab/model.py lab/net.py", true},
		{"pattern in a script", "sh build.sh", files{"build.sh": "echo kernels/*_cuda.py"}, newKernel, true},
		{"test in a script", ". ./build.sh", files{"build.sh": "[ ! -e kernels/add_cuda.py ]"}, newKernel, true},
		{"new directory", "sh build.sh", files{"build.sh": "[ ! -d other/figs ]"},
			"mkdir other/figs; touch other/figs/a.png", true},
		{"mode", "sh build.sh", files{"build.sh": "[ ! -x train.py ]"}, "chmod +x train.py", true},
		{"symlink", "sh build.sh", files{"build.sh": "[ ! -L train.py ]"}, "ln -sf deps.txt train.py", true},
		{"no longer empty", "[ ! -s lib/empty ]", nil, "echo 1 >lib/empty", true},
		{"pattern in the commands", "for f in kernels/*_cud[a].py; do :; done", nil, newKernel, true},
		{"all files in the commands", "cd kernels; echo *", nil, newKernel, true},
		{"search in the commands", "ls kernels | grep -c _cuda || true", nil, newKernel, true},
		{"test in another directory", "cd kernels; for k in add mul; do [ ! -f ${k}_cuda.py ]; done", nil, newKernel, true},
		{"test in inline code", `sh -c "test ! -e 'kernels/add_cuda.py'"`, nil, newKernel, true},
		{"compiling backend", editable, files{"pyproject.toml": "build-system.requires = ['setuptools-rust']"}, newKernel, true},
		{"build hook", editable, files{"pyproject.toml": pure + "[tool.hatch.build.targets.wheel.hooks.custom]"}, newKernel, true},
		{"Poetry's build script", editable, files{"pyproject.toml": "[tool.poetry.build]\nscript = 'b.py'"}, newKernel, true},
		{"data pattern", editable, files{"pyproject.toml": pure + "[tool.setuptools.data-files]\nshare = ['docs/*.md']"},
			"mkdir docs; touch docs/a.md", true},
		{"module of a copied package", "pip install .", nil, "echo 1 >lab/loss.py", true},
		{"data of a copied package", "pip install .", nil, "echo 1 >lab/data/b.json", true},
		{"note in a copied directory", "cp -r other ~", nil, "echo 1 >other/NOTES.md", true},
	} {
		t.Run(test.name, func(t *testing.T) {
			all := maps.Clone(lab)
			maps.Copy(all, test.extra)
			b := newBuild(t, t.TempDir(), test.script)
			b.workDir = upload(t, all)
			report := b.mustRun(t)
			if !isReused(t, report, all) {
				t.Fatalf("rebuilt without a change, with %+v", report.Inputs)
			}

			dir := upload(t, all)
			shell(t, dir, test.change)
			changed, err := takeSnapshot(dir)
			must(t, err)
			if reruns := report.Inputs.Digest(changed.tree()) != report.Digest; reruns != test.reruns {
				t.Errorf("reruns is %t, with %+v", reruns, report.Inputs)
			}
		})
	}
}

// The setups that berth init writes must not rerun for a new module.
func TestKnownCommands(t *testing.T) {
	for script, want := range map[string]bool{
		"pip install uv jupyterlab\nberth_checkpoint 1 && :; uv sync --compile-bytecode":         true,
		"command set -o pipefail 2>/dev/null || true; uv venv; uv pip install -e . -r req.txt":   true,
		"CONDA_OVERRIDE_CUDA=12 conda env create -q -n project -f e.yml; conda activate project": true,
		"python -m pip install ipykernel; sudo -E apt-get install -y git; poetry install":        true,
		"command -v pixi || conda install -q -y pixi; PIXI_CACHE_DIR=/tmp/pixi pixi install":     true,
		`eval "$(pixi shell-hook --as-is --no-completions --shell bash)"`:                        true,
		"python3 -m venv .venv; . .venv/bin/activate; .venv/bin/pip install -e .":                true,

		"uv run build.py": false, "python -m build_kernels": false, "make": false, "cmake -B build": false,
		"pip install $(ls wheels)": false, "$PYTHON build.py": false, "./pip": false, `eval "$BUILD"`: false,
		"conda run make": false, "if true; then": false,
	} {
		if got := parseCommands(script).allKnown; got != want {
			t.Errorf("%s: known is %t", script, got)
		}
	}
}
