package setup

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
)

// uvVariables maps pip's variables for package sources to the ones that uv reads instead. The first is the current name.
var uvVariables = map[string][]string{
	"PIP_INDEX_URL":       {"UV_DEFAULT_INDEX", "UV_INDEX_URL"},
	"PIP_EXTRA_INDEX_URL": {"UV_INDEX", "UV_EXTRA_INDEX_URL"},
	"PIP_FIND_LINKS":      {"UV_FIND_LINKS"},
}

var usesUVPip = regexp.MustCompile(`\buv pip\b`)

// adviceForUV returns a warning if a script installs with "uv pip" while a package source is only set for pip, and
// otherwise "". `berth init` uses uv for pip projects, whose authors have no reason to know that it would go to PyPI.
func adviceForUV(script string, env environment) string {
	if !usesUVPip.MatchString(script) {
		return ""
	}

	isSet := func(name string) bool { return env[name] != "" }
	for _, name := range slices.Sorted(maps.Keys(uvVariables)) {
		if isSet(name) && !slices.ContainsFunc(uvVariables[name], isSet) {
			return fmt.Sprintf("uv ignores %s. To make it use those packages too, set %s", name, uvVariables[name][0])
		}
	}
	return ""
}
