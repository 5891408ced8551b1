package rules

import (
	"go/ast"
	"regexp"
	"slices"
	"testing"
	"testing/fstest"
)

// privateFormat matches a format with the unit of a size or of money, and the layout of a time with the name of its zone.
var privateFormat = regexp.MustCompile(`%[.\d]*[dfgv] ?([KMGT]i?B|USD)($|[^/])|15:04[:.\d]* (UTC|MST)`)

// hasOwnFormats matches package words, tests, and the imitation of nvidia-smi.
var hasOwnFormats = regexp.MustCompile(`^(internal/words|daemon/demo/simhost|test)(/|$)|test$`)

// checkFormats finds sizes, amounts and times that are written without package words.
func checkFormats(t *tree) (problems []string) {
	for _, folder := range t.folders {
		if hasOwnFormats.MatchString(folder.dir) {
			continue
		}
		for _, f := range slices.DeleteFunc(slices.Clone(folder.files), file.isTest) {
			for n := range ast.Preorder(f.ast) {
				if literal, ok := n.(*ast.BasicLit); ok && privateFormat.MatchString(literal.Value) {
					problems = append(problems, t.place(n)+": write the value with a function of package words")
				}
			}
		}
	}
	return problems
}

func TestFormattingRule(t *testing.T) {
	for expression, want := range map[string]string{
		`fmt.Sprintf("%dMiB", n)`:    "package words",
		`fmt.Sprintf("%.2f USD", x)`: "package words",
		`at.Format("15:04 MST")`:     "package words",
		`fmt.Sprintf("%d GPUs", n)`:  "",
	} {
		source, err := load(fstest.MapFS{"state/a.go": {Data: []byte("package state; var _ = " + expression)}})
		if err != nil {
			t.Fatal(err)
		}
		expect(t, checkFormats(source), want)
	}
}
