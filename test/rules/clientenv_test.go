package rules

import (
	"go/ast"
	"go/types"
	"regexp"
	"slices"
	"strings"
)

var (
	// processState matches what uses the environment, the working directory or the streams of the process.
	processState = regexp.MustCompile(`^(os\.(\w+[eE]nv|Environ|User\w+Dir|Getwd|Chdir|Args|Exit|Std\w+)|filepath\.Abs|` +
		`exec\.(Command\w*|LookPath)|fmt\.Print\w*|local\.ProcessEnv)$`)
	// fileAccess matches the functions whose first argument is a path.
	fileAccess = regexp.MustCompile(`^(os\.(Open\w*|Create|Read\w+|WriteFile|Stat|Lstat|Mkdir|MkdirAll|Remove\w*|Rename|Chmod|DirFS)|` +
		`filepath\.(Glob|Walk\w*|EvalSymlinks)|durablefile\.\w+)$`)
)

// checkClientEnv requires that the CLI gets its environment and working directory from a local.Env. Tests run many
// commands in one process, where anything else would silently use the test's own.
func checkClientEnv(t *tree) (problems []string) {
	entryPoints := []string{"cmd/berth/main.go", "cmd/berth/cli/execute.go", "cmd/berth/local/env.go"}
	for _, d := range t.folders {
		takesAbsolutePaths := d.dir == "cmd/berth/folder" || d.dir == "cmd/berth/output"
		for _, f := range d.files {
			if !strings.HasPrefix(f.path, "cmd/berth/") || f.isTest() || slices.Contains(entryPoints, f.path) {
				continue
			}
			for node := range ast.Preorder(f.ast) {
				switch n := node.(type) {
				case *ast.SelectorExpr:
					if name := types.ExprString(n); processState.MatchString(name) {
						problems = append(problems, t.place(n)+": use cli.App or its Env instead of "+name)
					}
				case *ast.CallExpr:
					if !takesAbsolutePaths && fileAccess.MatchString(types.ExprString(n.Fun)) && !strings.Contains(types.ExprString(n), ".Path(") {
						problems = append(problems, t.place(n)+": resolve the path with Env.Path")
					}
				}
			}
		}
	}
	return problems
}
