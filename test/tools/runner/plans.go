package main

import (
	"fmt"
	goruntime "runtime"
	"slices"
	"strings"
	"time"
)

// This file defines what each of the runner's commands runs. "make test" runs the unit and main-path tiers. The gate is
// the set of checks that CI runs after that. "make test-full" runs the slow tests, which are divided into named areas.

// inTiers returns a filter that selects the tests in the given tiers or areas.
func inTiers(tiers ...string) func(test) bool {
	return func(t test) bool { return slices.Contains(tiers, t.tier) }
}

// gateBatch returns the batch that runs one tier: unit, mainPath or gate. All three use small test sizes (-short) and
// fixed random seeds.
func gateBatch(tier string) batch {
	// The timeout applies to each package. When it expires, Go prints where the test is stuck.
	timeout := "-test.timeout=6m"
	if tier == gate {
		timeout = "-test.timeout=15m"
	}

	return batch{
		name:          tier,
		selects:       inTiers(tier),
		flags:         []string{"-test.short", timeout},
		env:           []string{"RAPID_SEED=1"},
		rootless:      tier == unit,
		useMinimalEnv: tier != gate,
	}
}

// maxPackagesAtOnce limits the memory that tests use on a machine with many cores. Each package already uses all of
// the cores.
const maxPackagesAtOnce = 8

// runUnitTests runs the Go and web unit tests. It also turns on the cache, which the gate and the areas don't use.
func (r *runner) runUnitTests() {
	opened, err := r.openCache()
	if err != nil {
		opened = nil
		r.addNote("test cache unavailable: %v", err)
	}
	r.cache = opened

	// Run one more package than there are CPUs, because some tests wait for sockets and processes.
	b := gateBatch(unit)
	b.packagesAtOnce = min(goruntime.GOMAXPROCS(0)+1, maxPackagesAtOnce)
	r.runBatch(b)
	r.CPU += r.runScript("npm test --silent --prefix web")
}

// simrack is the package that tests whole clusters in simulated time.
const simrack = "test/simrack"

// isSmallRack reports whether t is one of the simulated-cluster tests that are small enough to be unit tests.
func isSmallRack(t test) bool { return t.pkg == simrack && t.tier == unit }

// gateSteps are the steps of the gate, in order.
var gateSteps = []step{
	script(`files=$(gofmt -l $(go list -f '{{.ImportPath}}/*.go' ./... | sed 's,^berth/,,')) && [[ -z $files ]] || ! echo "run make fmt:" $files`),
	script("env $GO_ENV go vet ./..."),
	script("make lint"),
	tests(batch{name: "simrack-race", selects: isSmallRack, flags: gateBatch(gate).flags, race: true}),
	tests(gateBatch(gate)),
	script("make cluster-demo"),
}

// runGate runs the gate's steps, and stops after the first one that fails. testResult is the file that "runner test"
// saved, or empty if there is none.
func (r *runner) runGate(testResult string) error {
	if testResult != "" {
		if err := r.load(testResult); err != nil {
			return err
		}
		if r.Cached > 0 {
			return fmt.Errorf("%s includes cached results: remove %s and run make test again", testResult, cacheDir)
		}
		r.CPU = 0 // "make test" has already reported its CPU time
	}

	if !r.passesGate() {
		return nil
	}
	for _, step := range gateSteps {
		step(r)
		if !r.passesGate() {
			break
		}
	}
	return nil
}

// passesGate reports whether the result so far passes the gate. It first turns skipped tests into failures, and reruns
// failed tests that could be flaky.
func (r *runner) passesGate() bool {
	r.failLeftOut()
	r.repeatFailed()
	return len(r.Failed) == 0
}

// area is a part of "make test-full". It runs the steps in before, the tests marked with its name, and then the steps
// in after.
type area struct {
	name          string
	before, after []step
}

// A step runs a script or a batch of tests, and records the outcome in the runner.
type step func(*runner)

// script returns a step that runs a line of bash.
func script(line string) step {
	return func(r *runner) { r.runScript(line) }
}

// tests returns a step that runs a batch of tests.
func tests(b batch) step {
	return func(r *runner) { r.runBatch(b) }
}

// jupyterImage builds the Jupyter image. It must run before the tests, because mmdebstrap has its own mount namespace,
// which would keep the volumes of running tests busy.
var jupyterImage = script("make jupyter-image")

