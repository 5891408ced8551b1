package starter

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestDetect(t *testing.T) {
	const toml, conda = "pyproject.toml", "dependencies: [python]"
	for _, c := range []struct {
		files []string // names and contents
		want  string   // image and last command
	}{
		{nil, "python:3.12 pip install jupyterlab"},
		{[]string{"requirements.txt", "", toml, "[tool.ruff]", "env.yaml", "a: b"}, "python:3.12 pip install jupyterlab -r requirements.txt"},
		{[]string{"requirements.txt", "-e .[dev]", "setup.py", ""}, "python:3.12 pip install jupyterlab -r requirements.txt"},
		{[]string{"requirements.txt", "-e ./lib", "setup.py", "python_requires='>=3.7, <3.11',"}, "python:3.10 pip install -e ."},
		{[]string{"uv.lock", "", "environment.yml", conda, ".python-version", "3.11.9; rm x"}, "python:3.11.9 uv sync"},
		{[]string{toml, "[project]\nrequires-python = '>=3.13'"}, "python:3.13 uv sync"},
		{[]string{toml, "[project]\nrequires-python = '~=3.10.2'\n[tool.uv]", "setup.py", ""}, "python:3.10 uv sync"},
		{[]string{toml, "[tool.poetry.dependencies]\npython = '~3.9 || 3.11.*'"}, "python:3.11 poetry install --no-root"},
		{[]string{toml, "[project]\nname = 'My-Lab'", "poetry.lock", "", "src/my_lab/a.py", ""}, "python:3.12 poetry install"},
		{[]string{"environment.yaml", conda, "setup.py", ""}, "condaforge/miniforge3 python -m pip install -e ."},
	} {
		dir := fstest.MapFS{}
		for i := 0; i < len(c.files); i += 2 {
			dir[c.files[i]] = &fstest.MapFile{Data: []byte(c.files[i+1])}
		}
		if f, err := Detect(dir); err != nil || f.Image+" "+f.Setup[len(f.Setup)-1] != c.want {
			t.Errorf("%q: want %s, got (%v)\n%s", c.files, c.want, err, f)
		}
	}
	if _, err := Detect(fstest.MapFS{toml: {Data: []byte("[")}}); err == nil || !strings.Contains(err.Error(), toml) {
		t.Errorf("invalid file: %v", err)
	}
}
