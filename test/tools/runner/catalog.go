package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

// A test's tier says when it runs. A test chooses its tier with a mark, which is a call such as tier.Gate(t) in its
// body. Besides these values, a tier can be the name of an area, which is one part of "make test-full".
const (
	unit     = "unit"      // runs in "make test"; the default for a test without a mark
	mainPath = "main-path" // runs in "make test", although it uses real containers, servers or child processes
	gate     = "gate"      // runs in CI, after "make test"
)

// test is a test function, a fuzz target or an example.
type test struct {
	pkg    string // directory, such as test/e2e
	name   string
	tier   string
	random bool // its file generates random cases, or does more work without -short
}

// testName matches the names that "go test" runs: a prefix that isn't followed by a lowercase letter.
var testName = regexp.MustCompile(`^(Test|Fuzz|Example)($|\P{Ll})`)

// findTests finds all of a module's tests, and reads their marks (see package tier) from the source. An invalid mark is
// an error.
func findTests(module fs.FS) (tests []test, err error) {
	err = fs.WalkDir(module, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && shouldSkipDir(name):
			return fs.SkipDir
		case !strings.HasSuffix(name, "_test.go"):
			return nil
		}

		found, err := readTests(module, name)
		tests = append(tests, found...)
		return err
	})

	// A test without a mark takes its tier from TestMain. If that has none either, it's a unit test.
	isTestMain := func(t test) bool { return t.name == "TestMain" }
	packageTiers := map[string]string{}
	for _, t := range tests {
		if isTestMain(t) {
			packageTiers[t.pkg] = t.tier
		}
	}

	for i, t := range tests {
		tests[i].tier = cmp.Or(t.tier, packageTiers[t.pkg], unit)
	}
	return slices.DeleteFunc(tests, isTestMain), err
}

// shouldSkipDir reports whether findTests should skip a directory, because it holds none of the module's packages.
func shouldSkipDir(dir string) bool {
	base := path.Base(dir)
	if dir == "build" || base == "testdata" || base == "node_modules" {
		return true
	}

	// The go command ignores these names too.
	hidden := base[0] == '.' && dir != "."
	return hidden || base[0] == '_'
}

// readTests returns the tests in a file, including TestMain. A test without a mark has an empty tier.
func readTests(module fs.FS, name string) (found []test, err error) {
	source, err := fs.ReadFile(module, name)
	if err != nil {
		return nil, err
	}

	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, name, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}

	// rapid is the library for property-based tests.
	random := bytes.Contains(source, []byte("rapid.")) || bytes.Contains(source, []byte("testing.Short()"))
	for _, declaration := range file.Decls {
		var body []ast.Stmt
		function, ok := declaration.(*ast.FuncDecl)
		isTest := ok && function.Recv == nil && function.Body != nil && testName.MatchString(function.Name.Name)
		if isTest {
			body = function.Body.List
		}

		// For anything but a test, body is empty, so readMark reports a mark in a helper as an error.
		tier, err := readMark(declaration, body)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", positions.Position(declaration.Pos()), err)
		}

		if isTest {
			found = append(found, test{pkg: path.Dir(name), name: function.Name.Name, tier: tier, random: random})
		}
	}
	return found, nil
}

// readMark returns the tier that a declaration is marked with, or "" if it has no mark. body holds the top-level
// statements of a test function. A second mark, or a mark anywhere but in body, is an error.
func readMark(declaration ast.Decl, body []ast.Stmt) (tier string, err error) {
	for node := range ast.Preorder(declaration) {
		statement, ok := node.(*ast.ExprStmt)
		if !ok {
			continue
		}

		markTier, err := tierOfCall(statement.X)
		if err != nil {
			return "", err
		}
		if markTier == "" {
			continue
		}

		if tier != "" || !slices.Contains(body, ast.Stmt(statement)) {
			return "", errors.New(
				"write one mark directly in the body of the test function, not in a helper, a subtest or a condition")
		}
		tier = markTier
	}
	return tier, nil
}

// tierOfCall returns the tier that a mark names, or "" if the expression isn't a mark.
func tierOfCall(expression ast.Expr) (string, error) {
	call, ok := expression.(*ast.CallExpr)
	if !ok || len(call.Args) == 0 {
		return "", nil
	}

	switch types.ExprString(call.Fun) {
	case "tier.MainPath":
		return mainPath, nil
	case "tier.Gate":
		return gate, nil
	case "tier.Full":
		literal := types.ExprString(call.Args[len(call.Args)-1])
		a, err := findArea(areas, strings.Trim(literal, `"`))
		return a.name, err
	}
	return "", nil
}
