package setup

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	goruntime "runtime"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"berth/model/setupcache"
	"berth/test/support/need"
	"berth/test/support/tier"
)

type files = map[string]string

var project = files{"deps.txt": "torch", "train.py": "train", "lib/a.c": "a", "lib/empty": "", "other/a.c": "other"}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// upload returns a directory with the project and some changes. The content "-" deletes a file.
func upload(t *testing.T, changes files) string {
	dir, all := filepath.Join(t.TempDir(), "code"), maps.Clone(project)
	maps.Copy(all, changes)
	for name, text := range all {
		if name = filepath.Join(dir, name); text != "-" {
			must(t, os.MkdirAll(filepath.Dir(name), 0o755))
			must(t, os.WriteFile(name, []byte(text), 0o644))
		}
	}
	return dir
}

func newBuild(t *testing.T, root, script string) *build {
	t.Chdir(root)
	t.Setenv("HOME", t.TempDir())
	return &build{layout: newLayout(root, upload(t, nil)), script: script, killLeftovers: func() {}}
}

func (b *build) mustRun(t *testing.T) (report setupcache.Report) {
	t.Helper()
	must(t, b.run())
	must(t, readJSON(b.reportPath, &report))
	return report
}

func isReused(t *testing.T, report setupcache.Report, changes files) bool {
	s, err := takeSnapshot(upload(t, changes))
	must(t, err)
	return report.Inputs.Digest(s.tree()) == report.Digest
}

func shell(t *testing.T, dir, script string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	text, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, text)
	}
	return strings.Join(strings.Fields(string(text)), " ")
}

func TestInputs(t *testing.T) {
	for script, change := range map[string]files{
		"read x <deps.txt || true":               {"deps.txt": "jax"},
		": <lib/a.c":                             {"lib/a.c": "b"},
		": lib/*.c":                              {"lib/b.c": ""},
		"cd lib; ln -s $PWD/*.c ~":               {"lib/b.c": ""},
		"cp -r lib ~":                            {"lib/empty": "filled"},
		"ln deps.txt hard":                       {"deps.txt": "jax"},
		"mv lib src":                             {"lib/b.c": ""},
		"mv lib x; mv other lib; mv x other":     {"lib/a.c": "b"},
		"rm deps.txt":                            {"deps.txt": "-"},
		"echo 1 >made.lock":                      {"made.lock": "2"},
		"if [ -f extras ]; then false; fi":       {"extras": ""},
		"true":                                   {"uv.toml": ""},
		"cp deps.txt ~; touch -a -d @1 deps.txt": {"deps.txt": "jax"},
		"# named by a pattern, without being listed": {"data/x/y.csv": ""},
	} {
		b := newBuild(t, t.TempDir(), script)
		b.patterns = []string{"data/**/*.csv"}
		report := b.mustRun(t)
		if isReused(t, report, change) {
			t.Errorf("%s: reused after %v, with %+v", script, change, report.Inputs)
		}
		if !isReused(t, report, files{"train.py": "edited", "data/new.txt": ""}) {
			t.Errorf("%s: rebuilt after unrelated changes, with %+v", script, report.Inputs)
		}
	}
}

func TestEmptyFileIsOnlyAnInputIfItsKindIsRead(t *testing.T) {
	withEmptyFile := func(script string) setupcache.Report {
		b := newBuild(t, t.TempDir(), script)
		b.workDir = upload(t, files{"todo.py": ""})
		return b.mustRun(t)
	}

	usePip(t)
	if !isReused(t, withEmptyFile("pip install -e ."), files{"todo.py": "done", "plot.py": "plot"}) {
		t.Error("rebuilt after a listing")
	}
	if isReused(t, withEmptyFile("tar cf ~/all.tar ."), files{"todo.py": "done"}) {
		t.Error("reused after the file was archived")
	}
}

func TestWithoutAccessTimes(t *testing.T) {
	tier.Gate(t)
	need.Root(t)
	for _, flags := range []uintptr{unix.MS_NOATIME, unix.MS_NODIRATIME} {
		root := t.TempDir()
		must(t, unix.Mount("tmpfs", root, "tmpfs", flags, ""))
		t.Cleanup(func() { must(t, unix.Unmount(root, unix.MNT_DETACH)) })
		report := newBuild(t, root, "true").mustRun(t)
		if isReused(t, report, files{"train.py": "edited"}) || !isReused(t, report, nil) {
			t.Errorf("flags %#x: the inputs %+v aren't the whole upload", flags, report.Inputs)
		}
	}
}

func TestCopiesOnOverlay(t *testing.T) {
	tier.Gate(t)
	need.Root(t)
	dir := t.TempDir()
	shell(t, dir, "mkdir lower upper work root")
	must(t, unix.Mount("overlay", dir+"/root", "overlay", 0, fmt.Sprintf("lowerdir=%s/lower,upperdir=%[1]s/upper,workdir=%[1]s/work", dir)))
	t.Cleanup(func() { must(t, unix.Unmount(dir+"/root", unix.MNT_DETACH)) })
	for _, script := range []string{
		"cp lib/a.c out", "cp -r lib out", "cat lib/a.c >out", "install lib/a.c out", "tar cf out lib", "dd if=lib/a.c of=out iflag=noatime status=none",
		"mv lib x; cp x/a.c out; mv x lib",
	} {
		report := newBuild(t, dir+"/root", script).mustRun(t)
		if isReused(t, report, files{"lib/a.c": "b"}) || !isReused(t, report, files{"train.py": "edited"}) {
			t.Errorf("%s: wrong inputs %q", script, report.Inputs.Read)
		}
	}
}

