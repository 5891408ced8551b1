package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"berth/test/support/tier"
)

func (tr trial) write(name, text string) {
	tr.t.Helper()
	name = filepath.Join(tr.dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(text), 0o644)); err != nil {
		tr.t.Fatal(err)
	}
}

// reopenCache does what a new "make test" does first.
func (tr trial) reopenCache() {
	tr.t.Helper()
	var err error
	if tr.cache, err = tr.openCache(); err != nil {
		tr.t.Fatal(err)
	}
}

func (tr trial) runCached() {
	tr.t.Helper()
	tr.reopenCache()
	tr.result = result{}
	tr.runBatch(gateBatch(unit))
}

func (tr trial) isCached() bool {
	tr.t.Helper()
	tr.reopenCache()
	_, ok := tr.cache.lookup(gateBatch(unit), "x")
	return ok
}

// usesEverything is test code with one input of each kind.
const usesEverything = `package x
import ("os"; "os/exec"; "path/filepath"; _ "berth/direct"; _ "berth/test/support/programs")
var early, _ = os.ReadFile(filepath.Join("..", "early.md"))
func use() {
	up := filepath.Dir("../.")
	os.ReadFile(up + "/computed.md")
	os.Stat(up + "/absent.md")
	os.ReadDir(up + "/listed")
	if os.Getenv("COLOR") != "" { panic("got a variable that the cache ignores") }
	exec.Command("sh", "-c", "cat ../child.md testdata/a.txtar").Run()
	os.Chdir(os.TempDir())
	os.ReadFile(up + "/unread.md")
}`

func TestCacheNoticesEachInput(t *testing.T) {
	tier.Gate(t)
	tr := newTrial(t, "x", "func TestUse(*testing.T) { use() }")
	files := []struct {
		name, text string // no text: the file doesn't exist at first
		isInput    bool
	}{
		{"x/use_test.go", usesEverything, true},
		{"x/testdata/a.txtar", "a", true},
		{"direct/a.go", `package direct; import _ "berth/indirect"`, true},
		{"indirect/a.go", "package indirect; import _ \"embed\"\n//go:embed a.txt\nvar A string", true},
		{"indirect/a.txt", "a", true},
		{"test/support/programs/a.go", `package programs; var Build = []string{"go", "build"}`, true},
		{"cmd/berthd/a.go", `package main; import _ "berth/agent"`, true},
		{"cmd/berthd/tagged.go", "//go:build crashpoints\npackage main", true},
		{"agent/a.go", "package agent", true},
		{"early.md", "a", true},
		{"computed.md", "a", true},
		{"child.md", "a", true},
		{"absent.md", "", true},
		{"listed/new.md", "", true},
		{"linked/a.md", "a", true},
		{"../specs/a.json", "a", true},
		{"go.mod", "module berth\ngo 1.26", true},
		{"unread.md", "a", false},
		{"unused/a.go", "package unused", false},
		{"direct/a_test.go", "package direct", false},
	}
	for _, f := range files {
		if f.text != "" {
			tr.write(f.name, f.text)
		}
	}
	if err := errors.Join(os.Symlink("../../linked", tr.dir+"/x/testdata/link"), os.Symlink(".", tr.dir+"/linked/loop")); err != nil {
		t.Fatal(err)
	}
	env := slices.Clip(append(os.Environ(), "COLOR=red", "BERTH_DATA="+tr.dir+"/../specs"))
	tr.env = env
	tr.runCached()
	for _, f := range files {
		if tr.write(f.name, f.text+"\n// changed\n"); tr.isCached() == f.isInput {
			t.Errorf("after a change to %s, cached = %t", f.name, f.isInput)
		}
		if tr.write(f.name, f.text); f.text == "" {
			os.Remove(filepath.Join(tr.dir, f.name))
		}
	}
	for variable, isInput := range map[string]bool{"TZ=Asia/Tokyo": true, "BERTH_NEW=1": true, "SHAPE=round": false} {
		if tr.env = append(env, variable); tr.isCached() == isInput {
			t.Errorf("with %s, cached = %t", variable, isInput)
		}
	}
	tr.env = env
	tr.runCached()
	tr.wantSummary(true, "1 results came from the cache", "1 passed")

	file := tr.dir + "/build/result.json"
	if err := errors.Join(tr.save(file), tr.runGate(file)); err == nil || !strings.Contains(err.Error(), "includes cached results") {
		t.Errorf("the gate accepted a cached result: %v", err)
	}
}

func TestCacheAssumesThatScriptsReadEverything(t *testing.T) {
	tier.Gate(t)
	tr := newTrial(t, "x", "func TestUse(*testing.T) { use() }")
	tr.write("x/use_test.go", `package x; import "os/exec"; func use() { exec.Command("sh", "notes.sh").Run() }`)
	tr.write("x/notes.sh", "cd .. && cat CHANGELOG.md")
	if tr.runCached(); !tr.isCached() {
		t.Fatalf("not cached:\n%s", tr.output)
	}
	if tr.write("CHANGELOG.md", "new"); tr.isCached() {
		t.Error("still cached after a change to a file that only the script reads")
	}
}

func TestCacheKeepsOnlyCleanPasses(t *testing.T) {
	tier.Gate(t)
	for name, source := range map[string]string{
		"failure":             `func TestA(t *testing.T) { t.Fail() }`,
		"left out":            `func TestA(t *testing.T) { need.That(t, false, "no root") }`,
		"failure after tests": `func TestA(*testing.T) {}; func TestMain(m *testing.M) { m.Run(); os.Exit(1) }`,
		"edited and restored": `func TestA(*testing.T) { b, _ := os.ReadFile("x_test.go"); os.WriteFile("x_test.go", b, 0) }`,
	} {
		tr := newTrial(t, "x", source)
		if tr.runCached(); tr.isCached() {
			t.Errorf("%s: cached", name)
		}
	}
}
