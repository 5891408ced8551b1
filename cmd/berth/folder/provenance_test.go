package folder

import (
	"fmt"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"berth/test/support/tier"
)

const withSubmodule = `git init -q lib; cd lib; echo 1 >code; git add .; git commit -qm a; cd ..
	git init -q main; cd main; mkdir -p src/data; echo 1 >src/data/a; echo 1 >top; printf '*.log\n.berthignore\n' >.gitignore
	git submodule -q add ../lib; git add .; git commit -qm a
`

func TestCompareWithGit(t *testing.T) {
	tier.Gate(t)
	top := newHome(t)
	shell(t, top, withSubmodule)
	dirty := Checkout{IsDirty: true}
	for _, c := range []struct {
		script, dir string
		want        Checkout
	}{
		{"touch top new.log", "", Checkout{}},
		{"echo 2 >top", "", dirty},
		{"echo 2 >top", "src", Checkout{}},
		{"echo 2 >src/data/a; git add .", "src", dirty},
		{"rm top", "", dirty},
		{"touch src/new", "", dirty},
		{"touch new; echo new >.berthignore", "", Checkout{}},
		{"echo 2 >lib/code", "", dirty},
		{"git -C lib commit -qm b --allow-empty", "", dirty},
		{"git update-index --assume-unchanged top", "", Checkout{}},
		{"git update-index --assume-unchanged top; echo 2 >top", "", dirty},
		{"git worktree add -qf tree main", "tree", Checkout{EmptySubmodules: []string{"lib"}}},
		{"git status; git sparse-checkout set --cone other", "", Checkout{Sparse: []string{"src/"}}},
		{"echo data/ >.berthignore", "", Checkout{Ignored: []string{"src/data/"}}},
		{"echo /src/data/ >.berthignore", "", Checkout{}},
		{`printf 'version https://git-lfs.github.com/spec/v1\noid sha256:%064d\nsize 1\n' 0 >top; git commit -qam b`, "", Checkout{LFSPointers: []string{"top"}}},
	} {
		out := strings.Fields(shell(t, top, "rm -rf copy; cp -r main copy; cd copy; "+c.script+"; git rev-parse HEAD"))
		c.want.Commit, c.want.Branch = out[len(out)-1], "main"
		if got, err := selectAll(filepath.Join(top, "copy", c.dir)).CompareWithGit(); err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v, %v; want %+v", c.script, got, err, c.want)
		}
	}
}

func TestHostileFilters(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	top := newHome(t)
	shell(t, top, withSubmodule+`echo 2 >top; echo 2 >lib/code
		echo '* filter=A.b' >.gitattributes; git config filter.A.b.clean "touch $HOME/attacked; cat"; git config filter.A.b.required true
		echo '* filter=c' >lib/.gitattributes; git -C lib config filter.c.process "touch $HOME/attacked"`)
	dir := filepath.Join(top, "main")
	if c, err := selectAll(dir).CompareWithGit(); err != nil || !c.IsDirty {
		t.Errorf("got %+v, %v", c, err)
	}
	shell(t, dir, `echo '* filter=a=b' >.gitattributes; git config filter.a=b.clean "touch $HOME/attacked; cat"`)
	if _, err := selectAll(dir).CompareWithGit(); err == nil {
		t.Error("no error for a filter that can't be disabled")
	}
	shell(t, dir, "test ! -e ../attacked; git status --ignore-submodules; test -e ../attacked") // the attack works with plain git
}

func TestIncludingGitIsRefused(t *testing.T) {
	dir := newHome(t)
	for rule, refused := range map[string]bool{"!.git": true, "!/.git/\r": true, "!**/.git/HEAD": true, "!.github": false, "!*": false} {
		writeFiles(t, dir, map[string]string{".berthignore": "a\n" + rule + "\n"})
		if err := selectAll(dir).Err; strings.Contains(fmt.Sprint(err), ".berthignore:2: can't upload .git") != refused {
			t.Errorf("%q: %v", rule, err)
		}
	}
}

func TestVersionPlugins(t *testing.T) {
	dir := newHome(t)
	for text, want := range map[string]int{"[tool.setuptools_scm]": 1, `requires = ["hatch-vcs"]`: 1, "# hatch-vcs": 0, `version = "1"`: 0} {
		writeFiles(t, dir, map[string]string{"lib/pyproject.toml": text})
		if got := selectAll(dir).VersionPlugins(); len(got) != want {
			t.Errorf("%s: %v", text, got)
		}
	}
}
