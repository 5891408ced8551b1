package e2e

import (
	"bytes"
	_ "embed"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

// TestEnvReferences also checks that the environment survives an entrypoint and a profile, as a non-root user.
func TestEnvReferences(t *testing.T) {
	tier.Full(t, "python")
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	var archive bytes.Buffer
	err := ociarchive.Write(&archive, ociarchive.Options{Name: "stack:1", User: "1000", Files: map[string][]byte{
		"entry":               []byte("#!/bin/sh\nexport PATH=/base/bin:$PATH CONDA_PREFIX=/base KEPT=yes\nexec \"$@\"\n"),
		"base/bin/python":     []byte("#!/bin/sh\necho base\n"),
		"opt/venv/bin/python": []byte("#!/bin/sh\necho venv $KEPT $CONDA_PREFIX\n"),
		"etc/profile":         []byte("PATH=/base/bin:/bin; for f in /etc/profile.d/*.sh; do . $f; done\n"),
		"etc/profile.d/a.sh":  nil,
	}, Config: func(c *v1.Config) { c.Entrypoint = []string{"/entry"} }})
	if err != nil {
		t.Fatal(err)
	}
	anna := d.newPerson("anna")
	anna.write("image.tar", archive.String())
	d.Run("image", "import", anna.home+"/image.tar")
	anna.setSecret("HIDDEN", "s$HOME$$")
	anna.write("train/.env", "FILE='f$HOME'\n")
	anna.write("train/berth.yaml", smallSizes+"image: stack:1\nupload: .\nsecret: HIDDEN\nenv-file: .env\n"+codeOf(t, pythonGuide, "yaml")+
		"  PYTHONPATH: ${PWD}/src:$PYTHONPATH\n  OUT: $BERTH_RESULTS/a\n  DB_PASSWORD: p$HOME\n  HASH: $2b$$x\n"+
		"tasks: {own: {command: python, env: {PATH: '/tools:$PATH'}}}\n")
	run := func(args string) string { return anna.sh("train", "LOCAL='l$HOME' berth run --trust "+args) }
	wantText(t, run(`-e LOCAL -- 'echo $PYTHONPATH $OUT $DB_PASSWORD $HASH $HIDDEN $FILE $LOCAL; stat -Lc %u /etc/profile.d/zz-berth.sh'`),
		"/workspace/train/src /.berth/results/a p$HOME $2b$$x s$HOME$$ f$HOME l$HOME\n0\n")
	for _, args := range []string{"own", "-- python", "-- 'python; ls'", "-- sh -lc python", "a --array 0-1 -- python && berth logs a_1", "--gang 2 --gpus 1 -- python"} {
		wantText(t, run(args), "venv yes\n")
	}

	// A setup sees expanded values, and its environment stays ahead of the file's PATH.
	anna.write("train/berth.yaml", smallSizes+"image: stack:1\nenv: {PATH: '/base/bin:$PATH', CODE: $PWD}\n"+
		"setup: mkdir .venv && touch $CODE/.venv/pyvenv.cfg && cp -r /opt/venv/bin .venv\n")
	wantText(t, run("-- python"), "venv yes\n")

	anna.write("train/sub/a b", "inner\n")
	for _, args := range []string{"-- cat 'a b'", "-- 'python && cat a*'", "s --sweep 'f=a b' -- cat {f} && berth logs s_0",
		"q --sweep 'f=a b' -- sh -c 'cat {f}' && berth logs q_0"} {
		wantText(t, anna.sh("train/sub", "berth run --trust "+args), "inner\n")
	}
	for _, script := range []string{`cd none && true\ntrue`, "nosuchpip | tee log"} {
		anna.write("train/berth.yaml", smallSizes+"image: stack:1\nsetup: \""+script+"\"\n")
		wantText(t, run("-- true 2>&1 || true"), "setup failed")
	}
}

func TestEntrypointInSubdirectory(t *testing.T) {
	tier.Full(t, "python")
	anna := newSetupUser(t)
	anna.importImage(ociarchive.Options{Name: "tool:1", User: "1000", Config: func(c *v1.Config) { c.Entrypoint = []string{"sh", "main.sh"} }})
	anna.write("train/berth.yaml", smallSizes+"image: tool:1\nupload: .\nresults: sub/default\n")
	anna.write("train/main.sh", `mkdir -p "$2" && cp "$1" "$2" && cat "$2/$1"`)
	anna.write("train/sub/main.sh", "exit 1")
	anna.write("train/sub/data", "inner\n")
	for _, args := range []string{"a -- data default", "--results out -- data out", "--results ../top -- data ../top", "--gang 2 --gpus 1 -- data default"} {
		wantText(t, anna.sh("train/sub", "berth run --trust "+args), "inner\n")
	}
	wantText(t, anna.sh("train", "berth run --like a"), "inner\n")
	anna.write("train/.berthignore", "sub\n")
	wantText(t, anna.berth("train/sub", "run", "--trust", "--", "data", "out").Stdout, "can't start in subdirectory sub")
}

// TestKernelOfLaterEnvironment uses Debian's Jupyter, and an environment that's created in the running notebook.
func TestKernelOfLaterEnvironment(t *testing.T) {
	tier.Full(t, "python")
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.jupyter()
	anna := d.newPerson("anna")
	anna.write("train/berth.yaml", smallSizes+"image: jupyter\nenv: {VIRTUAL_ENV: $HOME/venv}\n")
	anna.sh("train", "berth up --trust -t jupyter-notebook && berth exec train -- python3 -m venv --without-pip venv")
	anna.wantInShells("train", "command -v python3", "/home/jovyan/venv/bin/python3")
	wantText(t, anna.runCell("train", "/usr", "import sys; print(sys.prefix); import notebook"), "/home/jovyan/venv\n", "No module named 'notebook'")
	anna.must("exec", "train", "--", "cd venv/lib/*/site-packages && echo 'raise ImportError' >zmq.py")
	wantText(t, anna.runCell("train", "/usr", "print(1)"), "(/home/jovyan/venv/bin/python3) has no ipykernel")
}

const pythonGuide = "docs/users/python.md"

// sh runs a shell command in a directory below the home directory, and returns its output.
func (p *person) sh(dir, line string) string {
	p.T.Helper()
	p.write("train/.keep", "") // typeLine starts there
	return p.typeLine("cd ../"+dir+" && export BERTH_ADDR=http://"+p.HTTP+" BERTH_TOKEN="+p.key+" && "+line, false)
}

// wantInShells runs a command in an instance through every kind of shell.
func (p *person) wantInShells(instance, command, want string) {
	p.T.Helper()
	const typed = `echo "$C; exit" | `
	for _, way := range []string{
		`berth exec $I -- "$C"`, `berth exec $I -- bash -lc "$C"`, `berth ssh -T $I "$C"`, `berth ssh -T $I "bash -lc '$C'"`,
		typed + `script -qec "berth shell $I" /dev/null`, typed + `script -qec "berth exec $I" /dev/null`,
		typed + `berth exec -i $I -- bash -i`, typed + `berth ssh -tt $I`, typed + `berth ssh -tt $I bash`,
		`printf 'bash\n%s; exit\nexit\n' "$C" | script -qec "berth shell $I" /dev/null`,
		`berth exec $I -- bash -ic "$C"`, `berth exec $I -- bash -lic "($C)"`,
	} {
		if out := p.sh("train", "I="+instance+" C='"+command+"'; "+way); !strings.Contains(out, want) {
			p.T.Errorf("%s: want %q, got:\n%s", way, want, out)
		}
	}
}

//go:embed testdata/run_cell.py
var runCellScript string

// runCell runs code in a notebook's default kernel. Jupyter is installed in prefix.
func (p *person) runCell(instance, prefix, code string) string {
	p.T.Helper()
	r := p.berth("", "exec", instance, "--", prefix+"/bin/python3", "-c", runCellScript, code)
	if r.Code != 0 {
		p.T.Fatalf("run a cell: %+v\n%+v", r, p.must("logs", instance))
	}
	return r.Stdout
}
