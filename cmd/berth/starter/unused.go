package starter

import (
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var (
	// installDir matches the directories where projects keep installation files, besides the top level.
	installDir = regexp.MustCompile(`(?i)^(requirements|reqs|envs?|environments?|conda|docker|install)$`)

	// installFile matches the path of a file that lists dependencies or installs them.
	installFile = regexp.MustCompile(
		`(?i)(dockerfile|containerfile)[^/]*$|req(uirement|s).*\.(txt|in)$|^pipfile$|[.-]lock(\.ya?ml)?$|` +
			`(install|setup)[^/]*\.sh$`)

	// installCommand matches a command that installs software, up to the end of its line or of its Markdown code span.
	installCommand = regexp.MustCompile(
		`\b(pip3?|conda|mamba|micromamba|apt|apt-get|uv|poetry|pixi|pdm|mim) +` +
			`(install|sync|create|env create) [^\n\x60]*`)

	// developmentExtra matches the groups of optional dependencies that a job doesn't need.
	developmentExtra = regexp.MustCompile(`^(dev|develop|development|docs?|tests?|testing|lint|style|typing)$`)
)

// unused describes the project's installation instructions that setup doesn't follow. t is the chosen package manager.
func (p *project) unused(t tool, setup []string) []string {
	// A file is used if the setup names it, or if a file that the setup names includes it.
	script := strings.Join(setup, "\n")
	mentioned := append(strings.Fields(script), t.lock)
	for _, word := range strings.Fields(script) {
		mentioned = append(mentioned, p.includedFiles(word)...)
	}

	var unused []string
	files := slices.DeleteFunc(p.installFiles(), func(name string) bool { return slices.Contains(mentioned, name) })
	if len(files) > 0 {
		unused = append(unused, summarize(files))
	}

	if extras := p.extras(); len(extras) > 0 {
		unused = append(unused, "optional dependencies in pyproject.toml: "+summarize(extras))
	}

	readme := p.find("README.md", "README.rst", "README.txt", "README", "readme.md", "Readme.md")
	if line := p.firstOtherCommand(readme, script); line > 0 {
		unused = append(unused, "install commands in "+readme+", from line "+strconv.Itoa(line))
	}
	return unused
}

// installFiles returns the paths of the files that list dependencies or install them.
func (p *project) installFiles() []string {
	files := p.files(".")
	entries, _ := fs.ReadDir(p, ".")
	for _, entry := range entries {
		if entry.IsDir() && installDir.MatchString(entry.Name()) {
			files = append(files, p.files(entry.Name())...)
		}
	}

	return slices.DeleteFunc(files, func(name string) bool {
		return !installFile.MatchString(name) && !p.isCondaFile(name)
	})
}

// includeLine matches a line such as "-r base.txt" in a requirements file or a conda environment file.
var includeLine = regexp.MustCompile(`(?m)^[ "'-]*-r +([^\s"']+)`)

// includedFiles returns the paths of the requirements files that a file includes.
func (p *project) includedFiles(name string) (paths []string) {
	for _, line := range includeLine.FindAllSubmatch(p.read(name), -1) {
		paths = append(paths, path.Join(path.Dir(name), string(line[1])))
	}
	return paths
}

// extras returns the groups of optional dependencies. Many libraries keep what training needs in one of them.
func (p *project) extras() []string {
	if p.Project == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.Project.Extras)), developmentExtra.MatchString)
}

// firstOtherCommand returns the number of the first line in readme with an install command that does something other
// than script, or 0 if there is none.
func (p *project) firstOtherCommand(readme, script string) int {
	// These arguments add nothing: the setup's own, and the name under which the project is published.
	known := append(strings.Fields(script), "-U", "--upgrade", "pip")
	if p.Project != nil {
		known = append(known, p.Project.Name)
	}
	isOther := func(word string) bool { return !slices.Contains(known, word) }

	for i, line := range strings.Split(string(p.read(readme)), "\n") {
		for _, command := range installCommand.FindAllString(line, -1) {
			if slices.ContainsFunc(strings.Fields(command), isOther) {
				return i + 1
			}
		}
	}
	return 0
}

// summarize joins the first few names. It quotes those that could be mistaken for a part of berth's own message.
func summarize(names []string) string {
	const maxShown = 8

	var shown []string
	for _, name := range names[:min(len(names), maxShown)] {
		if !plainPath.MatchString(name) {
			name = strconv.Quote(name)
		}
		shown = append(shown, name)
	}
	if others := len(names) - len(shown); others > 0 {
		shown = append(shown, "and "+strconv.Itoa(others)+" more")
	}
	return strings.Join(shown, ", ")
}
