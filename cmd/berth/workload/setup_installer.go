package workload

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
)

// An incremental setup is normally updated: its commands run again on the image that they built before. A clean build
// runs them on the base image instead.
//
// An update misses some changes to the settings of Python's installers, such as pip and uv. They don't reinstall a
// package when its index changes, as long as the name and version still match. Nor do they switch to a newer Python
// when the project starts to allow one. This file finds those settings, so that changing one causes a clean build.
//
// A false match only costs a clean build, so files are recognized by their base name, in any directory.

// installerChecksum returns a checksum of the settings whose changes an update would miss. files maps the path of each
// uploaded file to a function that reads it. script holds the setup's commands.
func installerChecksum(files map[string]func() []byte, script string) string {
	used := usedFiles(files, script)

	sum := sha256.New()
	for _, name := range slices.Sorted(maps.Keys(files)) {
		read := files[name]

		var settings []string
		switch base := path.Base(name); {
		case base == ".python-version", base == "uv.toml", base == "pip.conf":
			settings = []string{string(read())}
		case base == "pyproject.toml", base == "pixi.toml":
			settings = manifestSettings(read())
		case used[name] && scriptName.MatchString(base):
			// A script is more of the setup's commands, and any of its lines could choose an index.
			settings = []string{string(read())}
		case used[name]:
			settings = requirementsSettings(read())
		}

		if len(settings) > 0 {
			fmt.Fprintf(sum, "%q %q\n", name, settings)
		}
	}
	return fmt.Sprintf("%.16x", sum.Sum(nil))
}

var (
	// fileName matches the base name of a requirements file or shell script, in a command or in a file that includes it.
	fileName = regexp.MustCompile(`[\w.-]+\.(txt|in|pip|lock|sh|bash|mk)\b`)

	// scriptName matches the base name of a file that holds commands.
	scriptName = regexp.MustCompile(`(\.(sh|bash|mk)|[Mm]akefile)$`)

	makeCommand = regexp.MustCompile(`\bmake\b`)
	commentLine = regexp.MustCompile(`(?m)^\s*#.*`)
)

// mentionedFiles returns the base names of the requirements files and scripts that text refers to.
func mentionedFiles(text string) []string {
	text = commentLine.ReplaceAllString(text, "")
	names := fileName.FindAllString(text, -1)
	if makeCommand.MatchString(text) {
		names = append(names, "GNUmakefile", "makefile", "Makefile")
	}
	return names
}

// usedFiles returns the paths of the files that script may run or install from, directly or through other files.
func usedFiles(files map[string]func() []byte, script string) map[string]bool {
	found := map[string]bool{}
	queue := []string{script} // the texts that have yet to be searched
	for len(queue) > 0 {
		mentioned := mentionedFiles(queue[0])
		queue = queue[1:]

		for name, read := range files {
			if !found[name] && slices.Contains(mentioned, path.Base(name)) {
				found[name] = true
				queue = append(queue, string(read()))
			}
		}
	}
	return found
}

var (
	// listingOption matches the options in a requirements file that only say which packages to install.
	listingOption = regexp.MustCompile(`^(-[rce]|--(requirement|constraint|editable|hash))`)

	// seedPackage matches a requirement for one of the packages that "uv venv --seed" installs. uv never removes them.
	seedPackage = regexp.MustCompile(`(?i)^(pip|setuptools|wheel)([^\w.-]|$)`)
)

// requirementsSettings returns the lines of a requirements file whose changes an update would miss.
func requirementsSettings(text []byte) (settings []string) {
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		configuresInstaller := strings.HasPrefix(line, "-") && !listingOption.MatchString(line)
		if configuresInstaller || seedPackage.MatchString(line) {
			settings = append(settings, line)
		}
	}
	return settings
}

// installerKeys are the TOML keys under which uv, pixi and Poetry keep indexes and Python versions, at various depths.
var installerKeys = []string{"requires-python", "uv", "pypi-options", "index", "source"}

// manifestSettings returns the values of installerKeys in a TOML file.
func manifestSettings(text []byte) (settings []string) {
	var manifest map[string]any
	if err := toml.Unmarshal(text, &manifest); err != nil {
		return []string{string(text)} // the installer may still be able to parse it, so all of it counts
	}

	var search func(prefix string, table map[string]any)
	search = func(prefix string, table map[string]any) {
		for _, key := range slices.Sorted(maps.Keys(table)) {
			if slices.Contains(installerKeys, key) {
				settings = append(settings, fmt.Sprintf("%s%s = %q", prefix, key, table[key]))
			} else if inner, isTable := table[key].(map[string]any); isTable {
				search(prefix+key+".", inner)
			}
		}
	}
	search("", manifest)
	return settings
}
