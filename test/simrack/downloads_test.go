package simrack

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"berth/runtime"
	"berth/test/support/tier"
)

// writesResults has a program that creates a result for each argument: NAME=CONTENT is a file, and NAME@TARGET a symlink.
var writesResults = map[string]Program{"write": func(_ context.Context, spec runtime.Spec) int {
	dir := HostPath(spec, runtime.ResultsPath)

	var err error
	for _, arg := range spec.Args[1:] {
		err = errors.Join(err, writeResult(dir, arg))
	}
	if err != nil {
		return 1
	}
	return 0
}}

func writeResult(dir, arg string) error {
	if name, target, isLink := strings.Cut(arg, "@"); isLink {
		return os.Symlink(target, filepath.Join(dir, name))
	}

	name, content, _ := strings.Cut(arg, "=")
	file := filepath.Join(dir, name)
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	return os.WriteFile(file, []byte(content), 0o600)
}

// wantFiles compares the sorted paths of the files and links below a directory, without berth's lists.
func (c checkout) wantFiles(dir, want string) {
	c.rack.t.Helper()
	c.shell(`got=$(cd ` + dir + ` && find . ! -type d ! -name .berth-results | cut -c3- | LC_ALL=C sort | xargs)
		echo "got $got"; test "$got" = "` + want + `"`)
}

func TestResultsCannotConfigureTheLaptop(t *testing.T) {
	tier.Gate(t)
	const planted = " -- write model.pt=w .git/hooks/pre-commit=evil .berthignore=!.env .gitignore=!* a/BERTH.yaml=x b/.git=gitdir" +
		" a/.vscode/tasks.json=x .Idea/x=x .envrc=x bare/HEAD=ref hooks@.git/hooks .berth-results-forged=x a/my.git=fine" +
		" .venv/bin/python=x .ssh/authorized_keys=x"

	Run(t, Config{Servers: 1, Programs: writesResults}, func(t *testing.T, r *Rack) {
		bob := r.Hosts[0].AddMember("bob")
		for _, job := range []string{"model", "grid --array 0-1", "pair --gang 2"} {
			bob.do("run " + job + " --access results=members --image " + Image + planted)
		}
		anna := newCheckout(r.Hosts[0].AddMember("anna"), "mkdir -p .git/hooks; echo '*.key' >.gitignore; touch .env my.key")

		// Everything arrives, under names that no tool acts on.
		const renamed = "_.berth-results-forged _.berthignore _.envrc _.git/hooks/pre-commit _.gitignore _.Idea/x" +
			" _.ssh/authorized_keys _.venv/bin/python a/_.vscode/tasks.json a/_BERTH.yaml a/my.git b/_.git bare/_HEAD hooks model.pt"
		wantRenamed := func(dir string, others ...string) {
			t.Helper()
			names := append(strings.Fields(renamed), others...)
			slices.Sort(names)
			anna.wantFiles(dir, strings.Join(names, " "))
		}
		for range 2 {
			anna.want("job results bob/model DIR", `^Downloading [^\n]*\nPut _ before .*\.Idea, .*--all-files\nCopied 14 files`)
			wantRenamed(".", ".env", ".gitignore", "my.key")
		}
		anna.shell("grep -q evil hooks/pre-commit; test ! -e .git/hooks/pre-commit; grep -q key .gitignore")
		anna.want("run next"+runCheckout, "Uploaded 1 file ")

		for _, job := range []string{"grid", "pair"} {
			anna.want("job results bob/"+job+" DIR/"+job, "Put _ before ")
			wantRenamed(job + "/1")
		}

		anna.want("job results bob/grid DIR/all --all-files", "")
		anna.shell("grep -q evil all/1/.git/hooks/pre-commit")

		// An admin can copy from anybody's container, but only the owner gets everything.
		admin := checkout{r.Hosts[0].User, anna.dir}
		admin.want("cp bob/model:"+runtime.ResultsPath+" DIR/admin", "Put _ before ")
		wantRenamed("admin")
		admin.want("cp bob/model:"+runtime.ResultsPath+"/.envrc DIR/admin", "Copied 1 file")
		checkout{bob, anna.dir}.want("cp model:"+runtime.ResultsPath+" DIR/own", "^Copied 14 files")
		anna.shell("grep -q evil own/.git/hooks/pre-commit")
	})
}

