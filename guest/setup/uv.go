package setup

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
)

// uvVariables maps each of pip's variables for package sources to the ones that uv reads instead. In each list, the
// first name is the one to recommend.
var uvVariables = map[string][]string{
	"PIP_INDEX_URL":       {"UV_DEFAULT_INDEX", "UV_INDEX_URL"},
	"PIP_EXTRA_INDEX_URL": {"UV_INDEX", "UV_EXTRA_INDEX_URL"},
	"PIP_FIND_LINKS":      {"UV_FIND_LINKS"},
}

var usesUVPip = regexp.MustCompile(`\buv pip\b`)

// adviceForUV returns a warning if a script installs with "uv pip" while a package source is only set for pip, and
// otherwise "". `berth init` uses uv even for pip projects, whose authors may not know that uv ignores pip's variables
// and would download from PyPI instead.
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