// areas are the parts of "make test-full", in the order they run.
var areas = []area{
	{name: "hosts", after: []step{
		tests(batch{
			name:    "tcp",
			selects: func(t test) bool { return t.pkg == "cluster" && inTiers(unit, gate)(t) },
			flags:   []string{"-test.short", "-tcp"},
		}),
		tests(batch{
			name:    "churn",
			selects: func(t test) bool { return t.name == "TestChurnOfVolumes" },
			flags:   []string{"-churn=24h"},
		}),
	}},
	{name: "link"},
	{name: "gpus"},
	{name: "ui", before: []step{jupyterImage}},
	{name: "training"},
	{name: "python", before: []step{jupyterImage, script("make python-image")}},
	{name: "pytorch", before: []step{script("make python-image")}},
	{name: "services", before: []step{jupyterImage}},
	{name: "clients", before: []step{jupyterImage}, after: []step{
		// With BERTH_SPECS, which this area requires, these tests also validate their responses against the specs.
		tests(batch{
			name:    "specs",
			selects: func(t test) bool { return t.pkg == "api/dialects" && inTiers(unit, gate)(t) },
			flags:   []string{"-test.short"},
		}),
	}},
	{name: "random", after: []step{
		tests(batch{
			name:    "new-seeds",
			selects: func(t test) bool { return t.random && inTiers(unit, mainPath, gate)(t) },
		}),
		tests(batch{
			name:    "simrack",
			selects: func(t test) bool { return t.pkg == simrack && inTiers(unit, gate)(t) },
			flags:   []string{"-test.count=20", "-test.failfast"},
		}),
		(*runner).fuzz,
	}},
	{name: "year"},
	{name: "bench", after: []step{script("BERTH_BENCH_TINY=1 make bench")}},
	{name: "busy", after: []step{
		tests(batch{
			name:           "overload",
			selects:        inTiers(unit, mainPath, gate),
			flags:          []string{"-test.short"},
			packagesAtOnce: 7,
		}),
	}},
	{name: "race", before: []step{jupyterImage}, after: []step{
		tests(batch{
			name:           "race",
			selects:        isForRaceDetector,
			flags:          []string{"-test.short"},
			race:           true,
			packagesAtOnce: 2,
		}),
	}},
	{name: "package", after: []step{script("make vm-test")}},
	{name: "release", after: []step{
		script("make prepare-emulation release"),
		script("bash test/packages/clients.sh"),
		script("bash test/packages/chroot.sh bookworm"),
		script("bash test/packages/chroot.sh trixie"),
		script("bash test/packages/source.sh"),
		script("bash test/packages/arm64.sh"),
	}},
}

// isForRaceDetector reports whether to run a test with the race detector. It leaves out the slow tests that exercise
// little of berthd's own code, since the detector would have little to check.
func isForRaceDetector(t test) bool {
	if inTiers(unit, mainPath, gate, "ui", "clients")(t) || t.pkg == "cluster" {
		return true
	}
	return t.pkg == "test/e2e" && !inTiers("python", "pytorch", "services")(t)
}

// tortureAreas are the areas of "make torture": all the usual ones, and two more that take an hour each.
var tortureAreas = slices.Concat(areas, []area{
	{name: "vm-cluster", after: []step{script("make prepare-vm deb jupyter-image && go run ./test/vm -cluster")}},
	{name: "fleet", after: []step{
		script(`mkdir -p build/fleet && go test ./test/faults -run '^TestFleet$' -count=1 -timeout 90m -v -hosts 50 -duration 1h -logs "$PWD/build/fleet"`),
	}},
})

// fuzz gives each fuzz target 20,000 random inputs, or ten times as many in "make torture".
func (r *runner) fuzz() {
	for _, t := range r.tests {
		if strings.HasPrefix(t.name, "Fuzz") {
			const format = `go test ./%s -vet=off -run '^$' -fuzz '^%s$' -fuzztime 20000${BERTH_TORTURE:+0}x`
			r.runScript(fmt.Sprintf(format, t.pkg, t.name))
		}
	}
}

func findArea(available []area, name string) (area, error) {
	var names []string
	for _, a := range available {
		if a.name == name {
			return a, nil
		}
		names = append(names, a.name)
	}
	return area{}, fmt.Errorf("there is no area %q: choose one of %s", name, strings.Join(names, ", "))
}

// runAreas runs the named areas, or all of them if names is empty. It adds a line to the summary for each.
func (r *runner) runAreas(available []area, names []string) error {
	for _, name := range names {
		if _, err := findArea(available, name); err != nil {
			return err
		}
	}

	for _, a := range available {
		if len(names) == 0 || slices.Contains(names, a.name) {
			r.runArea(a)
		}
	}
	return nil
}

func (r *runner) runArea(a area) {
	start := time.Now()
	passedBefore := r.Passed
	failedBefore := len(r.Failed)

	// Look up the commit for the summary. A source archive has none, so fall back to "unknown" instead of failing.
	commit, _ := r.command("sh", "-c", "git describe --always --dirty || echo unknown").Output()

	marked := tests(batch{name: a.name, selects: inTiers(a.name)})
	for _, step := range slices.Concat(a.before, []step{marked}, a.after) {
		step(r)
	}
	r.failLeftOut()

	passed := r.Passed - passedBefore
	failed := len(r.Failed) - failedBefore
	verdict := "ok"
	if failed > 0 || r.ctx.Err() != nil {
		verdict = "FAILED"
	}
	r.addNote("area %-10s commit %s  %-6s %5d passed, %d failed in %s",
		a.name, strings.TrimSpace(string(commit)), verdict, passed, failed, time.Since(start).Round(time.Second))
}
