package rules

import (
	"fmt"
	"slices"
	"strings"
)

// checkPackageComments checks that each package has exactly one package comment.
func checkPackageComments(t *tree) []string {
	var problems []string
	for _, folder := range t.folders {
		var commented []string
		for _, f := range folder.files {
			text := f.ast.Doc.Text()
			if text == "" {
				continue
			}
			commented = append(commented, f.path)
			name := f.ast.Name.Name
			if name != "main" && !strings.HasPrefix(text, "Package "+name+" ") {
				problems = append(problems, fmt.Sprintf("%s: the package comment starts with \"Package %s \"", f.path, name))
			}
		}
		switch len(commented) {
		case 1:
		case 0:
			problems = append(problems, fmt.Sprintf("%s: no file has a package comment", folder.dir))
		default:
			problems = append(problems, fmt.Sprintf("%s: package comments in %s: keep one", folder.dir, strings.Join(commented, ", ")))
		}
	}
	return problems
}

// checkFolderNames refuses folder names that don't describe the content, such as "util".
func checkFolderNames(t *tree) []string {
	empty := []string{"util", "utils", "common", "helper", "helpers", "misc"}
	var problems []string
	for _, folder := range t.folders {
		for part := range strings.SplitSeq(folder.dir, "/") {
			if slices.Contains(empty, part) {
				problems = append(problems, fmt.Sprintf("%s: a folder called %s says nothing: name it after what it does", folder.dir, part))
			}
		}
	}
	return problems
}
