// Package runbooks embeds the emergency runbooks, so the client can list and print them offline.
package runbooks

import (
	"embed"
	"io/fs"
	"regexp"
	"slices"
	"strings"
)

//go:embed *.md
var pages embed.FS

// Runbook is one page.
type Runbook struct {
	Name  string   `json:"name"` // of the file, without .md
	Title string   `json:"title"`
	Codes []string `json:"codes,omitempty"` // of the warnings of berth status that the page is for
	Text  string   `json:"text"`            // Markdown
}

// codesMark ends the line that lists the codes of a runbook, each in backquotes.
const codesMark = " <!-- codes -->"

var code = regexp.MustCompile("`\\w+`")

// All returns the runbooks in the order of their names.
func All() (all []Runbook) {
	files, _ := fs.Glob(pages, "*.md") // embedded files have no errors
	for _, file := range files {
		text, _ := pages.ReadFile(file)
		heading, _, _ := strings.Cut(string(text), "\n")
		r := Runbook{
			Name:  strings.TrimSuffix(file, ".md"),
			Title: strings.TrimPrefix(heading, "# "),
			Text:  string(text),
		}

		if before, after, ok := strings.Cut(r.Text, codesMark); ok {
			line := before[strings.LastIndex(before, "\n")+1:]
			for _, quoted := range code.FindAllString(line, -1) {
				r.Codes = append(r.Codes, strings.Trim(quoted, "`"))
			}
			r.Text = before + after
		}
		all = append(all, r)
	}
	return all
}

// Find returns the runbook with a name, or the runbook for the code of a warning.
func Find(nameOrCode string) (Runbook, bool) {
	for _, r := range All() {
		if r.Name == nameOrCode || slices.Contains(r.Codes, nameOrCode) {
			return r, true
		}
	}
	return Runbook{}, false
}
