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
	Name  string   `json:"name"` // the file name without .md
	Title string   `json:"title"`
	Codes []string `json:"codes,omitempty"` // the `berth status` warnings that the page covers
	Text  string   `json:"text"`            // in Markdown
}

// codesMark marks the end of the line that lists a runbook's warning codes, each in backquotes.
const codesMark = " <!-- codes -->"

// quotedCode matches one warning code in backquotes.
var quotedCode = regexp.MustCompile("`\\w+`")

// All returns the runbooks, sorted by name.
func All() (all []Runbook) {
	files, _ := fs.Glob(pages, "*.md") // reading embedded files can't fail
	for _, file := range files {
		text, _ := pages.ReadFile(file)
		heading, _, _ := strings.Cut(string(text), "\n")
		r := Runbook{
			Name:  strings.TrimSuffix(file, ".md"),
			Title: strings.TrimPrefix(heading, "# "),
			Text:  string(text),
		}

		// Collect the warning codes, and remove the mark from the text.
		if before, after, ok := strings.Cut(r.Text, codesMark); ok {
			line := before[strings.LastIndex(before, "\n")+1:]
			for _, quoted := range quotedCode.FindAllString(line, -1) {
				r.Codes = append(r.Codes, strings.Trim(quoted, "`"))
			}
			r.Text = before + after
		}
		all = append(all, r)
	}
	return all
}

// Find returns the runbook that has the given name or covers the given warning code.
func Find(nameOrCode string) (Runbook, bool) {
	for _, r := range All() {
		if r.Name == nameOrCode || slices.Contains(r.Codes, nameOrCode) {
			return r, true
		}
	}
	return Runbook{}, false
}
