package folder

import (
	"path"
	"regexp"
	"slices"
)

// VersionPlugin is a Python build plugin that reads a package's version from .git. Uploads never include .git, so such
// a plugin needs to get the version from an environment variable instead.
type VersionPlugin struct {
	File     string // the file that enables the plugin
	Variable string // the environment variable that can supply the version instead
}

// versionPlugins has a pattern that detects each plugin in pyproject.toml or setup.py.
var versionPlugins = []struct{ pattern, variable string }{
	{
		`tool\.setuptools_scm|use_scm_version|setuptools[-_]scm\[simple|hatch[-_]vcs|flit[-_]scm`,
		"SETUPTOOLS_SCM_PRETEND_VERSION",
	},
	{`poetry-dynamic-versioning`, "POETRY_DYNAMIC_VERSIONING_BYPASS"},
	{`uv-dynamic-versioning`, "UV_DYNAMIC_VERSIONING_BYPASS"},
	{`source *= *["']scm["']`, "PDM_BUILD_SCM_VERSION"},
	{`setuptools[-_]scm(?s:.*)\ndynamic *=[^\]]*version`, "SETUPTOOLS_SCM_PRETEND_VERSION"},
}

// VersionPlugins returns the plugins used by the Python packages in the selection, with at most one for each variable.
func (s *Selection) VersionPlugins() (found []VersionPlugin) {
	for _, e := range s.Entries {
		name := path.Base(e.Name)
		isBuildFile := name == "pyproject.toml" || name == "setup.py"
		if !isBuildFile || !e.Info.Mode().IsRegular() {
			continue
		}

		text := readSmallFile(e.File)
		for _, p := range versionPlugins {
			if slices.ContainsFunc(found, func(f VersionPlugin) bool { return f.Variable == p.variable }) {
				continue
			}
			outsideComments := regexp.MustCompile(`(?m)^[^#\n]*(` + p.pattern + `)`)
			if outsideComments.MatchString(text) {
				found = append(found, VersionPlugin{File: e.Name, Variable: p.variable})
			}
		}
	}
	return found
}
