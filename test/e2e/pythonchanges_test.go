package e2e

import (
	_ "embed"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	testdaemon "berth/test/support/daemon"
	"berth/test/support/tier"
)

//go:embed testdata/publish_packages.py
var publishPackagesScript string

//go:embed testdata/describe_environment.py
var describeEnvironmentScript string

// TestPythonChanges makes random changes to a project, and checks after each that a job gets the same environment as
// from a clean build. It uses the setups that berth init writes, with the real tools. It needs "make python-image".
func TestPythonChanges(t *testing.T) {
	tier.Full(t, "python")
	tier.Invariant(t)
	t.Parallel()

	seed, err := strconv.ParseUint(os.Getenv("BERTH_SEED"), 10, 64)
	if err != nil {
		seed = rand.Uint64()
	}
	t.Logf("to repeat these changes, set BERTH_SEED=%d", seed)

	// Users share no setups, so Bob's clean builds leave Anna's cache alone.
	d := newPythonDaemon(t)
	anna := d.newPerson("anna")
	bob := d.newPerson("bob")
	for _, p := range []*person{anna, bob} {
		p.sh("train", "berth up base --image python:3.14")
		p.must("exec", "base", "--", "python", "-c", publishPackagesScript, "/srv")
		p.must("image", "save", "base", labImage)
		p.must("rm", "base", "--yes", "--wait")
	}

	for i, tool := range labTools {
		t.Run(tool.name, func(sub *testing.T) {
			d.T = sub
			defer func() { d.T = t }()

			l := newLabRepo(tool, anna, rand.New(rand.NewPCG(seed, uint64(i))))
			l.describe(anna)
			for _, n := range l.random.Perm(len(labChanges))[:tool.steps] {
				change := labChanges[n]
				sub.Log(change.name)
				change.apply(l)
				l.compare(change, bob)
			}
		})
	}
}

// labImage is the Python image plus the packages from publish_packages.py.
const labImage = "lab"

// labTool is a package manager.
type labTool struct {
	name  string
	lock  string // the name of its lock file, or empty if it has none
	steps int    // the number of changes to try, which is low if a build is slow

	// manifests returns the files that declare the project's dependencies.
	manifests func(*labRepo) map[string]string
}

var labTools = []labTool{
	{name: "uv", lock: "uv.lock", steps: 8, manifests: func(l *labRepo) map[string]string {
		text := projectMetadata + "dependencies = [" + l.listRequirements("'%s==%s', ") + "'helper']\n" +
			setuptoolsBackend + "[tool.uv.sources]\nhelper = {path = 'helper'}\n"
		if l.otherSource {
			text += "[[tool.uv.index]]\nurl = 'file:///srv/other-index'\n"
		}
		return map[string]string{"pyproject.toml": text, ".python-version": l.python}
	}},
	{name: "pip", steps: 8, manifests: func(l *labRepo) map[string]string {
		text := l.listRequirements("%s==%s\n") + "./helper\n"
		if l.otherSource {
			text += "--extra-index-url file:///srv/other-index\n"
		}
		return map[string]string{"requirements.txt": text, ".python-version": l.python}
	}},
	{name: "conda", steps: 2, manifests: func(l *labRepo) map[string]string {
		text := "channels: [" + l.listChannels() + "]\n" +
			"dependencies: [" + l.listRequirements("%s=%s, ") + "python=" + l.python + ", pip, {pip: [./helper]}]\n"
		return map[string]string{"environment.yml": text}
	}},
	{name: "pixi", lock: "pixi.lock", steps: 4, manifests: func(l *labRepo) map[string]string {
		text := pixiWorkspace(l.listChannels()) + "helper = {path = 'helper'}\n" +
			"[dependencies]\npython = '" + l.python + ".*'\n" + l.listRequirements("%s = '%s.*'\n")
		return map[string]string{"pixi.toml": text}
	}},
}

// labRepo is a project with a package, C extensions, and a local dependency named helper.
type labRepo struct {
	tool   labTool
	owner  *person
	random *rand.Rand
	serial int // the last number that unique returned

	requirements map[string]string // versions, keyed by package
	otherSource  bool              // whether they come from the second index or channel
	python       string
	files        map[string]string // all but the manifests and berth.yaml

	setup    map[string]any // as berth init wrote it
	commands []any          // that follow its commands
	data     string         // the value of a top-level variable
}

