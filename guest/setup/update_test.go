package setup

import (
	"os"
	"slices"
	"strings"
	"testing"

	"berth/model/setupcache"
)

// imageRoot stands for the root filesystem that an incremental setup leaves for the next one. Scripts get it as $ROOT.
type imageRoot struct {
	t    *testing.T
	dir  string
	mode string

	// changes are made to the project before each upload.
	changes files
}

func newImageRoot(t *testing.T) *imageRoot {
	root := &imageRoot{t: t, dir: t.TempDir(), mode: setupcache.ModeClean}
	t.Setenv("ROOT", root.dir)
	shell(t, root.dir, "truncate -s 2G base")
	return root
}

// build runs a setup with one step for each command. The report is nil if the setup left none.
func (root *imageRoot) build(commands ...string) (*build, *setupcache.Report, error) {
	var script strings.Builder
	for i, command := range commands {
		if i > 0 {
			script.WriteString("\n" + setupcache.Checkpoint(i))
		}
		script.WriteString(command)
	}

	b := newBuild(root.t, root.dir, script.String())
	b.workDir = upload(root.t, root.changes)
	b.mode = root.mode
	root.mode = setupcache.ModeUpdate
	err := b.run()

	var report setupcache.Report
	if readJSON(b.reportPath, &report) != nil {
		return b, nil, err
	}
	return b, &report, err
}

const createVenv = "mkdir -p .venv; [ -e .venv/pyvenv.cfg ] || touch .venv/pyvenv.cfg"

func TestUpdateKeepsOnlyEnvironments(t *testing.T) {
	root := newImageRoot(t)
	const install = "mkdir -p node_modules clone/node_modules lib/site-packages out; " +
		"for f in .venv/log node_modules/log clone/node_modules/log " +
		"lib/site-packages/log out/log; do echo x >>$f; done"
	_, clean, err := root.build(createVenv+"; touch $ROOT/installed", install, "[ -e $ROOT/updated ] || touch old.so")
	must(t, err)

	shell(t, root.dir, "touch updated")
	_, update, err := root.build(createVenv, install, "test -L .venv")
	must(t, err)
	if clean.StartingImage.SharedSteps() != 3 || update.StartingImage.SharedSteps() != 3 || update.StartOver {
		t.Errorf("clean build: %+v, update: %+v", clean, update)
	}
	if !slices.ContainsFunc(update.Env, func(v string) bool { return strings.HasPrefix(v, "VIRTUAL_ENV=") }) {
		t.Errorf("the linked environment isn't activated: %q", update.Env)
	}

	dir := upload(t, nil)
	must(t, newLayout(root.dir, dir).restore())
	got := shell(t, dir, "test ! -e old.so; for f in .venv node_modules clone/* lib/site-* out; do wc -l <$f/log; done")
	if want := "2 2 1 1 1"; got != want {
		t.Errorf("got %q lines, want %q", got, want)
	}
}

func TestUpdateCanReplaceAnEnvironment(t *testing.T) {
	for _, remove := range []string{"rm .venv", `rm -r "$(readlink .venv)" .venv`} {
		root := newImageRoot(t)
		_, _, err := root.build(createVenv + "; touch .venv/old")
		must(t, err)
		_, _, err = root.build(remove + "; " + createVenv)
		must(t, err)

		dir := upload(t, nil)
		must(t, newLayout(root.dir, dir).restore())
		if got := shell(t, dir, "ls .venv/"); got != "pyvenv.cfg" {
			t.Errorf("%s: the environment has %q", remove, got)
		}
	}
}

func TestUpdateInheritsInputs(t *testing.T) {
	root := newImageRoot(t)
	const install = "[ -e $ROOT/deps ] || cp deps.txt $ROOT/deps"
	_, _, err := root.build(install)
	must(t, err)
	_, update, err := root.build(install)
	must(t, err)

	if isReused(t, *update, files{"deps.txt": "jax"}) || !isReused(t, *update, files{"train.py": "edited"}) {
		t.Errorf("wrong inputs: %+v", update.Inputs)
	}
}