func TestManyInputs(t *testing.T) {
	in := setupcache.Inputs{Read: []string{"deps.txt", "bad/\xff/x"}}
	for i := range 3000 {
		in.Read = append(in.Read, fmt.Sprint("src/package/module", i))
	}
	if got := in.Compact().Read; !slices.Equal(got, []string{"bad", "deps.txt", "src/package"}) {
		t.Errorf("got %.20q", got[:3])
	}
}

func TestEnvironment(t *testing.T) {
	for script, want := range map[string]string{
		"export A='1\n2'; B=3; cd lib":         "BERTH_SETUP=1 A=1\n2",
		"export A=1; exit 0":                   "BERTH_SETUP=1 A=1",
		"trap true EXIT; export A= # comment":  "BERTH_SETUP=1 A=",
		"mkdir .venv; touch .venv/pyvenv.cfg":  "BERTH_SETUP=1 PATH=P/.venv/bin:/usr/bin:/bin VIRTUAL_ENV=P/.venv",
		"mkdir -p env/conda-meta; PATH=/other": "BERTH_SETUP=1 CONDA_PREFIX=P/env PATH=P/env/bin:/other",
	} {
		t.Setenv("PATH", "/usr/bin:/bin")
		b := newBuild(t, t.TempDir(), script)
		if got := strings.ReplaceAll(strings.Join(b.mustRun(t).Env, " "), b.projectDir, "P"); got != want {
			t.Errorf("%s: got %q, want %q", script, got, want)
		}
	}
	for _, script := range []string{"false; true", "false && true", "set +e; false"} {
		if newBuild(t, t.TempDir(), script).run() == nil {
			t.Errorf("%s succeeded", script)
		}
	}
}

// Debian's and Ubuntu's pip otherwise fails with "externally-managed-environment", as in the pytorch/pytorch images.
func TestPipCanChangeTheSystemPython(t *testing.T) {
	report := newBuild(t, t.TempDir(), `test "$PIP_BREAK_SYSTEM_PACKAGES" = 1`).mustRun(t)
	if strings.Contains(strings.Join(report.Env, " "), "PIP_") {
		t.Errorf("the image keeps the setup's defaults: %q", report.Env)
	}
}

func TestRestore(t *testing.T) {
	root, dir := t.TempDir(), upload(t, nil)
	restore := func(check, want string) {
		t.Helper()
		must(t, newLayout(root, dir).restore())
		if got := shell(t, dir, check); got != want {
			t.Errorf("%s: got %q, want %q", check, got, want)
		}
	}
	const script = "mkdir .venv out; rm other/a.c; for f in .venv/pyvenv.cfg lib/a.so config deps.txt; do echo $V >$f; done"
	b := newBuild(t, root, "V=1; touch old.so; echo 1 >$DATA/rc; "+script)
	t.Setenv("DATA", b.dataDir())
	b.mustRun(t)
	shell(t, dir, "mkdir -p .venv/bin; ! grep -r train "+b.builtDir)
	restore("test -L .venv -a -d out -a ! -L out -a ! -e other/a.c; cat .venv/* lib/a.so deps.txt $DATA/rc "+b.projectDir+"/train.py", "1 1 1 1 train")
	shell(t, dir, "echo mine | tee config out/model")
	restore("cat config", "mine")

	newBuild(t, root, "V=2; "+script).mustRun(t)
	restore("test ! -e old.so; cat .venv/* lib/a.so deps.txt config out/model", "2 2 2 mine mine")
}

func TestChangedHome(t *testing.T) {
	for script, want := range map[string]int{"touch ~/.rc": 1, "mkdir ~/.cache; touch ~/.cache/x": 0} {
		if got := newBuild(t, t.TempDir(), script).mustRun(t).ChangedDirs; len(got) != want {
			t.Errorf("%s: got %q", script, got)
		}
	}
}

func TestRestoreIsNotRecordedAfterFailedSync(t *testing.T) {
	root := t.TempDir()
	// Syncing fails because the working directory is missing. A manifest without outputs doesn't need it otherwise.
	l := newLayout(root, filepath.Join(t.TempDir(), "missing"))
	must(t, os.MkdirAll(filepath.Dir(l.manifestPath), 0o755))
	must(t, writeJSON(l.manifestPath, manifest{ID: "new"}))

	// A record from the first attempt would make the second one skip the sync and succeed.
	for attempt := 1; attempt <= 2; attempt++ {
		if err := l.restore(); err == nil {
			t.Errorf("attempt %d succeeded without a sync", attempt)
		}
		if exists(filepath.Join(l.dataDir(), ".berth-setup.json")) {
			t.Errorf("attempt %d was recorded without a sync", attempt)
		}
	}
}

func TestUnreadableFileInPlaceOfAnOutputStays(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.Chmod(".", 0o777))
	must(t, os.WriteFile("out", []byte("mine"), 0))

	// Root can read any file, so let this thread access files as another user. It ends with the test.
	goruntime.LockOSThread()
	if os.Getuid() == 0 {
		must(t, unix.Setfsuid(65534))
		defer unix.Setfsuid(0) //nolint:errcheck // the call never reports an error
	}

	layout{}.removeObsolete(&manifest{Outputs: []output{{Path: []byte("out"), Kind: kindDirectory}}}, &manifest{})
	if !exists("out") {
		t.Error("the user's file was deleted")
	}
}
