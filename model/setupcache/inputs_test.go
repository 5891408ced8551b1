package setupcache

import (
	"strings"
	"testing"
)

// treeOf returns an upload with the given space-separated files.
func treeOf(names string) Tree {
	tree := Tree{}
	for name := range strings.FieldsSeq(names) {
		tree[name] = func() string { return "unchanged" }
	}
	return tree
}

func TestWhichNewFilesRerunASetup(t *testing.T) {
	const project = "setup.py requirements.txt notes.txt train.py LICENSE data/a.txt " +
		"lab/__init__.py lab/version.py lab/model.py lab/tools/a.py csrc/a.cu csrc/old.cu bin/a.py " +
		"stub/__init__.py"
	inputs := Inputs{
		Read:   []string{"setup.py", "requirements.txt", "lab/version.py", "csrc/a.cu", "stub/__init__.py"},
		Listed: []string{".", "lab", "lab/tools", "csrc", "bin", "stub"},
		Probed: append(ProjectFiles(), "bin/run_*.py"),
	}

	for _, test := range []struct {
		file   string
		reruns bool
		why    string
	}{
		{"plot.py", false, "setup.py was read by its name"},
		{"lab/loss.py", false, "version.py was read by its name"},
		{"bin/b.py", false, "it doesn't match the script's pattern"},
		{"data/b.json", false, "the directory wasn't listed"},
		{"README.md", false, "no build tool searches for it"},
		{"figs/loss/a.png", false, "its new directory only has a figure"},
		{"csrc/data/a.npy", true, "the setup may be copying csrc"},
		{"csrc/b.cu", true, "another .cu file was compiled"},
		{"lab/fast.pyx", true, "it's the first of its kind"},
		{"lab/tools/__init__.py", true, "it makes a package"},
		{"lab/layers/a.py", true, "its directory is new"},
		{"lab/setup.py", true, "it's a project file"},
		{"requirements-dev.txt", true, "a script may install requirements*.txt"},
		{"Makefile", true, "it has no extension"},
		{"bin/run_b.py", true, "it matches the script's pattern"},
		{"stub/a.py", true, "every .py file there was read"},
	} {
		reruns := inputs.Digest(treeOf(project+" "+test.file)) != inputs.Digest(treeOf(project))
		if reruns != test.reruns {
			t.Errorf("%s: reruns is %t, although %s", test.file, reruns, test.why)
		}
	}
}

func TestRemovingAFileThatWasReadRerunsASetup(t *testing.T) {
	inputs := Inputs{Read: []string{"a.cu", "b.cu"}, Listed: []string{"."}}
	if inputs.Digest(treeOf("a.cu b.cu")) == inputs.Digest(treeOf("a.cu")) {
		t.Error("the digest is the same")
	}
}

func TestDocumentsThatRerunASetup(t *testing.T) {
	const project = "berth.yaml README.md CHANGES.rst train.py"
	readme := Inputs{Listed: []string{"."}, Read: []string{"README.md"}}
	if readme.Digest(treeOf(project+" NOTES.md")) != readme.Digest(treeOf(project)) {
		t.Error("a new note reruns a setup that has read the README")
	}

	for file, inputs := range map[string]Inputs{
		"NEWS.rst":      {Listed: []string{"."}, Read: []string{"CHANGES.rst"}},
		"copied.png":    {Listed: []string{"."}, Read: strings.Fields(project)},
		"weights/a.pt":  {Probed: []string{"weights"}},
		"data/a.csv":    {Probed: []string{"**/*.csv"}},
		"named/a.ipynb": {Patterns: []string{"named"}},
	} {
		if inputs.Digest(treeOf(project+" "+file)) == inputs.Digest(treeOf(project)) {
			t.Errorf("%s doesn't rerun a setup with %+v", file, inputs)
		}
	}
}

func TestFirstScriptOnlyRerunsASetupThatReadsScripts(t *testing.T) {
	const project = "setup.py install.sh lab/__init__.py"
	inputs := Inputs{Listed: []string{".", "lab"}, Read: []string{"setup.py", "install.sh"}}
	for file, want := range map[string]bool{"train.py": false, ".berthignore": false, "patch.sh": true, "lab/a.sh": true} {
		if reruns := inputs.Digest(treeOf(project+" "+file)) != inputs.Digest(treeOf(project)); reruns != want {
			t.Errorf("%s: reruns is %t", file, reruns)
		}
	}
}
