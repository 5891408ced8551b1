package setup

import (
	"os"
	"path"
	"slices"
	"strings"

	"berth/model/setupcache"
)

// This file works out which names of files a setup depends on. A program can search a directory with any pattern, and
// can test whether a file exists without leaving a trace. So a name is only left out where it's known what ran.

// everyName is the pattern that makes a setup rerun whenever a file is added, removed or renamed.
const everyName = "**"

// namesThatMatter returns patterns for the paths whose existence a script may depend on. used holds the files that it
// read and the directories that it listed. Call it while the project's files are still in place.
func (s *snapshot) namesThatMatter(script string, used setupcache.Inputs) []string {
	commands := parseCommands(script)
	patterns := commands.mentioned

	for _, name := range used.Read {
		if s.isBuildScript(name) || (!commands.allKnown && s.canBeCode(name)) {
			return []string{everyName}
		}

		if path.Base(name) == "pyproject.toml" {
			project := readPyproject(path.Join(s.dir, name))
			if project.runsCode {
				return []string{everyName}
			}
			patterns = append(patterns, project.dataPatterns...)
		}
	}

	// None of the project's code ran. Every name in a listed directory matters, unless an installer listed it only to
	// find the packages.
	isCopied := s.findCopiedDirs(used.Read)
	for _, dir := range used.Listed {
		if !commands.allKnown || isCopied(dir) {
			patterns = append(patterns, path.Join(dir, "*"))
		}
	}
	return patterns
}

// isBuildScript reports whether an installer that has read a file may have run it, or code that it names. Other build
// scripts are named in pyproject.toml.
func (s *snapshot) isBuildScript(name string) bool {
	switch path.Base(name) {
	case "setup.py", "pdm_build.py", "hatch.toml", "CMakeLists.txt", "Makefile", "meson.build", "Cargo.toml":
		return true
	case "setup.cfg":
		text, err := os.ReadFile(path.Join(s.dir, name)) // #nosec G304 -- inside the user's container
		return err != nil || strings.Contains(string(text), "cmdclass")
	}
	return path.Ext(name) == ".sh" // such as one of pixi's activation scripts
}

// canBeCode reports whether an unknown program that has read a file may have run it. That's any file but an empty one,
// and those that describe a package and its dependencies.
func (s *snapshot) canBeCode(name string) bool {
	base := path.Base(name)
	describesPackage := slices.Contains(setupcache.ProjectFiles(), base) || base == ".gitignore" ||
		strings.HasPrefix(base, "README") || strings.HasPrefix(base, "LICENSE") || path.Ext(base) == ".txt"
	return !describesPackage && s.entries[name].Size > 0
}

// findCopiedDirs returns a function that reports whether a directory's files may have been copied, as cp -r and
// "pip install ." do. An editable install reads a few files too, such as the one with the version, but no modules.
func (s *snapshot) findCopiedDirs(read []string) func(dir string) bool {
	wasRead := map[string]bool{}
	for _, name := range read {
		wasRead[name] = true
	}
	hasUnreadModules := map[string]bool{} // also those in subdirectories
	for name := range s.entries {
		if path.Ext(name) == ".py" && !wasRead[name] {
			addParents(hasUnreadModules, name)
		}
	}

	copiedWhole := map[string]bool{} // along with their subdirectories
	holdsCopiedModules := map[string]bool{}
	for _, name := range read {
		dir := path.Dir(name)
		isModule := path.Ext(name) == ".py" && !setupcache.HasConventionalName(name) && s.entries[name].Size > 0
		if isModule {
			addParents(holdsCopiedModules, name)
		}

		// Nearly every setup reads something in the top directory, but only a copy has any use for berth.yaml.
		if isModule || name == "berth.yaml" || (dir != "." && !hasUnreadModules[dir]) {
			copiedWhole[dir] = true
		}
	}

	return func(dir string) bool {
		if holdsCopiedModules[dir] {
			return true
		}
		for dir != "." && !copiedWhole[dir] {
			dir = path.Dir(dir)
		}
		return copiedWhole[dir]
	}
}

// addParents adds the directories above name to a set, except the top one.
func addParents(dirs map[string]bool, name string) {
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		dirs[dir] = true
	}
}
