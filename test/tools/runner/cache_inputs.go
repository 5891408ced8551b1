package main

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// The runner's cache skips a package whose inputs haven't changed since it last passed. This file finds the inputs
// other than source code: environment variables, and the files that the tests read.

// testVariable matches the environment variables that tests get in "make test": those for berth, the user's account,
// the Go and C toolchains, and downloads. TMPDIR is left out, because socket paths under it may be too long.
var testVariable = regexp.MustCompile(`^(BERTH_\w+|RAPID_\w+|PATH|HOME|USER|TZ|` +
	`C?GO\w+|CC|PKG_CONFIG\w*|LD_LIBRARY_PATH|SSL_CERT_\w+|(?i:\w+_proxy))=`)

// minimalEnv returns the variables in env that match testVariable, sorted. The cache can't tell which variables a child
// process reads, so tests get only this small set, and the whole set counts as an input.
func minimalEnv(env []string) []string {
	sorted := slices.Sorted(slices.Values(env))
	return slices.DeleteFunc(sorted, func(v string) bool { return !testVariable.MatchString(v) })
}

// readAccessLog reads the log that a test binary wrote for -test.testlogfile, and returns the paths it used inside the
// module at root. Package testing writes this log for Go's test cache, with one line per call: "open PATH",
// "stat PATH", "chdir PATH" or "getenv NAME".
func readAccessLog(file, root, pkg string) (paths []string, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}

	lines, ok := strings.CutPrefix(string(text), "# test log\n")
	if !ok {
		return nil, errors.New("unknown test log format")
	}

	dir := filepath.Join(root, pkg) // the test's working directory, which chdir changes
	for line := range strings.Lines(lines) {
		call, name, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		if call == "getenv" {
			continue
		}

		if !filepath.IsAbs(name) {
			name = filepath.Join(dir, name)
		}
		if call == "chdir" {
			dir = name
		}
		paths = appendIfInModule(paths, root, name)
	}

	slices.Sort(paths)
	return slices.Compact(paths), nil
}

// parentPath matches a relative path to something outside a package, such as ../../docs/examples.
var parentPath = regexp.MustCompile(`\.\./(\.\./)*\.?\w[\w./-]*`)

// namedPaths returns the paths outside a package that appear literally in its test code. The access log misses such a
// path if a child process reads it, or if it is read before the first test starts.
func namedPaths(root, pkg, testCode string) (paths []string) {
	// Turn separate arguments to filepath.Join into a single path.
	joined := strings.ReplaceAll(testCode, `..", "`, "../")
	for _, name := range parentPath.FindAllString(joined, -1) {
		paths = appendIfInModule(paths, root, filepath.Join(root, pkg, name))
	}
	return paths
}

// appendIfInModule appends name to paths, relative to root, unless it's outside root.
func appendIfInModule(paths []string, root, name string) []string {
	relative, err := filepath.Rel(root, name)
	if err != nil || !filepath.IsLocal(relative) {
		return paths
	}
	return append(paths, relative)
}
