package folder

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/cmd/berth/local"
	"berth/runtime/archive"
)

func TestNamedFiles(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"train.py": "", "pyproject.toml": `readme = "train.py"`, "req/all.txt": "-r base.txt\n-e .\n", "req/base.txt": "torch",
		"install.sh": ". env.sh\npip install -r req/base.txt", "env.sh": "", "lib/a.c": "", "lib/setup.py": "", "x.whl": "",
		"Makefile": "install:\n\tpip install ./lib",
	} {
		file := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("req/base.txt", filepath.Join(dir, "link.txt")); err != nil {
		t.Fatal(err)
	}
	named := func(script string) (string, []string) {
		return Select(local.ProcessEnv(), archive.Source{Path: dir, Name: "p"}, nil).NamedFiles(script)
	}
	for script, want := range map[string]string{
		". /opt/conda.sh && pip install lib": "lib/setup.py pyproject.toml",
		"make install":                       "Makefile lib/a.c lib/setup.py pyproject.toml",
		"uv sync":                            "pyproject.toml",
		"pip install -r ./req/all.txt":       "pyproject.toml req/all.txt req/base.txt",
		"pip install -r link.txt":            "link.txt pyproject.toml req/base.txt",
		"bash install.sh":                    "env.sh install.sh pyproject.toml req/base.txt",
		"pip install *.whl lib/":             "lib/a.c lib/setup.py pyproject.toml x.whl",
		"pip install -e '.[dev]' -e lib":     "lib/setup.py pyproject.toml",
		"pip install .":                      "Makefile env.sh install.sh lib/a.c lib/setup.py link.txt pyproject.toml req/all.txt req/base.txt train.py x.whl",
	} {
		if _, names := named(script); strings.Join(names, " ") != want {
			t.Errorf("%s: %v, want %s", script, names, want)
		}
	}
	for file, changesSum := range map[string]bool{"train.py": false, "req/base.txt": true} {
		before, _ := named("bash install.sh")
		if err := os.WriteFile(filepath.Join(dir, file), []byte("other"), 0o600); err != nil {
			t.Fatal(err)
		}
		if after, _ := named("bash install.sh"); (after != before) != changesSum {
			t.Errorf("a change of %s: checksums %s and %s", file, before, after)
		}
	}
}
