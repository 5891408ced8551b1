// Package tomledit changes one setting in a TOML file, and keeps the file's comments and layout.
package tomledit

import (
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
)

// Set returns text with a setting changed or added. path is a key at the top, or TABLE.KEY.
//
// TOML has many ways to write the same thing. So Set doesn't interpret the text, but tries the plausible edits until
// one of them changes that setting and nothing else.
func Set(text, path string, value any) (string, error) {
	// Work out what the edited file has to decode to.
	want := map[string]any{}
	if err := toml.Unmarshal([]byte(text), &want); err != nil {
		return "", err
	}

	table := ""
	key := path
	section := want
	if before, after, nested := strings.Cut(path, "."); nested {
		table = before
		key = after
		section, _ = want[table].(map[string]any)
		if section == nil {
			section = map[string]any{}
			want[table] = section
		}
	}
	section[key] = value

	line, err := toml.Marshal(map[string]any{key: value})
	if err != nil {
		return "", err
	}

	for edited := range edits(text, table, key, string(line)) {
		var got map[string]any
		if toml.Unmarshal([]byte(edited), &got) == nil && reflect.DeepEqual(got, want) {
			return edited, nil
		}
	}
	return "", fmt.Errorf("can't find where %s belongs", path)
}

// edits yields the ways to put a key's line into text, from the tidiest to the least tidy.
func edits(text, table, key, line string) iter.Seq[string] {
	if text != "" && !strings.HasSuffix(text, "\n") {
		text += "\n"
	}
	lines := slices.Collect(strings.Lines(text))

	// splice returns the text with lines[from:to] replaced.
	splice := func(from, to int, with string) string {
		return strings.Join(lines[:from], "") + with + strings.Join(lines[to:], "")
	}
	// bare removes spaces and quotes, which TOML allows around keys.
	bare := strings.NewReplacer(" ", "", "\t", "", `"`, "", "'", "").Replace

	return func(yield func(string) bool) {
		// Replace the old value, which may span several lines.
		for i := range lines {
			prefix := ""
			if strings.HasPrefix(bare(lines[i]), table+"."+key+"=") {
				prefix = table + "."
			} else if !strings.HasPrefix(bare(lines[i]), key+"=") {
				continue
			}

			for end := i + 1; end <= len(lines); end++ {
				if !yield(splice(i, end, prefix+line)) {
					return
				}
			}
		}

		// Add a top-level key at the start, ahead of all tables.
		if table == "" {
			yield(line + text)
			return
		}

		// Add the key below its table's header.
		header := "[" + table + "]"
		for i := range lines {
			if strings.HasPrefix(bare(lines[i]), header) && !yield(splice(i+1, i+1, line)) {
				return
			}
		}

		// Add the table at the end.
		if !yield(text + "\n" + header + "\n" + line) {
			return
		}

		// A table that's made of dotted keys can't get a header, so add another dotted key.
		yield(table + "." + line + text)
	}
}