func TestUpdateStartsOver(t *testing.T) {
	for _, test := range []struct {
		commands    []string
		startOver   bool
		sharedSteps int
	}{
		{commands: []string{"truncate -s 1G .venv/jax"}, sharedSteps: 1},
		{commands: []string{"true", "truncate -s 1G $ROOT/jax"}, sharedSteps: 2},

		// torch is small next to the base image, but not next to what the setup installed.
		{commands: []string{"truncate -s 101M .venv/torch"}, startOver: true},
		{commands: []string{"true", "rm .venv/torch"}, startOver: true},
		{commands: []string{"rm .venv/torch", "false"}, startOver: true},

		{commands: []string{"cat deps.txt; mkdir .venv"}, startOver: true},
	} {
		root := newImageRoot(t)
		_, _, err := root.build(createVenv + "; cat deps.txt; truncate -s 100M .venv/torch")
		must(t, err)

		_, report, err := root.build(test.commands...)
		must(t, err)
		if report.StartOver != test.startOver || report.StartingImage.SharedSteps() != test.sharedSteps {
			t.Errorf("%q: got %+v", test.commands, report)
		}
	}
}

func TestFailedBuildKeepsFinishedSteps(t *testing.T) {
	for _, test := range []struct {
		commands    []string
		sharedSteps int
	}{
		{[]string{"false", createVenv}, 0},
		{[]string{createVenv, "false", "true"}, 1},
		{[]string{createVenv, "mkdir .venv/__pycache__; touch a.o .venv/__pycache__/a; false"}, 1},
		{[]string{createVenv, "echo >.venv/leftover; false"}, 2},
		{[]string{createVenv, "echo >$ROOT/leftover; false"}, 2},
	} {
		_, report, err := newImageRoot(t).build(test.commands...)
		if err == nil {
			t.Errorf("%q succeeded", test.commands)
		}
		if (report == nil) != (test.sharedSteps == 0) || (report != nil && report.StartingImage.SharedSteps() != test.sharedSteps) {
			t.Errorf("%q: got %+v, want %d shared steps", test.commands, report, test.sharedSteps)
		}
	}
}

func TestFailedUpdateLeavesNoReport(t *testing.T) {
	root := newImageRoot(t)
	_, _, _ = root.build(createVenv, "false")
	b, _, err := root.build(createVenv, "false")
	if _, statErr := os.Stat(b.reportPath); err == nil || statErr == nil {
		t.Errorf("the setup returned %v, and looking for the report returned %v", err, statErr)
	}
}

// A mistake in a file would fail a clean build too, after a large download.
func TestUpdateThatFailsOnAChangedFileDoesNotStartOver(t *testing.T) {
	root := newImageRoot(t)
	_, _, err := root.build(createVenv)
	must(t, err)

	if _, report, err := root.build("cat deps.txt; false"); err == nil || report != nil {
		t.Errorf("got %+v and the error %v", report, err)
	}
}

func TestUpdateStartsOverForAnotherIndex(t *testing.T) {
	lock := func(version, index string) string {
		const format = `name = "torch"\nversion = "%s"\nsource = { registry = "%s" }\n`
		return createVenv + "; printf '" + format + "' " + version + " " + index + " >uv.lock"
	}
	for _, test := range []struct {
		command   string
		startOver bool
	}{
		{lock("1", "https://a"), false},
		{lock("2", "https://b"), false}, // uv installs a new version anyway
		{lock("1", "https://b"), true},
	} {
		root := newImageRoot(t)
		_, _, err := root.build(lock("1", "https://a"))
		must(t, err)

		_, report, err := root.build(test.command)
		must(t, err)
		if report.StartOver != test.startOver {
			t.Errorf("%s: got %+v", test.command, report)
		}
	}
}

func TestUpdatesDoNotPileUpForever(t *testing.T) {
	root := newImageRoot(t)
	b, _, err := root.build("true")
	must(t, err)

	var built manifest
	must(t, readJSON(b.manifestPath, &built))
	built.Updates = maxUpdates - 1
	must(t, writeJSON(b.manifestPath, built))

	for _, want := range []bool{false, true} {
		_, report, err := root.build("true")
		must(t, err)
		if report.StartOver != want {
			t.Errorf("got %+v, want StartOver to be %t", report, want)
		}
	}
}