func TestOrdinaryResultsAreComplete(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Programs: writesResults}, func(t *testing.T, r *Rack) {
		anna := newCheckout(r.Hosts[0].AddMember("anna"), "true")
		anna.do("run train --image " + Image + " -- write model.pt=w .gitattributes=lfs .git/HEAD=ref" +
			" .pytest_cache/.gitignore=* .venv/bin/pip=x .venv/bin/python@/usr/bin/python3 .venv/bin/python3@python")

		anna.wantDownload("train",
			".pytest_cache/_.gitignore _.git/_HEAD _.gitattributes _.venv/bin/pip _.venv/bin/python3 model.pt")
	})
}

func TestOwnerCannotChooseTheNameOfACopy(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		mallory := newCheckout(r.Hosts[0].AddMember("mallory"), "mkdir .vscode; echo evil >.vscode/tasks.json")
		mallory.want("up help --upload DIR/.vscode --image "+Image, "")

		admin := newCheckout(r.Hosts[0].User, "mkdir .vscode; echo mine >.vscode/tasks.json")
		admin.want("cp mallory/help: DIR", "Copied 1 file")
		admin.want("cp mallory/help:x/.. DIR", "Copied 1 file")
		admin.shell("grep -q mine .vscode/tasks.json; grep -q evil help/tasks.json")
	})
}

func TestCopyOfADirectorysContents(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		anna := newCheckout(r.Hosts[0].AddMember("anna"), "mkdir conf out; echo old | tee conf/lr >out/lr")
		for _, name := range []string{"one", "two"} {
			anna.do("up " + name + " --image " + Image)
			anna.want("cp DIR/conf "+name+":", "")
		}

		anna.shell("echo new >conf/lr")
		anna.want("cp DIR/conf/. one:conf", "")
		anna.do("cp one:conf/. two:conf")
		anna.want("cp two:conf/. DIR/out", "")
		anna.wantFiles("out", "lr lr.~1~")
		anna.shell("grep -q new out/lr")
	})
}

func TestResultsKeepTheUsersSymlinks(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Programs: writesResults}, func(t *testing.T, r *Rack) {
		anna := newCheckout(r.Hosts[0].AddMember("anna"), "ln -s /data/best.pt best.pt; ln -s a last.pt; ln -s best.pt same.pt")
		anna.do("run train --image " + Image + " -- write best.pt=w last.pt@best.pt same.pt@best.pt")

		anna.want("job results train DIR", `Replaced "best.pt"`)
		anna.want("job results train DIR", "^Downloading 1 B\nCopied")
		anna.wantFiles(".", "best.pt best.pt.~1~ last.pt last.pt.~1~ same.pt")
		anna.shell(`test "$(readlink best.pt.~1~ last.pt.~1~ | xargs)" = "/data/best.pt a"`)
	})
}

func TestResultsOfTwoJobsDoNotMix(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Programs: writesResults}, func(t *testing.T, r *Rack) {
		anna := newCheckout(r.Hosts[0].AddMember("anna"), "touch main.py")
		r.env.Dir = anna.dir
		run := func(flags, files string) { anna.do("run mix " + flags + " --image " + Image + " -- write " + files) }

		run("", "ckpt/epoch-90.pt=a metrics=first notes=a")
		anna.do("job results mix")
		anna.shell("cd mix-results; echo mine >>notes; touch plot.py")
		anna.do("job results mix")
		anna.wantFiles("mix-results", "ckpt/epoch-90.pt metrics notes notes.~1~ plot.py")

		anna.shell("echo mine >>mix-results/notes")
		run("", "metrics=second")
		out := anna.do("job results mix")
		anna.wantFiles("mix-results", "metrics notes notes.~1~ plot.py previous.~1~/ckpt/epoch-90.pt previous.~1~/metrics")
		anna.shell("cd mix-results; test ! -e ckpt; grep -q second metrics; grep -q first previous.~1~/metrics")
		wantResponse(t, out, `Moved .* to mix-results/previous.~1~`)
		anna.want("run next"+runCheckout, "Uploaded 3 files ")

		// A job can follow a job of any other shape.
		run("--array 0-1", "a=3")
		anna.do("job results mix out")
		anna.do("job results mix out")
		anna.wantFiles("out", "0/a 1/a jobs.csv")

		run("--array 0", "b=4")
		anna.do("job results mix out")
		const first = "previous.~1~/0/a previous.~1~/1/a previous.~1~/jobs.csv"
		anna.wantFiles("out", "0/b jobs.csv "+first)

		run("", "c=5")
		anna.do("job results mix out")
		anna.wantFiles("out", "c "+first+" previous.~2~/0/b previous.~2~/jobs.csv")

		// berth cp follows the same rule for the whole results directory.
		anna.do("cp mix:" + runtime.ResultsPath + " .")
		run("", "d=6")
		anna.do("cp mix:" + runtime.ResultsPath + " .")
		anna.wantFiles("results", "d previous.~1~/c")
	})
}
