package rules

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
)

const subjectsDocument = "state/DESIGN.md"

var (
	subjectHeading = regexp.MustCompile("(?m)^## `([a-z]+)`")
	namedBySubject = regexp.MustCompile(`^(?:state|model|state/testdata/transcripts)/([^/_]+)[^/]*\.(?:go|txt)$`)
)

// checkSubjects requires the file names in state and model to match the sections of subjectsDocument.
func checkSubjects(t *testing.T, fsys fs.FS) (problems []string) {
	hasFile := map[string]bool{}
	for _, match := range subjectHeading.FindAllStringSubmatch(readMatching(t, fsys, subjectsDocument), -1) {
		hasFile[match[1]] = false
	}
	for _, name := range allPaths(t, fsys) {
		match := namedBySubject.FindStringSubmatch(name)
		if match == nil || path.Base(name) == "doc.go" {
			continue
		}
		if _, isSubject := hasFile[match[1]]; isSubject {
			hasFile[match[1]] = true
		} else {
			problems = append(problems, fmt.Sprintf("%s: name must start with a subject from %s, as in volume_move.go", name, subjectsDocument))
		}
	}
	for subject, ok := range hasFile {
		if !ok {
			problems = append(problems, fmt.Sprintf("%s: subject %s has no files", subjectsDocument, subject))
		}
	}
	return problems
}

func TestSubjects(t *testing.T) {
	for _, problem := range checkSubjects(t, os.DirFS(root)) {
		t.Error(problem)
	}
}

func TestSubjectRule(t *testing.T) {
	for names, want := range map[string]string{
		"state/node.go model/node_drain_test.go model/doc.go state/fit/gang.go": "",

		"state/nodedrain.go":                   "nodedrain.go: name must start",
		"model/drain_node_test.go":             "drain_node_test.go: name must start",
		"state/testdata/transcripts/drain.txt": "drain.txt: name must start",
		"agent/node.go":                        "subject node has no files",
	} {
		fsys := fstest.MapFS{subjectsDocument: {Data: []byte("## `node`\nSee `drain`.\n")}}
		for name := range strings.FieldsSeq(names) {
			fsys[name] = &fstest.MapFile{}
		}
		expect(t, checkSubjects(t, fsys), want)
	}
}
