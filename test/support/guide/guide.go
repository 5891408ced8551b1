// Package guide reads examples from the docs, so that tests run them as they're printed.
package guide

import (
	"os"
	"strings"
	"testing"
)

// Example returns the fenced code block that contains text, from the Markdown file at path. It fails the test unless
// exactly one block matches.
func Example(t *testing.T, path, text string) string {
	t.Helper()
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	var matches []string
	for _, block := range codeBlocks(string(page)) {
		if strings.Contains(block, text) {
			matches = append(matches, block)
		}
	}
	if len(matches) != 1 {
		t.Fatalf("%s has %d code blocks that contain %q, want 1", path, len(matches), text)
	}
	return matches[0]
}

// codeBlocks returns the contents of a page's fenced code blocks. If a block is indented, as it is inside a list item,
// the indentation is removed.
func codeBlocks(page string) []string {
	var (
		blocks  []string
		block   strings.Builder
		indent  string
		inBlock bool
	)
	for line := range strings.Lines(page) {
		text := strings.TrimLeft(line, " ")
		fence := strings.HasPrefix(text, "```")

		switch {
		case fence && inBlock:
			blocks = append(blocks, block.String())
			block.Reset()
			inBlock = false
		case fence:
			indent = strings.TrimSuffix(line, text)
			inBlock = true
		case inBlock:
			block.WriteString(strings.TrimPrefix(line, indent))
		}
	}
	return blocks
}
