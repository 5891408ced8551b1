package folder

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"berth/cmd/berth/local"
	"berth/runtime/archive"
	"berth/test/support/need"
	"berth/test/support/tier"
)

func writeFiles(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, content := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func selectAll(dir string, followed ...string) *Selection {
	return Select(local.ProcessEnv(), archive.Source{Path: dir, Name: filepath.Base(dir)}, followed)
}

// uploaded returns the files of a directory that aren't ignored.
func uploaded(dir string) (files []string) {
	for _, e := range selectAll(dir).Entries {
		if !e.Info.IsDir() {
			files = append(files, e.Name)
		}
	}
	slices.Sort(files)
	return files
}

// shell runs a script in a directory, with a configuration of git that allows commits.
func shell(t *testing.T, dir, script string) string {
	t.Helper()
	need.Programs(t, "git")
	sh := exec.Command("sh", "-ec",
		`git() { command git -c user.name=a -c user.email=a@b -c protocol.file.allow=always -c init.defaultBranch=main "$@"; }; `+script)
	sh.Dir = dir
	out, err := sh.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

// newHome sets an empty home directory, and returns the directory.
func newHome(t *testing.T) string {
	t.Helper()
	home := makeFolders(t)
	t.Setenv("HOME", home)
	t.Setenv("XDG_CONFIG_HOME", "")
	return home
}

// TestIgnoredFilesAsGit compares the rules with those of git, also for a part of a repository.
func TestIgnoredFilesAsGit(t *testing.T) {
	dir := makeFolders(t)
	writeFiles(t, newHome(t), map[string]string{".config/git/ignore": "*.swp\n"})
	writeFiles(t, dir, map[string]string{
		".gitignore":     "*.log\n!keep.log\n/data/*\n!/data/small.csv\nout/\n\\#odd\n**/cache/**/x\n[ab]?.tmp\ntrailing\\ \n",
		"sub/.gitignore": "!b.log\n/only-here\n", "a.log": "", "keep.log": "", "data/big.bin": "", "data/small.csv": "", "out/x": "", "sub/out/x": "",
		"#odd": "", "sub/cache/1/2/x": "", "sub/cache/y": "", "a1.tmp": "", "c1.tmp": "", "trailing ": "", "sub/b.log": "", "sub/a.log": "",
		"sub/only-here": "", "sub/deep/only-here": "", "train.py": "", "out.py": "", "sub/data/z": "",
		"a.swp": "", "committed.swp": "", "out/deep/committed": "", "out/deep/other": "", "sub/committed.log": "", "local": "",
	})
	shell(t, dir, "git init -q; echo local >.git/info/exclude; git add -f committed.swp out/deep/committed sub/committed.log")
	for _, part := range []string{".", "sub"} {
		want := strings.Split(strings.TrimSuffix(shell(t, dir, "git ls-files -z --cached --others --exclude-standard "+part), "\x00"), "\x00")
		var got []string
		for _, file := range uploaded(filepath.Join(dir, part)) {
			got = append(got, filepath.Join(part, file))
		}
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Errorf("%s: uploaded %q\ngit sees %q", part, got, want)
		}
	}
}

func TestBerthIgnore(t *testing.T) {
	newHome(t)
	dir := makeFolders(t)
	writeFiles(t, dir, map[string]string{
		".gitignore": "*.bin\nbuild/\nsets/\n", ".berthignore": "!model.bin\ndata/\n!sets\n", "sets/a/b": "", "other.bin": "", "model.bin": "", "data/x": "",
		"sub/.berthignore": "*.md\n", "sub/a.md": "", "b.md": "", "build/made": "", "sub/.git": "gitdir: elsewhere",
	})
	shell(t, dir, "git init -q; git add data/x")
	want := []string{".berthignore", ".gitignore", "b.md", "model.bin", "sets/a/b", "sub/.berthignore"}
	if got := uploaded(dir); !slices.Equal(got, want) {
		t.Errorf("uploaded %q, want %q", got, want)
	}
	// The user has named a directory that git ignores.
	if got := uploaded(filepath.Join(dir, "build")); !slices.Equal(got, []string{"made"}) {
		t.Errorf("of an ignored directory, %q was uploaded", got)
	}
}

// TestSubmodulesAndWorktrees checks that the index and the ignore rules of the nearest repository select a file.
func TestSubmodulesAndWorktrees(t *testing.T) {
	top := newHome(t)
	writeFiles(t, top, map[string]string{
		"lib/.gitignore": "*.o\n", "lib/committed.o": "", "main/.gitignore": "*.log\n", "main/committed.log": "",
	})
	shell(t, top, `for name in lib main; do git -C $name init -q; git -C $name add -f .; git -C $name commit -qm first; done
		cd main; git worktree add -q ../tree; git submodule -q add ../lib; echo local >.git/info/exclude
		touch lib/new.o lib/new.log new.log ../tree/new.log ../tree/local`)
	t.Setenv("GIT_DIR", filepath.Join(top, "lib/.git")) // as in a hook of git
	for dir, want := range map[string]string{
		"main": ".gitignore .gitmodules committed.log lib/.gitignore lib/committed.o lib/new.log",
		"tree": ".gitignore committed.log",
	} {
		if got := strings.Join(uploaded(filepath.Join(top, dir)), " "); got != want {
			t.Errorf("%s: uploaded %s, want %s", dir, got, want)
		}
	}

	t.Setenv("PATH", "")
	s := selectAll(filepath.Join(top, "tree"))
	if len(s.Warnings) != 1 || !strings.Contains(s.Warnings[0], "even committed ones") {
		t.Errorf("without git, the warnings are %q", s.Warnings)
	}
}

// TestHostileRepository checks that an upload runs no program that the configuration of a repository names, and reads no
// pipe in place of .gitignore.
func TestHostileRepository(t *testing.T) {
	tier.Invariant(t)
	dir := newHome(t)
	shell(t, dir, `git init -q; touch code; git add code; mkfifo pipe; ln -s pipe .gitignore
		git config core.fsmonitor "touch $PWD/attacked; false"`)
	if s := selectAll(dir); len(s.Warnings) > 0 {
		t.Error(s.Warnings)
	}
	if _, err := os.Stat(filepath.Join(dir, "attacked")); err == nil {
		t.Error("git has run the program of the repository")
	}
	shell(t, dir, "rm .gitignore; git ls-files; test -e attacked") // the attack works with plain git
}

// TestLinks unpacks uploads, and reads through their links.
func TestLinks(t *testing.T) {
	tier.Invariant(t)
	home := newHome(t)
	writeFiles(t, home, map[string]string{
		".ssh/id": "private", "sets/cats/1": "cat", "p/code": "code", "p/.gitignore": "/build\n",
		"p/build/x/made": "made", "p/.dvc/.gitignore": "/cache\n", "p/.dvc/cache/files/md5/ab/cd": "a", "p/.dvc/cache/files/md5/ef/01": "b",
	})
	dir := filepath.Join(home, "p")
	shell(t, dir, `ln -s code relative; ln -s $PWD/code absolute; ln -s ../../$(basename $HOME)/p/code around; ln -s /shares/none later
		ln -s ../.ssh/id key; ln -s ../sets/cats cats; ln -s $HOME/.ssh ../sets/cats/keys; ln -s . ../sets/cats/loop; ln -s build/x/made made
		ln -s $PWD/.dvc/cache/files/md5/ab/cd dvc-a; ln -s .dvc/cache/files/md5/ef/01 dvc-b`)
	for _, c := range []struct {
		followed   []string
		read, dead string
	}{
		{nil, "absolute=code around=code relative=code", "[{~/sets/cats [cats]} {~/p/.dvc/cache [dvc-a dvc-b]} {~/.ssh/id [key]} {~/p/build [made]}]"},
		{
			[]string{filepath.Join(home, "sets"), filepath.Join(dir, ".dvc/cache")}, "absolute=code around=code cats/loop/1=cat dvc-a=a dvc-b=b relative=code",
			"[{~/.ssh/id [key]} {~/p/build [made]} {~/.ssh [cats/keys]}]",
		},
	} {
		s := selectAll(dir, c.followed...)
		if got := strings.ReplaceAll(fmt.Sprint(s.Dead), home, "~"); got != c.dead {
			t.Errorf("with %q, the dead links are %s, want %s", c.followed, got, c.dead)
		}
		var packed bytes.Buffer
		if _, err := archive.Pack(&packed, func(err error) { t.Error(err) }, s.Sources...); err != nil || bytes.Contains(packed.Bytes(), []byte("private")) {
			t.Fatalf("the archive has the private key, or an error: %v", err)
		}
		other := makeFolders(t)
		writeFiles(t, other, map[string]string{"p.tar": packed.String()})
		got := shell(t, other, `tar xf p.tar --warning=no-timestamp; cd p; test $(readlink later) = /shares/none
			for name in absolute around cats/loop/1 dvc-a dvc-b key made relative; do
				case $(readlink -e $name) in $PWD/*) echo $name=$(cat $name);; esac
			done`)
		if got = strings.Join(strings.Fields(got), " "); got != c.read {
			t.Errorf("with %q, the copy has %s, want %s", c.followed, got, c.read)
		}
	}
}

// TestLinkIntoGit checks that a link leads into .git only if the followed directory is in .git, as for git-annex.
func TestLinkIntoGit(t *testing.T) {
	tier.Invariant(t)
	dir := newHome(t)
	shell(t, dir, "git init -q; mkdir .git/annex; touch .git/annex/set; ln -s .git/annex/set; ln -s .git/config token; ln -s .git all")
	if got := fmt.Sprint(selectAll(dir, dir, filepath.Join(dir, ".git/annex")).Dead); got != "[{"+dir+"/.git [all token]}]" {
		t.Errorf("the dead links are %s", got)
	}
}

func TestTrackedResultsAreUploaded(t *testing.T) {
	dir := newHome(t)
	shell(t, dir, `git init -q; touch -d @1 a b; printf '0@1000000000 "%s"\n' a b >.berth-results; git add a`)
	if got := fmt.Sprint(uploaded(dir), selectAll(dir).Results); got != "[a] [b]" {
		t.Errorf("uploaded and skipped: %s", got)
	}
}

func TestOriginDropsReplacedDirectories(t *testing.T) {
	tier.Invariant(t)
	dir, env := newHome(t), local.Env{Vars: []string{"HOME=" + t.TempDir()}}
	shell(t, dir, "mkdir code cache private")
	if err := (&Origin{Dir: dir + "/code", Followed: []string{dir + "/cache"}}).Save(env, "id"); err != nil {
		t.Fatal(err)
	}
	shell(t, dir, "rmdir cache; ln -s private cache")
	if o := LoadOrigin(env, "id"); o == nil || len(o.Followed) > 0 {
		t.Errorf("after a followed directory became a link: %+v", o)
	}
	for _, script := range []string{"mv code old; ln -s old code", "rm code; mkdir code"} {
		shell(t, dir, script)
		if o := LoadOrigin(env, "id"); o != nil {
			t.Errorf("after %s: %+v", script, o)
		}
	}
}

// People who work over SSH keep train.py in their home directory, next to ~/.ssh and their berth login.
func TestDotfilesOfHomeAreSkipped(t *testing.T) {
	home := newHome(t)
	writeFiles(t, home, map[string]string{
		".ssh/id_ed25519": "", ".config/berth/config.toml": "", ".netrc": "", ".python-version": "", ".berthignore": "!.python-version\n!.data/\n",
		".data/set/x": "", "train.py": "", "project/.flake8": "",
	})
	if got, want := uploaded(home), []string{".data/set/x", ".python-version", "project/.flake8", "train.py"}; !slices.Equal(got, want) {
		t.Errorf("uploaded %q, want %q", got, want)
	}
	if got, want := selectAll(home).Credentials, []string{".berthignore", ".config", ".netrc", ".ssh"}; !slices.Equal(got, want) {
		t.Errorf("reported %q, want %q", got, want)
	}
	if got := uploaded(home + "/.config"); len(got) != 1 {
		t.Errorf("a hidden directory that the user asked for: %q", got)
	}
	if got := uploaded(filepath.Dir(home)); slices.Contains(got, filepath.Base(home)+"/.netrc") {
		t.Errorf("from the parent directory: %q", got)
	}
}

func TestUntrackedCredentialsAreSkipped(t *testing.T) {
	dir := newHome(t) + "/project"
	writeFiles(t, dir, map[string]string{
		".env": "", "deploy/id_rsa": "", "deploy/id_rsa.pub": "", ".env.example": "", "tokens.py": "", "venv/.env/bin/python": "",
		"tracked/.env": "", "wanted/.env": "", "ignored/.env": "", ".berthignore": "!/wanted/.env\n", ".gitignore": "/ignored/.env\n",
	})
	shell(t, dir, "git init -q; git add tracked")
	if got, want := selectAll(dir).Credentials, []string{".env", "deploy/id_rsa"}; !slices.Equal(got, want) {
		t.Errorf("reported %q, want %q", got, want)
	}
	if got := uploaded(dir); slices.Contains(got, ".env") || !slices.Contains(got, "tracked/.env") || !slices.Contains(got, "wanted/.env") {
		t.Errorf("uploaded %q", got)
	}
}

func TestCommitCantIncludeCredentials(t *testing.T) {
	for _, c := range []struct{ commit, upload string }{
		{"echo '!.env' >.berthignore", "."},
		{"echo '!*' >.berthignore; echo .env >.gitignore", "."},
		{"echo '!.env' >.berthignore", "src"},
		{"echo '!.env' >rules; ln -s ../rules src/.berthignore", "."},
		{"echo '!.env' >src/.berthignore; echo /src/ >.berthignore", "src"}, // the repository's rules don't apply
		{"echo '!.env' >.berthignore; git add .; echo damaged >.git/index", "."},
	} {
		dir := newHome(t) + "/project"
		writeFiles(t, dir, map[string]string{"src/train.py": ""})
		shell(t, dir, "git init -q; "+c.commit+"; git add . || true; touch src/.env")
		files := selectAll(filepath.Join(dir, c.upload))
		if len(files.Credentials) != 1 || slices.ContainsFunc(files.Entries, func(e Entry) bool { return filepath.Base(e.Name) == ".env" }) {
			t.Errorf("%s: .env in %s isn't skipped and reported", c.commit, c.upload)
		}
	}
}
