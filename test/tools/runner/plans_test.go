package main

import (
	"os"
	"strings"
	"testing"

	"berth/test/support/tier"
)

// TestTiersRunTheirTests runs a module with a test in each tier. Each test notes its seed and its size in a file.
func TestTiersRunTheirTests(t *testing.T) {
	tier.Gate(t)
	t.Setenv("RAPID_SEED", "")
	tr := newTrial(t, "x", `
		func note(t *testing.T) {
			before, _ := os.ReadFile("ran")
			size := map[bool]string{true: "short", false: "long"}[testing.Short()]
			os.WriteFile("ran", append(before, t.Name()+" "+size+" seed="+os.Getenv("RAPID_SEED")+";"...), 0o600)
		}
		func TestA(t *testing.T)    { note(t) }
		func TestAB(t *testing.T)   { tier.MainPath(t); note(t) }
		func TestGate(t *testing.T) { tier.Gate(t); note(t) }
		func TestHost(t *testing.T) { tier.Full(t, "hosts"); note(t) }
		func TestGPU(t *testing.T)  { tier.Full(t, "gpus"); need.That(t, false, "no GPU") }`)
	for want, run := range map[string]step{
		"TestA long seed=;TestAB long seed=;TestGate long seed=;": script("go test -count=1 -vet=off ./x"),

		"TestA short seed=1;":    tests(gateBatch(unit)),
		"TestAB short seed=1;":   tests(gateBatch(mainPath)),
		"TestGate short seed=1;": tests(gateBatch(gate)),
		"TestHost long seed=;":   func(r *runner) { r.runAreas(areas, []string{"hosts", "gpus"}) },
	} {
		os.Remove(tr.dir + "/x/ran")
		run(tr.runner)
		if got, err := os.ReadFile(tr.dir + "/x/ran"); string(got) != want {
			t.Errorf("got %q (%v), want %q", got, err, want)
		}
	}
	tr.wantSummary(false, "area hosts      commit unknown  ok", "area gpus       commit unknown  FAILED", "4 passed, 1 failed")
	if err := tr.runAreas(areas, []string{"host"}); err == nil || !strings.Contains(err.Error(), "hosts, link, gpus") {
		t.Errorf("an unknown area: %v", err)
	}
}

// TestPlainGoTest checks that "go test" runs each test of a package, or reports it as skipped and says what to do.
func TestPlainGoTest(t *testing.T) {
	tier.Gate(t)

	const twoTests = `func TestA(*testing.T) {}; func TestB(*testing.T) {}; `
	const command = "To run it: go test berth/x -run '^TestB$'"
	for _, c := range []struct {
		name, inTestMain, run string
		want                  []string
	}{
		{"main path", `tier.MainPath(m)`, "", []string{"--- PASS: TestA", "--- PASS: TestB"}},
		{"gate", `tier.Gate(m)`, "", []string{"--- PASS: TestA", "--- PASS: TestB"}},
		{"area", `tier.Full(m, "hosts"); panic("setup")`, "", []string{"--- SKIP: TestA", "--- SKIP: TestB", "this suite is slow", command}},
		{"selected", `tier.Full(m, "hosts")`, "^TestB$", []string{"--- PASS: TestB"}},
		{"containers", `need.Containers(m); panic("setup")`, "", []string{"--- SKIP: TestA", "--- SKIP: TestB", command}},
		{"missing program", `need.Programs(m, "no-such"); panic("setup")`, ".", []string{"--- SKIP: TestA", "no-such is missing: install it"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			tr := newTrial(t, "x", twoTests+"func TestMain(m *testing.M) { "+c.inTestMain+"; m.Run() }")

			output, err := tr.command("go", "test", "-v", "-vet=off", "-run="+c.run, "./x").CombinedOutput()
			if err != nil || strings.Contains(string(output), "no tests to run") {
				t.Fatalf("%v:\n%s", err, output)
			}

			for _, want := range c.want {
				if !strings.Contains(string(output), want) {
					t.Errorf("no %q in:\n%s", want, output)
				}
			}
		})
	}
}
