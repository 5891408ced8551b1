package e2e

import (
	"strings"
	"testing"

	"berth/test/support/tier"
)

// syncScript stands for "uv sync". It makes the environment match packages.txt, which has a name and a size in KiB on
// each line, and says which packages it had to download.
const syncScript = `mkdir -p .venv/packages; touch .venv/pyvenv.cfg
for file in .venv/packages/*; do grep -q "^${file##*/} " packages.txt || rm -f "$file"; done
while read -r name size; do
	[ -e .venv/packages/$name ] && continue
	echo downloading $name
	head -c $((size * 1024)) /dev/zero >.venv/packages/$name
done <packages.txt
`

// incrementalProject is a directory with an incremental setup.
type incrementalProject struct {
	*person
	dir string
}

func (p *person) newIncrementalProject(dir string) incrementalProject {
	p.write(dir+"/sync.sh", syncScript)
	project := incrementalProject{p, dir}
	project.setLastCommand("true")
	return project
}

func (p incrementalProject) setLastCommand(command string) {
	p.write(p.dir+"/berth.yaml", cloned+`setup:
  incremental: true
  command:
    - test -z "${VIRTUAL_ENV-}" # as in a clean build
    - sh sync.sh
    - if grep -q exporter packages.txt; then export EXPORTED=yes; fi
    - `+command+`
tasks:
  train: echo $(ls $VIRTUAL_ENV/packages) ${EXPORTED-}
`)
}

// run runs a job with the given packages, and checks what the setup downloaded and what the job printed. If wantOutput
// is empty, the setup must fail.
func (p incrementalProject) run(packages, wantDownloads, wantOutput string, flags ...string) {
	p.T.Helper()
	p.write(p.dir+"/packages.txt", strings.ReplaceAll(packages, ", ", "\n")+"\n")
	r := p.berth(p.dir, append([]string{"run", "train", "--trust"}, flags...)...)

	var downloads []string
	for line := range strings.Lines(r.Stderr) {
		if name, ok := strings.CutPrefix(line, "downloading "); ok {
			downloads = append(downloads, strings.TrimSpace(name))
		}
	}

	failed := strings.Contains(r.Stderr, "setup failed (exit code 1)")
	if strings.Join(downloads, " ") != wantDownloads || strings.TrimSpace(r.Stdout) != wantOutput ||
		failed != (wantOutput == "") {
		p.T.Fatalf("want downloads %q and output %q; got %+v", wantDownloads, wantOutput, r)
	}
}

func TestIncrementalSetup(t *testing.T) {
	lab := newSetupUser(t).newIncrementalProject("lab")

	// A failed build is kept for the next try.
	lab.setLastCommand("test -e missing")
	lab.run("torch 20000, exporter 1", "torch exporter", "")
	lab.run("torch 20000, exporter 1", "", "")
	lab.setLastCommand("true")
	lab.run("torch 20000, exporter 1", "", "exporter torch yes")

	// An update builds on the last one.
	lab.run("torch 20000, six 1", "six", "six torch")
	lab.run("torch 20000, six 1, tqdm 1", "tqdm", "six torch tqdm")
	lab.run("torch 20000, six 1", "", "six torch")

	// An update that replaces a large package is discarded, and the clean build in its place is the next starting image.
	lab.run("jax 20000, exporter 1", "jax exporter jax exporter", "exporter jax yes")
	lab.run("jax 20000, six 1", "six", "jax six")
	lab.run("jax 20000, six 1", "jax six", "jax six", "--rebuild")
}

// An update inherits files that its inputs don't explain, so it must stay within the scope of the job's cache.
func TestUpdatesStayInTheirRepository(t *testing.T) {
	tier.Full(t, "python")
	tier.Invariant(t)
	anna := newSetupUser(t)
	clone := anna.newIncrementalProject("clone")
	lab := anna.newIncrementalProject("lab")

	clone.run("torch 20000", "torch", "torch")
	clone.run("torch 20000, six 1", "six", "six torch")
	lab.run("torch 20000", "", "torch") // a clean build is still shared
	lab.run("torch 20000, six 1", "torch six", "six torch")

	lab.run("torch 20000, a 1", "torch a", "a torch", "--cache", "none")
	lab.run("torch 20000, a 1, b 1", "a b", "a b torch")

	anna.must("cache", "clear")
	lab.run("torch 20000, a 1, b 1", "torch a b", "a b torch")

	anna.newPerson("ben").newIncrementalProject("lab").run("torch 20000, c 1", "torch c", "c torch")
}
