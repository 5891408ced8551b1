package rules

import (
	"go/ast"
	"go/types"
	"os"
	"slices"
	"testing"
	"testing/fstest"
)

// checkAttacks reports the tests that a page names and that don't call tier.Invariant. The gate would retry them, and
// so miss an attack that succeeds only now and then.
func checkAttacks(source *tree, page string) (problems []string) {
	attacks := map[string]bool{}
	for _, match := range namedTest.FindAllStringSubmatch(page, -1) {
		attacks[match[1]+"."+match[2]] = true
	}

	for _, folder := range source.folders {
		for _, f := range folder.files {
			for _, declaration := range f.ast.Decls {
				test, ok := declaration.(*ast.FuncDecl)
				if !ok || !attacks[folder.dir+"."+test.Name.Name] {
					continue
				}
				if !slices.ContainsFunc(test.Body.List, isInvariantMark) {
					problems = append(problems, source.place(test)+": "+test.Name.Name+" is an attack test: start it with tier.Invariant(t)")
				}
			}
		}
	}
	return problems
}

func isInvariantMark(statement ast.Stmt) bool {
	call, ok := statement.(*ast.ExprStmt)
	return ok && types.ExprString(call.X) == "tier.Invariant(t)"
}

func TestAttacksAreInvariants(t *testing.T) {
	source, err := loadModule()
	if err != nil {
		t.Fatal(err)
	}

	page := readMatching(t, os.DirFS(root), "docs/internals/attacks.md")
	for _, problem := range checkAttacks(source, page) {
		t.Error(problem)
	}
}

func TestAttackRule(t *testing.T) {
	for code, want := range map[string]string{
		`func TestAttack(t *T) { tier.Invariant(t) }`:                            "",
		`func TestOther(t *T) {}`:                                                "",
		`func TestAttack(t *T) {}`:                                               "TestAttack is an attack test",
		`func TestAttack(t *T) { t.Run("a", func(t *T) { tier.Invariant(t) }) }`: "TestAttack is an attack test",
	} {
		source, err := load(fstest.MapFS{"agent/a_test.go": {Data: []byte("package agent; " + code)}})
		if err != nil {
			t.Fatal(err)
		}
		expect(t, checkAttacks(source, "`agent.TestAttack`"), want)
	}
}
