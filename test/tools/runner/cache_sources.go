package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// The runner's cache skips a package whose inputs haven't changed since it last passed. This file works out which
// source files are among those inputs, from the import graph and by searching the test code.

// buildsProgram matches test code that calls "go build" or "go run", or the go command with computed arguments.
var buildsProgram = regexp.MustCompile(`"go", ("build"|"run"|\w)`)

// runsScript matches test code that runs a shell script, which may read any file.
var runsScript = regexp.MustCompile(`exec\.Command.*\.sh\b`)

// sharedPaths affect every test: they set the versions of libraries and containerd, and how tests are built and run.
var sharedPaths = []string{"go.mod", "go.sum", "Makefile", "web/package-lock.json", "test/tools/runner"}

// sources holds the module's packages, keyed by directory.
type sources struct {
	root     string
	packages map[string]listedPackage
}

// listedPackage holds the fields that the cache needs from "go list -json". listSources rewrites Imports and
// TestImports to directories in this module, and merges XTestImports into TestImports. File names are relative to the
// package.
type listedPackage struct {
	ImportPath, Name                                                      string
	Module                                                                struct{ Path string }
	Imports, TestImports, XTestImports                                    []string
	GoFiles, CgoFiles, IgnoredGoFiles, CFiles, HFiles, SFiles, EmbedFiles []string
	TestGoFiles, XTestGoFiles                                             []string
}

// listSources runs "go list" to find the module's packages.
func (r *runner) listSources() (sources, error) {
	// Ask only for the fields we need. Otherwise go list hashes every library to find out which packages are stale.
	listing, err := r.output("go", "list", "-e", "-json="+fieldNames[listedPackage](), "./...")
	if err != nil {
		return sources{}, err
	}

	module := sources{root: r.dir, packages: map[string]listedPackage{}}
	decoder := json.NewDecoder(strings.NewReader(listing))
	for decoder.More() {
		var p listedPackage
		if err := decoder.Decode(&p); err != nil {
			return sources{}, fmt.Errorf("read the output of go list: %w", err)
		}

		prefix := p.Module.Path + "/"
		p.Imports = ownImports(prefix, p.Imports)
		p.TestImports = ownImports(prefix, append(p.TestImports, p.XTestImports...))
		module.packages[strings.TrimPrefix(p.ImportPath, prefix)] = p
	}
	return module, nil
}

// fieldNames returns the names of a struct's fields, separated by commas.
func fieldNames[T any]() string {
	var names []string
	for field := range reflect.TypeFor[T]().Fields() {
		names = append(names, field.Name)
	}
	return strings.Join(names, ",")
}

// ownImports returns the directories of the imports that start with the module's prefix.
func ownImports(prefix string, imports []string) (dirs []string) {
	for _, imported := range imports {
		if dir, ok := strings.CutPrefix(imported, prefix); ok {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// withImports returns the given packages and everything that they import, directly or indirectly.
func (s sources) withImports(dirs ...string) []string {
	used := map[string]bool{}
	var visit func(dirs []string)
	visit = func(dirs []string) {
		for _, dir := range dirs {
			if !used[dir] {
				used[dir] = true
				visit(s.packages[dir].Imports)
			}
		}
	}

	visit(dirs)
	return slices.Collect(maps.Keys(used))
}

// paths returns the inputs that are known before a package's tests run: its directory, the paths that its test code
// names, and the sources of its test binary. If the tests build any program, the sources of every program in the module
// count too.
func (s sources) paths(pkg string) []string {
	direct := append([]string{pkg}, s.packages[pkg].TestImports...)
	used := s.withImports(direct...)
	code := s.readTestCode(pkg, used)
	if runsScript.MatchString(code) {
		return []string{"."} // a script may read any file
	}

	paths := slices.Concat([]string{pkg}, sharedPaths, namedPaths(s.root, pkg, code))
	if buildsProgram.MatchString(code) {
		for dir, p := range s.packages {
			if p.Name == "main" {
				used = append(used, dir)
			}
		}
	}

	for _, dir := range s.withImports(used...) {
		p := s.packages[dir]
		files := inDir(dir, p.GoFiles, p.CgoFiles, p.IgnoredGoFiles, p.CFiles, p.HFiles, p.SFiles, p.EmbedFiles)
		paths = append(paths, files...)
	}
	return paths
}

// readTestCode returns the concatenated source of a package's tests and of the test helper packages listed in used.
func (s sources) readTestCode(pkg string, used []string) string {
	files := inDir(pkg, s.packages[pkg].TestGoFiles, s.packages[pkg].XTestGoFiles)
	for _, dir := range used {
		if isTestSupport(dir) {
			files = append(files, inDir(dir, s.packages[dir].GoFiles)...)
		}
	}

	var code strings.Builder
	for _, file := range files {
		source, _ := os.ReadFile(path.Join(s.root, file)) // a missing file changes the checksum anyway
		code.Write(source)
	}
	return code.String()
}

// isTestSupport reports whether the package in dir is a test helper.
func isTestSupport(dir string) bool {
	return strings.HasPrefix(dir, "test/") || strings.HasSuffix(dir, "test")
}

// inDir joins dir to every name in the given lists.
func inDir(dir string, names ...[]string) (paths []string) {
	for _, name := range slices.Concat(names...) {
		paths = append(paths, path.Join(dir, name))
	}
	return paths
}
