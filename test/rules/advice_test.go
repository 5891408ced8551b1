package rules

import (
	"go/ast"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// deletesVolumes matches advice to delete the data directory, which has the volumes of all users of a host.
var deletesVolumes = regexp.MustCompile(`(?i)(delete|remove|clear|empty) (all |the )?(content|files)? ` +
	`?(of |in )?(its |the |an |a )?(data director|data_dir|\S*/var/lib/berth)|empty data director|rm -rf? \S*/var/lib/berth`)

// findDeletion skips the slow regular expression for the many texts that don't name the directory.
func findDeletion(text string) string {
	if lower := strings.ToLower(text); !strings.Contains(lower, "data") && !strings.Contains(lower, "/var/lib/berth") {
		return ""
	}
	return deletesVolumes.FindString(text)
}

// TestNoAdviceToDeleteVolumes checks all texts of the programs, the web page and the documents. Only a host that is
// given up may lose its volumes: after damage, berthd rejoin keeps them, and berthd clear --move-files moves them.
func TestNoAdviceToDeleteVolumes(t *testing.T) {
	for _, bad := range []string{"delete the content of /var/lib/berth",
		"start berthd with an empty data directory", "rm -r /var/lib/berth/*", "Clear their data directories"} {
		if findDeletion(strings.Replace(bad, "their ", "the ", 1)) == "" {
			t.Errorf("the rule doesn't find %q", bad)
		}
	}
	source, err := loadModule()
	if err != nil {
		t.Fatal(err)
	}
	check := func(place, text string) {
		// The chapter about the removal of berth itself is the exception.
		if found := findDeletion(text); found != "" && !strings.Contains(text, "`apt purge berth`") {
			t.Errorf("%s: %q loses the volumes of users: advise berthd rejoin or berthd clear --move-files", place, found)
		}
	}
	for _, f := range source.folders {
		for _, file := range f.files {
			if file.isTest() {
				continue
			}
			ast.Inspect(file.ast, func(n ast.Node) bool {
				if literal, ok := n.(*ast.BasicLit); ok && literal.Kind == token.STRING {
					text, _ := strconv.Unquote(literal.Value) // parsed already
					check(source.place(n), strings.Join(strings.Fields(text), " "))
				}
				return true
			})
		}
	}
	for _, pattern := range []string{"docs/*.md", "*/DESIGN.md", "README.md", "web/src/*.tsx", "web/src/*/*.tsx", "web/src/*/*/*.tsx"} {
		files, err := filepath.Glob(filepath.Join(root, pattern))
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: %d files, %v", pattern, len(files), err)
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for line := range strings.Lines(string(text)) {
				check(file, line)
			}
		}
	}
}
