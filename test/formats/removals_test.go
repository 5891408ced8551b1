package formats

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// removal is a line of testdata/removed.txt.
type removal struct {
	paths   *regexp.Regexp
	hasStep bool // the changelog has an upgrade step for it
}

type removals []removal

func readRemovals(t *testing.T) removals {
	t.Helper()
	list, err := os.ReadFile("testdata/removed.txt")
	if err != nil {
		t.Fatal(err)
	}
	changelog, err := os.ReadFile("../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}

	removed, err := parseRemovals(string(list), string(changelog))
	if err != nil {
		t.Fatalf("testdata/removed.txt: %v", err)
	}
	return removed
}

func parseRemovals(list, changelog string) (removals, error) {
	var removed removals
	for line := range strings.Lines(list) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}

		path, step, ok := strings.Cut(line, " | ")
		if !ok {
			return nil, fmt.Errorf("%q isn't of the form PATH | STEP", line)
		}
		hasStep := step != "undocumented"
		if hasStep && !strings.Contains(changelog, step) {
			return nil, fmt.Errorf("CHANGELOG.md has no upgrade step with the words %q", step)
		}

		pattern := strings.ReplaceAll(regexp.QuoteMeta(path), `\*`, ".*")
		removed = append(removed, removal{regexp.MustCompile("^" + pattern + "$"), hasStep})
	}
	return removed, nil
}

// compareAPI is Compare for the API. All of it is documented, so each removal needs an upgrade step.
func (rs removals) compareAPI(kept, now Description) []string {
	return rs.compare(kept, now, func(_ string, r removal) string {
		if !r.hasStep {
			return needsStep
		}
		return ""
	})
}

// compareFiles is Compare for descriptions of the source.
func (rs removals) compareFiles(kept, now Description) []string {
	stored := storedTypes(kept)
	return rs.compare(kept, now, func(path string, r removal) string {
		const isStored = "is stored, or nodes exchange it, so it can't be in removed.txt: put it back"
		switch {
		case strings.HasPrefix(path, "toml daemon/config."), strings.HasPrefix(path, "toml agent/doctor."):
			if !r.hasStep {
				return needsStep
			}
		case strings.HasPrefix(path, "constant "):
			if strings.ContainsAny(strings.TrimPrefix(path, "constant "), "./ ") { // a file, label, path or key purpose
				return isStored
			}
		case stored[typeName.FindString(path)]:
			return isStored
		}
		return ""
	})
}

const needsStep = "is documented, so its line in removed.txt needs an upgrade step in CHANGELOG.md"

// compare is Compare without the parts that are listed as removed. refuse says why a part can't be, or returns "".
func (rs removals) compare(kept, now Description, refuse func(path string, r removal) string) (problems []string) {
	kept.Parts = maps.Clone(kept.Parts)
	now.Parts = maps.Clone(now.Parts)

	// A new restriction on requests is only in the present description.
	paths := slices.AppendSeq(slices.Collect(maps.Keys(kept.Parts)), maps.Keys(now.Parts))
	slices.Sort(paths)
	for _, path := range slices.Compact(paths) {
		i := slices.IndexFunc(rs, func(r removal) bool { return r.paths.MatchString(path) })
		if i < 0 {
			continue
		}

		if why := refuse(path, rs[i]); why != "" {
			problems = append(problems, path+" "+why)
		}
		delete(kept.Parts, path)
		delete(now.Parts, path)
	}
	return append(problems, Compare(kept, now)...)
}

// unstoredFolder matches the folders whose JSON types are only for the API, for output or for processes that exit with
// berthd, unless a stored type contains them.
var unstoredFolder = regexp.MustCompile(`^(model(/\w+)?|gpu(/cuda)?|cluster/notify)\.`)

// storedRoots lists the types in such folders that are stored or sent to other nodes by themselves.
var storedRoots = []string{
	"model.GoAheadAnswer", "model.Heartbeat", "model.Report", "model.SnapshotHeader", "model/jobmetrics.Summary",
	"model/setupcache.Report", "model/stream.End",
}

// storedTypes returns the names of the types in a description that are in files or in requests between nodes.
func storedTypes(d Description) map[string]bool {
	contains := map[string][]string{}
	pending := slices.Clone(storedRoots)
	for path, part := range d.Parts {
		if strings.HasPrefix(path, "constant ") {
			continue
		}

		name := typeName.FindString(path)
		contains[name] = append(contains[name], typeName.FindAllString(part.Type, -1)...)
		if !unstoredFolder.MatchString(name) || strings.HasPrefix(path, "toml ") {
			pending = append(pending, name)
		}
	}

	stored := map[string]bool{}
	for len(pending) > 0 {
		name := pending[0]
		pending = pending[1:]
		if !stored[name] {
			stored[name] = true
			pending = append(pending, contains[name]...)
		}
	}
	return stored
}

func TestRemovals(t *testing.T) {
	const changelog = "Use `fresh` instead of `old`."
	kept := Description{Parts: map[string]Part{
		"GET /a":                        {},
		"GET /a 200.old":                {Parent: "GET /a"},
		"toml daemon/config.Config.old": {},
		"json model.Page.old":           {},
		"json model.Inner.old":          {},
		"json agent.file.inner":         {Type: "[]model.Inner"},
		`constant "small"`:              {},
		`constant "agent.json"`:         {},
	}}

	for _, c := range []struct{ gone, line, want string }{
		{"GET /a 200.old", "", "is gone"},
		{"GET /a 200.old", "GET /b 200.old | `old`", "is gone"},
		{"GET /a 200.old", "GET * 200.old | `old`", ""},
		{"GET /a 200.old", "GET /a 200.old | undocumented", "needs an upgrade step"},
		{"GET /a", "GET /a | `old`", ""},
		{"toml daemon/config.Config.old", "toml daemon/config.Config.old | `old`", ""},
		{"toml daemon/config.Config.old", "toml daemon/config.Config.old | undocumented", "needs an upgrade step"},
		{"json model.Page.old", "json model.Page.old | undocumented", ""},
		{"json model.Inner.old", "json model.Inner.old | `old`", "is stored"},
		{"json agent.file.inner", "json agent.file.inner | undocumented", "is stored"},
		{`constant "small"`, `constant "small" | undocumented`, ""},
		{`constant "agent.json"`, `constant "agent.json" | undocumented`, "is stored"},
	} {
		removed, err := parseRemovals("# A comment\n"+c.line, changelog)
		if err != nil {
			t.Fatal(err)
		}

		now := Description{Parts: maps.Clone(kept.Parts)}
		delete(now.Parts, c.gone)
		compare := removed.compareFiles
		if strings.HasPrefix(c.gone, "GET") {
			compare = removed.compareAPI
		}
		wantProblem(t, c.line, compare(kept, now), c.want)
	}

	for _, line := range []string{"GET /a", "GET /a | `other`"} {
		if _, err := parseRemovals(line, changelog); err == nil {
			t.Errorf("the line %q is accepted", line)
		}
	}
}
