package rules

import (
	"go/ast"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestNamesInRunScript checks that each test exists that test/run.sh names: a renamed test would no longer run with its
// full size.
func TestNamesInRunScript(t *testing.T) {
	script, err := os.ReadFile(filepath.Join(root, "test/run.sh"))
	if err != nil {
		t.Fatal(err)
	}
	source, err := load(os.DirFS(root))
	if err != nil {
		t.Fatal(err)
	}
	exists := map[string]bool{}
	for _, folder := range source.folders {
		for _, f := range folder.files {
			for _, declaration := range f.ast.Decls {
				if function, ok := declaration.(*ast.FuncDecl); ok && f.isTest() {
					exists[function.Name.Name] = true
				}
			}
		}
	}
	lists := regexp.MustCompile(`'\^Test\(([\w|]+)\)\$'`).FindAllSubmatch(script, -1)
	if len(lists) != 4 {
		t.Errorf("%d lists of tests, want 4", len(lists))
	}
	for _, list := range lists {
		for name := range strings.SplitSeq(string(list[1]), "|") {
			if !exists["Test"+name] {
				t.Errorf("test/run.sh: there is no test Test%s", name)
			}
		}
	}
}
