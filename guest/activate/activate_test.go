package activate

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func write(t *testing.T, name, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(text), 0o700)); err != nil {
		t.Fatal(err)
	}
}

func installPythons(t *testing.T) {
	t.Helper()
	t.Chdir(t.TempDir())
	for name := range strings.FieldsSeq(`venv/pyvenv.cfg venv/bin/python3 base/condabin base/conda-meta base/bin/python3
		base/bin/jupyter-lab other/conda-meta other/bin/python3 other/bin/jupyter-lab plain/bin/python3 tools/papermill`) {
		write(t, name, "")
	}
}

func TestRestore(t *testing.T) {
	installPythons(t)
	for name, c := range map[string]struct {
		container, now, want string
		force                bool
	}{
		"profile":                       {"venv/bin:/bin", "/sbin:/bin", "venv/bin:/bin:/sbin", false},
		"profile, no environment":       {"cuda:/bin", "mine:/sbin:/bin", "mine:cuda:/bin:/sbin", false},
		"base":                          {"tools:venv/bin:/bin", "base/bin:tools:venv/bin:/bin", "tools:venv/bin:base/bin:/bin", false},
		"base, no environment":          {"/bin:base/bin", "base/bin:/bin", "base/bin:/bin", true},
		"user's choice":                 {"venv/bin", "other/bin:venv/bin", "other/bin:venv/bin", false},
		"entrypoint's choice":           {"venv/bin", "other/bin:venv/bin", "venv/bin:other/bin", true},
		"entrypoint, only base":         {"base/bin", "other/bin:base/bin", "other/bin:base/bin", true},
		"entrypoint, only plain Python": {"plain/bin", "venv/bin:plain/bin", "venv/bin:plain/bin", true},
		"nothing recorded":              {"", "/bin:mine", "/bin:mine", true},
	} {
		got := variables{"PATH": c.now}
		for range 2 { // login shells restore twice
			if got = restore(variables{"PATH": c.container}, got, c.force); got["PATH"] != c.want {
				t.Errorf("%s: PATH is %s, want %s", name, got["PATH"], c.want)
			}
		}
	}
	got := restore(variables{"PATH": "venv/bin", "VIRTUAL_ENV": "venv"}, variables{"PATH": "base/bin", "CONDA_PREFIX": "base"}, false)
	if got["VIRTUAL_ENV"] != "venv" || got["CONDA_PREFIX"] != "" {
		t.Errorf("variables: %v", got)
	}
}

func TestNeedsKernel(t *testing.T) {
	installPythons(t)
	for path, want := range map[string]bool{
		"venv/bin:base/bin": true, "later/.venv/bin:base/bin": true, "base/bin": false, "other/bin:base/bin": false, "venv/bin": false,
		"venv/bin:tools": true, "other/bin:tools": true,
	} {
		if got := (variables{"PATH": path}).needsKernel(); got != want {
			t.Errorf("%s: got %v", path, got)
		}
	}
}

func TestAfterEntrypoint(t *testing.T) {
	installPythons(t)
	t.Setenv("PATH", "venv/bin")
	write(t, "wrapper", "conda activate base\nexec \"$@\"")
	write(t, "array", "cmd=(\"$@\")\nexec \"${cmd[@]}\"")
	write(t, "program", "exec python serve.py \\\n  \"$@\"")
	write(t, "subcommands", "if [ \"$1\" = web ]; then exec serve; fi\nexec \"$@\"")
	for entrypoint, want := range map[string]bool{
		"./wrapper": true, "bash wrapper": true, "./array": true, "bash -lc $@ --": true, "conda run -n base": true, "conda run --live-stream": true,
		"./program": false, "./subcommands": false, "./wrapper python": false, "python3": false, "bash -c": false, "conda": false,
		"conda run -n base python": false, "conda run -n base python -u": false, "": false,
	} {
		if got := AfterEntrypoint(strings.Fields(entrypoint), []string{"train"}); slices.Contains(got, "activate") != want {
			t.Errorf("%q: got %q", entrypoint, got)
		}
	}
}
