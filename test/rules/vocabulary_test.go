package rules

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// secondWords has the words that berth doesn't use for a thing, each with the word of docs/reference/glossary.md.
var secondWords = []struct {
	pattern *regexp.Regexp
	example string
	remedy  string
}{
	{regexp.MustCompile(`(?i)\b(this|its|each|other|all|two|same|single|several) hosts?\b[ .,:;'](names?|keys?)?`), "on this host.", "node, or machine"},
	{regexp.MustCompile(`(?i)\bmembers? (\d|of (an?|its|the|this) (array|gang|sweep))|\b(array|gang)'s members`), "a member of the gang", "job, or rank"},
	{regexp.MustCompile(`(?i)\bGPU shares?\b|\bshare of (a|one|the) GPU`), "a share of a GPU", "fraction"},
	{regexp.MustCompile(`(?i)\byour disk\b|\bdisks? of (an |the )?(instance|job)`), "the disk of instance", "volume"},
}

var (
	// readByPeople matches the sources of the client, the page and the API, and the documents.
	readByPeople    = regexp.MustCompile(`^(README\.md|docs/.*\.md|packaging/(grafana|prometheus)/.*|web/src/.*\.tsx?|(api|cmd|model|state|scheduler|agent|metrics)/.*\.go)$`)
	notReadByPeople = regexp.MustCompile(`test(\.go|\.ts|/.*)?$|\.gen\.|^api/dialects/|^docs/reference/glossary`)
	commentLine     = regexp.MustCompile(`(?m)(^|\s)(//|/\*|\* ).*$`)
)

// findSecondWord returns the first use of a second word with its remedy, or an empty text. A host name and a host key
// are terms of networks.
func findSecondWord(text string) string {
	for _, word := range secondWords {
		for _, found := range word.pattern.FindAllString(text, -1) {
			if !strings.Contains(found, " name") && !strings.Contains(found, " key") {
				return found + ": say " + word.remedy
			}
		}
	}
	return ""
}

func TestOneWordForOneThing(t *testing.T) {
	for _, word := range secondWords {
		if findSecondWord(word.example) == "" {
			t.Errorf("the rule doesn't find %q", word.example)
		}
	}
	files := os.DirFS(root)
	for _, name := range allPaths(t, files) {
		if !readByPeople.MatchString(name) || notReadByPeople.MatchString(name) {
			continue
		}
		content, err := fs.ReadFile(files, name)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(content)) {
			if !hasAnyOf(line, "host", "ember", "hare", "disk") { // much faster than the patterns
				continue
			}
			if !strings.HasSuffix(name, ".md") {
				line = commentLine.ReplaceAllString(line, "")
			}
			if problem := findSecondWord(line); problem != "" {
				t.Errorf("%s: %s", name, problem)
			}
		}
	}
}

func hasAnyOf(text string, parts ...string) bool {
	return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(text, part) })
}
