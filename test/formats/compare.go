package formats

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
)

// Description lists the parts of a format by their paths.
type Description struct {
	// ClusterVersion is the newest version of the source; 0: new parts of the format need no gate.
	ClusterVersion uint64          `json:"cluster_version,omitempty"`
	Parts          map[string]Part `json:"parts"`
}

// Part is a command, a table, a field, a value, a route or a rule of a format.
type Part struct {
	Parent string `json:"parent,omitempty"` // path
	Type   string `json:"type,omitempty"`
	Name   string `json:"name,omitempty"` // in Go, if the path has only a number
	Since  uint64 `json:"since,omitempty"`
	// IsRestriction marks a rule for requests. A later version may drop the rule, or loosen the bound in Type.
	IsRestriction bool `json:"restriction,omitempty"`
	IsLowerBound  bool `json:"-"`
	// IfNew says why the part must not be added to a parent that a release has; empty: it may.
	IfNew string `json:"-"`
}

// Compare returns how a format breaks with the description of a release, and what to do. Of a part with a problem, the
// inner parts aren't listed.
func Compare(kept, now Description) (problems []string) {
	for _, path := range slices.Sorted(maps.Keys(kept.Parts)) {
		old := kept.Parts[path]
		part, exists := now.Parts[path]
		if parent, ok := now.Parts[old.Parent]; old.Parent != "" && (!ok || parent.Name != kept.Parts[old.Parent].Name) {
			continue
		}
		if problem := compareKept(old, part, exists); problem != "" {
			problems = append(problems, label(path, old)+" "+problem)
		}
	}
	for _, path := range slices.Sorted(maps.Keys(now.Parts)) {
		part := now.Parts[path]
		_, isOld := kept.Parts[path]
		if _, hasOldParent := kept.Parts[part.Parent]; isOld || part.Parent != "" && !hasOldParent {
			continue
		}
		if problem := checkNew(part, kept.ClusterVersion, now.ClusterVersion); problem != "" {
			problems = append(problems, label(path, part)+" is new, "+problem)
		}
	}
	return problems
}

func label(path string, p Part) string {
	if p.Name == "" {
		return path
	}
	return path + " (" + p.Name + ")"
}

func compareKept(old, now Part, exists bool) string {
	switch {
	case old.IsRestriction && (!exists || isLooser(old, now)):
		return ""
	case !exists:
		return "is gone: put it back, or add a line to renames.txt (only a name in Go has changed) or removed.txt (it isn't stored) in test/formats/testdata"
	case now.Name != old.Name:
		return fmt.Sprintf("is %s now: a new meaning needs a number that was never used; "+
			"if only the name has changed, add a line to test/formats/testdata/renames.txt", now.Name)
	case now.Type != old.Type:
		return fmt.Sprintf("has changed from %q to %q: change it back, and add a new one beside it", old.Type, now.Type)
	case now.Since != old.Since:
		return fmt.Sprintf("came with cluster version %d, not %d: change it back", old.Since, now.Since)
	}
	return ""
}

func isLooser(old, now Part) bool {
	before, err := strconv.ParseFloat(old.Type, 64)
	after, _ := strconv.ParseFloat(now.Type, 64)
	return err == nil && (after < before) == now.IsLowerBound
}

func checkNew(p Part, keptVersion, version uint64) string {
	switch {
	case p.IfNew != "":
		return "and " + p.IfNew
	case version == 0:
		return ""
	case p.Since <= keptVersion:
		next := max(version, keptVersion+1)
		return fmt.Sprintf(`and would stop servers of the release: give a field the tag since:"%d", and a command, a row or a constant the method SinceVersion; `+
			"Version in internal/gate/version.go must be %d", next, next)
	case p.Since > version:
		return fmt.Sprintf("and no cluster would ever have its version %d: correct the version, or raise Version in internal/gate/version.go", p.Since)
	}
	return ""
}
