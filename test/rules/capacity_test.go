package rules

import "go/ast"

// checkTestCapacity requires that only tests change the capacity of the state. A server that did would diverge from the
// others.
func checkTestCapacity(t *tree) (problems []string) {
	for _, d := range t.folders {
		for _, f := range d.files {
			if f.isTest() {
				continue
			}
			for node := range ast.Preorder(f.ast) {
				if n, ok := node.(*ast.SelectorExpr); ok && n.Sel.Name == "SetTestCapacity" {
					problems = append(problems, t.place(n)+": only tests may call SetTestCapacity")
				}
			}
		}
	}
	return problems
}
