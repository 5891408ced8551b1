package rules

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"strings"
	"testing"

	"berth/test/support/need"
	"berth/test/support/tier"
)

// TestClientForWindows builds the client as a release does.
func TestClientForWindows(t *testing.T) {
	tier.Gate(t)
	need.Programs(t, "make")
	build := exec.Command("make", "build-windows-amd64")
	build.Dir = root
	if output, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: a call of Unix needs a sibling for Windows, as in internal/platform\n%s", err, output)
	}
}

// TestClientForMacOS checks the types of the client with the source files for macOS. A build takes 30 times as long.
func TestClientForMacOS(t *testing.T) {
	tier.Gate(t)
	list := exec.Command("go", "list", "-deps", "-f", "{{.ImportPath}}{{range .GoFiles}}\t{{$.Dir}}/{{.}}{{end}}", "./cmd/berth")
	list.Dir, list.Stderr, list.Env = root, t.Output(), append(os.Environ(), "GOOS=darwin", "GOARCH=arm64", "CGO_ENABLED=0")
	output, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	fset, checked := token.NewFileSet(), checkedPackages{}
	for line := range strings.Lines(string(output)) { // each package comes after its imports
		pkg, names, _ := strings.Cut(strings.TrimSpace(line), "\t")
		if pkg == "unsafe" {
			checked[pkg] = types.Unsafe
			continue
		}
		var files []*ast.File
		for name := range strings.SplitSeq(names, "\t") {
			parsed, err := parser.ParseFile(fset, name, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, parsed)
		}
		config := types.Config{Importer: checked, IgnoreFuncBodies: !strings.HasPrefix(pkg, module)}
		if checked[pkg], err = config.Check(pkg, fset, files, nil); err != nil {
			t.Fatalf("%v: a call of Linux needs a file _linux.go and a sibling _other.go", err)
		}
	}
}

// checkedPackages is a types.Importer.
type checkedPackages map[string]*types.Package

func (c checkedPackages) Import(path string) (*types.Package, error) {
	return cmp.Or(c[path], c["vendor/"+path]), nil // the standard library has its own copies of some modules
}
