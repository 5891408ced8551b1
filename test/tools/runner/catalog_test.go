package main

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// TestEachTestHasATier compares the tests that the runner finds with the test files that the go command knows. That a
// selected test really runs is checked in each run (readEvents).
func TestEachTestHasATier(t *testing.T) {
	module := os.DirFS("../../..")
	all, err := findTests(module) // refuses unknown areas
	if err != nil {
		t.Fatal(err)
	}
	isFound, counts := map[string]bool{}, map[string]int{}
	for _, test := range all {
		isFound[test.pkg+"."+test.name] = true
		counts[test.tier]++
	}
	const files = `{{range .TestGoFiles}}{{$.ImportPath}}/{{.}} {{end}}{{range .XTestGoFiles}}{{$.ImportPath}}/{{.}} {{end}}`
	listed, err := exec.Command("go", "list", "-find", "-f", files, "berth/...").Output()
	if err != nil {
		t.Fatal(err)
	}
	declaration, declared := regexp.MustCompile(`(?m)^func ((?:Test|Fuzz|Example)\w*)\((\w* ?\*testing\.[TF])?\)`), 0
	for file := range strings.FieldsSeq(string(listed)) {
		file = strings.TrimPrefix(file, "berth/")
		source, err := fs.ReadFile(module, file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range declaration.FindAllSubmatch(source, -1) {
			if declared++; !isFound[path.Dir(file)+"."+string(match[1])] {
				t.Errorf("%s: %s is in no tier", file, match[1])
			}
		}
	}
	if declared != len(all) || counts[unit] == 0 || counts[mainPath] == 0 || counts[gate] == 0 {
		t.Errorf("the go command knows %d tests, and the tiers have %d: %v", declared, len(all), counts)
	}
	if !slices.Contains(all, test{pkg: "runtime/containerd", name: "TestSuite", tier: mainPath}) {
		t.Error("make test doesn't test the real containerd")
	}

	for _, test := range all {
		isModel := test.name == "TestModel" && strings.HasPrefix(test.pkg, "cluster")
		if (isModel || test.pkg == "gpu/nvml") && !inTiers(unit, mainPath)(test) {
			t.Errorf("make test doesn't run %s.%s", test.pkg, test.name)
		}
	}
}

func TestMarks(t *testing.T) {
	for source, want := range map[string]string{
		`func TestA(t *T) {}; func FuzzB(f *F) {}; func Testify() {}`:                                      "[{x TestA unit false} {x FuzzB unit false}]",
		`func TestA(t *T) { tier.Full(t, "hosts"); rapid.Check() }`:                                        "[{x TestA hosts true}]",
		`func TestA(t *T) { tier.MainPath(t) }; func TestB(t *T) {}; func TestMain(m *M) { tier.Gate(m) }`: "[{x TestA main-path false} {x TestB gate false}]",

		`func TestA(t *T) { tier.Full(t, "host") }`:                   `x/x_test.go:1:12: there is no area "host"`,
		`func TestA(t *T) { tier.Gate(t); tier.MainPath(t) }`:         "write one mark",
		`func TestA(t *T) { t.Run("", func(t *T) { tier.Gate(t) }) }`: "write one mark",
		`func helper(t *T) { tier.Gate(t) }`:                          "write one mark",
	} {
		if got := fmt.Sprint(findTests(fstest.MapFS{"x/x_test.go": {Data: []byte("package x; " + source)}})); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", source, got, want)
		}
	}
}
