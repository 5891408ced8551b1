// Package rules lints the source tree for allowed imports, state machine purity and pinned module versions. Each rule
// is a function from a source tree to its violations, so it can be tested against invalid trees too.
package rules

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
)

// root is the path from this package to the root of the module.
const root = "../.."

// tree has all Go files of a module, including files that build tags exclude.
type tree struct {
	fset    *token.FileSet
	folders []folder // sorted by dir
}

// folder has the files of one package and its tests.
type folder struct {
	dir   string // path relative to the root, with slashes; "." is the root
	files []file
}

type file struct {
	path string
	ast  *ast.File
}

func (f file) isTest() bool { return strings.HasSuffix(f.path, "_test.go") }

// load parses every Go file below fsys, except in the folders that Go ignores and in the
// Makefile's output folders.
func load(fsys fs.FS) (*tree, error) {
	t := &tree{fset: token.NewFileSet()}
	byDir := map[string][]file{}
	err := fs.WalkDir(fsys, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			if name != "." && ignored(name) {
				return fs.SkipDir
			}
			return nil
		}
		if path.Ext(name) != ".go" {
			return nil
		}
		f, err := t.parse(fsys, name)
		if err != nil {
			return err
		}
		dir := path.Dir(name)
		byDir[dir] = append(byDir[dir], f)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("load the source tree: %w", err)
	}
	for dir, files := range byDir {
		t.folders = append(t.folders, folder{dir: dir, files: files})
	}
	slices.SortFunc(t.folders, func(a, b folder) int { return strings.Compare(a.dir, b.dir) })
	return t, nil
}

func ignored(dir string) bool {
	base := path.Base(dir)
	return base == "testdata" || base[0] == '.' || base[0] == '_' || dir == "bin" || dir == "build"
}

func (t *tree) parse(fsys fs.FS, name string) (file, error) {
	source, err := fs.ReadFile(fsys, name)
	if err != nil {
		return file{}, err
	}
	parsed, err := parser.ParseFile(t.fset, name, source, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return file{}, err
	}
	return file{path: name, ast: parsed}, nil
}

// place returns the position of a node as file:line.
func (t *tree) place(node ast.Node) string {
	position := t.fset.Position(node.Pos())
	return fmt.Sprintf("%s:%d", position.Filename, position.Line)
}

// loadModule parses the module once for all tests.
var loadModule = sync.OnceValues(func() (*tree, error) { return load(os.DirFS(root)) })

// TestTree checks the module with every rule that needs no type information.
func TestTree(t *testing.T) {
	source, err := loadModule()
	if err != nil {
		t.Fatal(err)
	}
	rules := map[string]func(*tree) []string{
		"imports":         checkImports,
		"one formatter":   checkFormats,
		"independence":    checkIndependence,
		"adapters":        checkAdapters,
		"CLI environment": checkClientEnv,
		"test capacity":   checkTestCapacity,
		"import names":    checkImportNames,
		"package comment": checkPackageComments,
		"folder names":    checkFolderNames,
	}
	for name, check := range rules {
		t.Run(name, func(t *testing.T) {
			for _, problem := range check(source) {
				t.Error(problem)
			}
		})
	}
}
