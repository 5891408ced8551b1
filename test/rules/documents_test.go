package rules

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// What a document can name: the target of a relative link, `file.go` or `folder/file.go`, and `folder.TestName`.
var (
	namedLink = regexp.MustCompile(`\]\(([^)#:]*)(?:#([^)]*))?\)`)
	namedFile = regexp.MustCompile("`([\\w/-]+\\.(?:go|tsx?|txtar))`")
	namedTest = regexp.MustCompile("`([a-z0-9/-]+)\\.(Test\\w+)`")
)

// checkDocuments reports links, source files and tests that a Markdown file names and that don't exist.
func checkDocuments(t *testing.T, fsys fs.FS) (problems []string) {
	paths := allPaths(t, fsys)
	testCode := map[string]string{} // by package
	for _, document := range paths {
		if path.Ext(document) != ".md" {
			continue
		}
		text := readMatching(t, fsys, document)
		check := func(pattern *regexp.Regexp, exists func(match []string) bool) {
			for _, match := range pattern.FindAllStringSubmatch(text, -1) {
				if !exists(match) {
					problems = append(problems, fmt.Sprintf("%s names %s, which doesn't exist", document, strings.Join(match[1:], ".")))
				}
			}
		}
		check(namedLink, func(m []string) bool {
			target := path.Join(path.Dir(document), cmp.Or(m[1], path.Base(document)))
			return slices.Contains(paths, target) && (m[2] == "" || path.Ext(target) != ".md" || hasAnchor(readMatching(t, fsys, target), m[2]))
		})
		check(namedFile, func(m []string) bool {
			suffix := "/" + m[1]
			return slices.ContainsFunc(paths, func(p string) bool { return p == m[1] || strings.HasSuffix(p, suffix) })
		})
		check(namedTest, func(m []string) bool {
			if testCode[m[1]] == "" {
				testCode[m[1]] = readMatching(t, fsys, m[1]+"/*_test.go")
			}
			return strings.Contains(testCode[m[1]], "func "+m[2]+"(")
		})
	}
	return problems
}

var (
	heading     = regexp.MustCompile(`(?m)^#+ (.*)$`)
	notInAnchor = regexp.MustCompile(`[^\w -]`)
)

// hasAnchor reports whether a document has a heading with an anchor, which is formed as GitHub does.
func hasAnchor(text, anchor string) bool {
	return slices.ContainsFunc(heading.FindAllStringSubmatch(text, -1), func(m []string) bool {
		return strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-") == anchor
	})
}

// allPaths returns the paths of all files and folders, except those that are built or downloaded.
func allPaths(t *testing.T, fsys fs.FS) (paths []string) {
	err := fs.WalkDir(fsys, ".", func(name string, _ fs.DirEntry, err error) error {
		if slices.Contains([]string{"bin", "build", "web/node_modules"}, name) {
			return fs.SkipDir
		}
		paths = append(paths, name)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

// readMatching returns the text of all files that match a pattern.
func readMatching(t *testing.T, fsys fs.FS, pattern string) string {
	names, err := fs.Glob(fsys, pattern)
	if err != nil {
		t.Fatal(err)
	}
	var all strings.Builder
	for _, name := range names {
		text, err := fs.ReadFile(fsys, name)
		if err != nil {
			t.Fatal(err)
		}
		all.Write(text)
	}
	return all.String()
}

func TestDocuments(t *testing.T) {
	for _, problem := range checkDocuments(t, os.DirFS(root)) {
		t.Error(problem)
	}
}

func TestDocumentRule(t *testing.T) {
	for text, want := range map[string]string{
		"[a](../gpu/mig.go#top) [b](https://example.com) `mig.go` `gpu/mig.go` `gpu.TestMIG`": "",
		"[a](gpu/mig.go)": "names gpu/mig.go",
		"# Why, then?\n[a](#why-then) [b](a.md#why)": "names a.md.why,",
		"`ig.go`":         "names ig.go",
		"`gpu.TestMI`":    "names gpu.TestMI",
		"`state.TestMIG`": "names state.TestMIG",
	} {
		fsys := fstest.MapFS{"docs/a.md": {Data: []byte(text)}, "gpu/mig.go": {}, "gpu/mig_test.go": {Data: []byte("func TestMIG(")}}
		expect(t, checkDocuments(t, fsys), want)
	}
}

// TestIndexHasAllPages requires that each page of docs can be found from the index of its folder, or of docs.
func TestIndexHasAllPages(t *testing.T) {
	fsys := os.DirFS(root)
	for _, page := range allPaths(t, fsys) {
		if !strings.HasPrefix(page, "docs/") || path.Ext(page) != ".md" || page == "docs/README.md" {
			continue
		}
		if !strings.Contains(readMatching(t, fsys, "docs/README.md"), "("+strings.TrimPrefix(page, "docs/")+")") &&
			!strings.Contains(readMatching(t, fsys, path.Dir(page)+"/README.md"), "("+path.Base(page)+")") {
			t.Errorf("no index has a link to %s", page)
		}
	}
}

// TestSecurityDocument requires that docs/internals/attacks.md names each attack of test/attacks.
func TestSecurityDocument(t *testing.T) {
	fsys := os.DirFS(root)
	text := readMatching(t, fsys, "docs/internals/attacks.md")
	for _, test := range regexp.MustCompile(`func (Test\w+)\(t `).FindAllStringSubmatch(readMatching(t, fsys, "test/attacks/*_test.go"), -1) {
		if !strings.Contains(text, "`test/attacks."+test[1]+"`") {
			t.Errorf("docs/internals/attacks.md doesn't say what test/attacks.%s attacks", test[1])
		}
	}
}

// TestDirectoriesAreListed keeps the two overviews of the source tree complete.
func TestDirectoriesAreListed(t *testing.T) {
	fsys := os.DirFS(root)
	for _, overview := range []struct{ dir, page, linkPrefix string }{
		{".", "docs/internals/architecture.md", "../../"},
		{"test", "test/README.md", ""},
	} {
		entries, err := fs.ReadDir(fsys, overview.dir)
		if err != nil {
			t.Fatal(err)
		}
		text := readMatching(t, fsys, overview.page)
		for _, entry := range entries {
			link := "](" + overview.linkPrefix + entry.Name() + ")"
			if dir := path.Join(overview.dir, entry.Name()); entry.IsDir() && !ignored(dir) && !strings.Contains(text, link) {
				t.Errorf("%s doesn't list the directory %s", overview.page, dir)
			}
		}
	}
}