func newLabRepo(tool labTool, owner *person, random *rand.Rand) *labRepo {
	l := &labRepo{
		tool:         tool,
		owner:        owner,
		random:       random,
		requirements: map[string]string{"alpha": "1", "beta": "1"},
		python:       "3.14",
		data:         "first",
		files: map[string]string{
			"describe.py":         describeEnvironmentScript,
			"src/lab/__init__.py": "",
			"src/lab/model.py":    "layers = 1",
			"helper/helper.py":    "BUILD = 'first'",
			"helper/setup.py":     "import setuptools\nsetuptools.setup(name='helper', py_modules=['helper'])",
			"setup.py": "from pathlib import Path\nfrom setuptools import *\n" +
				"extensions = [Extension('lab.' + c.stem, [str(c)]) for c in Path('c').glob('*.c')]\n" +
				"setup(name='lab', package_dir={'': 'src'}, packages=['lab'], ext_modules=extensions)",
		},
	}
	l.writeExtension("fast")
	l.appendCommand()

	l.writeSources(owner)
	var starter struct{ Setup any }
	if err := yaml.Unmarshal([]byte(owner.berth(tool.name, "init", "--print").Stdout), &starter); err != nil {
		owner.T.Fatal(err)
	}
	switch setup := starter.Setup.(type) {
	case map[string]any:
		l.setup = setup
	case []any:
		l.setup = map[string]any{"command": setup}
	default:
		owner.T.Fatalf("berth init wrote the setup %v", setup)
	}
	return l
}

// labChange is something that a user does to a project.
type labChange struct {
	name    string
	maxCost setupCost // if the setup is incremental
	apply   func(*labRepo)
}

// setupCost is how much of a setup had to run.
type setupCost int

const (
	noSetup setupCost = iota
	anUpdate
	aCleanBuild
)

// announceMode is the first command of every setup, for costOf.
const announceMode = `echo "mode: ${BERTH_SETUP_MODE:-clean}"`

func costOf(run testdaemon.Result) setupCost {
	switch {
	case strings.Contains(run.Stderr, "mode: clean"):
		return aCleanBuild
	case strings.Contains(run.Stderr, "mode: update"):
		return anUpdate
	}
	return noSetup
}

var labChanges = []labChange{
	{"add a requirement", anUpdate, func(l *labRepo) { l.requirements["gamma"] = l.pick("1", "2") }},
	{"remove a requirement", anUpdate, func(l *labRepo) { delete(l.requirements, l.pickRequirement()) }},
	{"pin another version", anUpdate, func(l *labRepo) { l.requirements[l.pickRequirement()] = "2" }},
	{"switch the index", aCleanBuild, func(l *labRepo) { l.otherSource = true }},
	{"switch the Python version", aCleanBuild, func(l *labRepo) { l.python = "3.11" }},
	{"edit a Python file", noSetup, func(l *labRepo) { l.files["src/lab/model.py"] = "layers = 2" }},
	{"add a Python file", anUpdate, func(l *labRepo) { l.files["src/lab/"+l.unique("module")+".py"] = "size = 1" }},
	{"add a C file", anUpdate, func(l *labRepo) { l.writeExtension(l.unique("extension")) }},
	{"edit a C file", anUpdate, func(l *labRepo) { l.writeExtension("fast") }},
	{"edit a local dependency", anUpdate, func(l *labRepo) { l.files["helper/helper.py"] = "BUILD = 'edited'" }},
	{"append a command", anUpdate, (*labRepo).appendCommand},
	{"remove a command", aCleanBuild, func(l *labRepo) { l.commands = l.commands[1:] }},
	{"change a variable", aCleanBuild, func(l *labRepo) { l.data = l.unique("data") }},
	{"keep the lock file", anUpdate, func(l *labRepo) {
		if l.tool.lock != "" {
			l.files[l.tool.lock] = l.run(l.owner, "--", "cat", l.tool.lock).Stdout
		}
	}},
	{"fix the last command", anUpdate, func(l *labRepo) {
		working := l.commands
		l.commands = append(slices.Clone(working), "false")
		l.wantFailure()

		l.commands = working
		l.appendCommand()
	}},
	{"fix a C file", anUpdate, func(l *labRepo) {
		l.files["c/fast.c"] = "#error " + l.unique("typo")
		l.wantFailure()
		l.writeExtension("fast")
	}},
}

func (l *labRepo) unique(prefix string) string {
	l.serial++
	return fmt.Sprint(prefix, l.serial)
}

func (l *labRepo) pick(choices ...string) string { return choices[l.random.IntN(len(choices))] }

