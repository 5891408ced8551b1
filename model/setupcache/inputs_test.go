package setupcache

import (
	"strings"
	"testing"
)

// treeOf returns an upload with the given space-separated files.
func treeOf(names string) Tree {
	tree := Tree{}
	for name := range strings.FieldsSeq(names) {
		unchanged := func() string { return "unchanged" }
		tree[name] = File{Version: unchanged, Stat: unchanged}
	}
	return tree
}

func TestWhichNewFilesRerunASetup(t *testing.T) {
	const project = "pyproject.toml train.py LICENSE data/a.txt wheels/a-1.whl " +
		"lab/__init__.py lab/version.py lab/model.py lab/tools/a.py csrc/a.cu bin/a.py"
	inputs := Inputs{
		Read:     []string{"pyproject.toml", "lab/version.py"},
		Listed:   []string{".", "lab", "lab/tools", "csrc", "bin", "wheels"},
		Probed:   append(ProjectFiles(), "bin/run_*.py", "csrc/*", "weights"),
		Patterns: []string{"named"},
	}

	for _, test := range []struct {
		file   string
		reruns bool
		why    string
	}{
		{"plot.py", false, "it's a top-level script"},
		{"lab/loss.py", false, "it's one more module"},
		{"bin/b.py", false, "it doesn't match the script's pattern"},
		{"data/b.json", false, "the directory wasn't listed"},
		{"README.md", false, "no installer searches for it"},
		{"figs/loss/a.png", false, "its new directory only has a figure"},
		{"csrc/data/a.npy", true, "every name in csrc matters"},
		{"csrc/b.cu", true, "every name in csrc matters"},
		{"lab/fast.pyx", true, "it's the first of its kind"},
		{"lab/tools/__init__.py", true, "it makes a package"},
		{"lab/layers/a.py", true, "its directory is new"},
		{"lab/setup.py", true, "it's a project file"},
		{"wheels/a-2.whl", true, "it may be a newer release"},
		{"Makefile", true, "it has no extension"},
		{"bin/run_b.py", true, "it matches the script's pattern"},
		{"weights/a.pt", true, "the script looked for its directory"},
		{"named/a.ipynb", true, "the user named its directory"},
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

// Earlier versions recorded too few inputs for a setup with a build script.
func TestEarlierRecordsDoNotMatch(t *testing.T) {
	earlier := Observation{
		Inputs: Inputs{Read: []string{"setup.py"}},
		Digest: "e353e76cb8e6baba75a89ee882cd1def09709032756a192ceb6bbca77eb80735",
	}
	if earlier.Inputs.Digest(treeOf("setup.py kernels/add_cuda.py")) == earlier.Digest {
		t.Error("the image is reused")
	}
}
