package workload

import "testing"

func TestInstallerChecksum(t *testing.T) {
	const script = "cd lab && uv pip install -r requirements.txt && sh tools/install.sh && make deps"
	for _, c := range []struct {
		file, before, after string
		needsCleanBuild     bool
	}{
		{"lab/requirements.txt", "a==1", "a==2 \\\n  --hash=sha256:0\nb\n-e .\n-r more.txt\nwheel-filename", false},
		{"lab/requirements.txt", "-i https://a", "-i https://b", true},
		{"lab/requirements.txt", "", "  --find-links https://a", true},
		{"lab/requirements.txt", "setuptools<60", "", true},
		{"gpu.txt", "", "--extra-index-url https://a", true},
		{"notes.txt", "", "-i https://a", false},
		{"tools/install.sh", "uv sync --python 3.11", "uv sync", true},
		{"nested.bash", "export UV_INDEX=https://a", "", true},
		{"extra.txt", "-i https://a", "", true},
		{"extra.txt", "a", "b", false},
		{"Makefile", "deps: ; uv sync --index https://a", "deps: ; uv sync", true},
		{"train.sh", "python train.py", "python train.py --lr 1", false},
		{".python-version", "3.11", "", true},
		{"uv.toml", "", "index-url = 'https://a'", true},
		{"pyproject.toml", "project.dependencies = ['a']", "project.dependencies = ['b']\n[tool.ruff]", false},
		{"pyproject.toml", "project.requires-python = '<3.12'", "", true},
		{"pyproject.toml", "[[tool.uv.index]]\nurl = 'https://a'", "[[tool.uv.index]]\nurl = 'https://b'", true},
		{"pyproject.toml", "[[tool.poetry.source]]\nurl = 'https://a'", "", true},
		{"pyproject.toml", "[a", "[b", true},
		{"pixi.toml", "pypi-dependencies.a = '1'", "pypi-dependencies.a = '2'", false},
		{"pixi.toml", "pypi-dependencies.a = '1'", "pypi-dependencies.a = {version = '1', index = 'https://a'}", true},
		{"pixi.toml", "", "feature.gpu.pypi-options.index-url = 'https://a'", true},
	} {
		checksumWith := func(text string) string {
			files := map[string]func() []byte{
				"requirements.txt": func() []byte { return []byte("-r gpu.txt\n-r requirements.txt") },
				"install.sh":       func() []byte { return []byte("# see train.sh\n. nested.bash; pip install -r extra.txt") },
				c.file:             func() []byte { return []byte(text) },
			}
			return installerChecksum(files, script)
		}
		if changed := checksumWith(c.before) != checksumWith(c.after); changed != c.needsCleanBuild {
			t.Errorf("%s from %q to %q: the checksum changed: %t", c.file, c.before, c.after, changed)
		}
	}
}
