package main

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// inputs are what a package's tests use besides their source code.
type inputs struct {
	Paths     []string // relative to the module; a directory stands for everything below it
	Variables []string // names of environment variables
}

// readAccessLog returns the files and variables that a test binary used. Package testing writes this log for Go's test
// cache, with one line per call: "open PATH", "stat PATH", "chdir PATH" or "getenv NAME".
func readAccessLog(file, root, pkg string) (in inputs, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return inputs{}, err
	}
	lines, ok := strings.CutPrefix(string(text), "# test log\n")
	if !ok {
		return inputs{}, errors.New("unknown test log format")
	}
	dir := filepath.Join(root, pkg)
	for line := range strings.Lines(lines) {
		call, name, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		if call == "getenv" {
			in.Variables = append(in.Variables, name)
			continue
		}
		if !filepath.IsAbs(name) {
			name = filepath.Join(dir, name)
		}
		if call == "chdir" {
			dir = name
		}
		in.Paths = appendIfInModule(in.Paths, root, name)
	}
	slices.Sort(in.Paths)
	slices.Sort(in.Variables)
	return inputs{slices.Compact(in.Paths), slices.Compact(in.Variables)}, nil
}

// parentPath matches a path that leaves a package for a named place, such as ../../docs/examples.
var parentPath = regexp.MustCompile(`\.\./(\.\./)*\.?\w[\w./-]*`)

// namedPaths returns the paths outside a package that its test code spells out. The access log misses them if they're
// read by a child process, or before the first test starts.
func namedPaths(root, pkg, testCode string) (paths []string) {
	joined := strings.ReplaceAll(testCode, `..", "`, "../") // the arguments of filepath.Join
	for _, name := range parentPath.FindAllString(joined, -1) {
		paths = appendIfInModule(paths, root, filepath.Join(root, pkg, name))
	}
	return paths
}

func appendIfInModule(paths []string, root, name string) []string {
	if relative, err := filepath.Rel(root, name); err == nil && filepath.IsLocal(relative) {
		return append(paths, relative)
	}
	return paths
}