func (l *labRepo) pickRequirement() string {
	return l.pick(slices.Sorted(maps.Keys(l.requirements))...)
}

// listRequirements formats the name and version of each requirement.
func (l *labRepo) listRequirements(format string) string {
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(l.requirements)) {
		fmt.Fprintf(&text, format, name, l.requirements[name])
	}
	return text.String()
}

func (l *labRepo) listChannels() string {
	if l.otherSource {
		return "'file:///srv/conda/other', " + offlineChannel
	}
	return offlineChannel
}

// writeExtension adds or replaces the source of a compiled module, whose docstring identifies this version.
func (l *labRepo) writeExtension(name string) {
	l.files["c/"+name+".c"] = strings.NewReplacer("fast", name, "first", l.unique("")).Replace(cExtension)
}

// appendCommand adds a command that leaves a trace in the image, in the project and in two variables.
func (l *labRepo) appendCommand() {
	const command = `echo "$DATA" | tee /opt/NOTE >NOTE && export NOTE="$DATA" PATH="$PATH:/NOTE"`
	l.commands = append(l.commands, strings.ReplaceAll(command, "NOTE", l.unique("note")))
}

// writeSources gives a person a fresh copy of the project, without berth.yaml.
func (l *labRepo) writeSources(p *person) {
	if err := os.RemoveAll(filepath.Join(p.home, l.tool.name)); err != nil {
		p.T.Fatal(err)
	}

	files := l.tool.manifests(l)
	maps.Copy(files, l.files)
	for name, text := range files {
		p.write(l.tool.name+"/"+name, text)
	}
}

// tryRun runs a job in the project's current state. args follow "berth run".
func (l *labRepo) tryRun(p *person, args ...string) testdaemon.Result {
	setup := maps.Clone(l.setup)
	setup["command"] = slices.Concat([]any{announceMode}, setup["command"].([]any), l.commands)
	env := map[string]string{"DATA": l.data}
	text, err := yaml.Marshal(map[string]any{"image": labImage, "env": env, "setup": setup})
	if err != nil {
		p.T.Fatal(err)
	}

	l.writeSources(p)
	p.write(l.tool.name+"/berth.yaml", string(text))
	return p.berth(l.tool.name, append([]string{"run", "--trust"}, args...)...)
}

// run is like tryRun, but the job must succeed.
func (l *labRepo) run(p *person, args ...string) testdaemon.Result {
	p.T.Helper()
	result := l.tryRun(p, args...)
	if result.Code != 0 {
		p.T.Fatalf("berth run %q exited with %d:\n%s%s", args, result.Code, result.Stderr, result.Stdout)
	}
	return result
}

func (l *labRepo) wantFailure() {
	if result := l.tryRun(l.owner, "--", "true"); result.Code == 0 {
		l.owner.T.Fatalf("a job ran although its setup is broken:\n%s", result.Stderr)
	}
}

// describe runs a job that prints its environment.
func (l *labRepo) describe(p *person, flags ...string) testdaemon.Result {
	p.T.Helper()
	return l.run(p, append(flags, "--", "python", "describe.py")...)
}

// compare checks that the owner's next job gets the same environment as another person's clean build.
func (l *labRepo) compare(change labChange, other *person) {
	t := l.owner.T
	cached := l.describe(l.owner)
	clean := l.describe(other, "--rebuild")
	wantText(t, clean.Stdout, "python "+l.python)
	equal(t, "the cost of --rebuild", costOf(clean), aCleanBuild)

	if cached.Stdout != clean.Stdout {
		t.Fatalf("the environment is stale\nonly in it: %q\nonly in a clean build: %q\n%s",
			linesNotIn(cached.Stdout, clean.Stdout), linesNotIn(clean.Stdout, cached.Stdout), cached.Stderr)
	}

	// If the lock file predates a switch of the index, any change may be the one that applies the switch.
	lock := l.files[l.tool.lock]
	switchPending := l.otherSource && lock != "" && !strings.Contains(lock, "/other")
	if l.setup["incremental"] == true && !switchPending && costOf(cached) > change.maxCost {
		t.Errorf("too much of the setup ran:\n%s", cached.Stderr)
	}
}

// linesNotIn returns the lines of text that other doesn't have.
func linesNotIn(text, other string) []string {
	otherLines := strings.Split(other, "\n")
	return slices.DeleteFunc(strings.Split(text, "\n"), func(line string) bool {
		return slices.Contains(otherLines, line)
	})
}
