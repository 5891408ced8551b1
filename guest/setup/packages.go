package setup

import (
	"cmp"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// An update runs a setup again on the image that it built before, called the starting image (see update.go). Python's
// installers then skip each package whose name and version are already installed, even if its files ought to differ.
// This file detects those cases, so that the setup can start over with a clean build.

// packageArchive matches the name of a file that Python packages are installed from.
var packageArchive = regexp.MustCompile(`\.(whl|zip|tar\.gz|conda|tar\.bz2)$`)

// checkArchives returns an error if an uploaded package file, such as a wheel, has new content but the same name. The
// name includes the package's version number, so an installer would consider it installed already.
func checkArchives(start *startingImage, project *snapshot) error {
	for name, earlierContent := range start.Versions {
		current, exists := project.entries[name]
		contentChanged := exists && current.version != earlierContent
		if contentChanged && packageArchive.MatchString(name) {
			return fmt.Errorf("%s has changed without a new version", name)
		}
	}
	return nil
}

// packageState is what an update must know about a package in a Python environment.
type packageState struct {
	// Incomplete is set if some of the package's files are missing.
	Incomplete bool `json:",omitempty"`

	// Source is the URL or relative path that the package was installed from. It's empty for a package from an index.
	Source string `json:",omitempty"`

	// Requested is set if the setup's commands, or a file that they read, mention Source.
	Requested bool `json:",omitempty"`
}

// packages holds the packages in a setup's Python environments, keyed by the path of their dist-info directory.
type packages map[string]packageState

// checkAgainst compares p with earlier, the packages in the starting image. It returns an error if the update has left
// one of them in a state that a clean build wouldn't.
func (p packages) checkAgainst(earlier packages) error {
	for dir, now := range p {
		before, existed := earlier[dir]
		name := strings.TrimSuffix(path.Base(dir), ".dist-info")

		// Some packages have files in common, such as opencv-python and opencv-python-headless.
		if now.Incomplete && existed && !before.Incomplete {
			return fmt.Errorf("removing another package deleted files of %s", name)
		}

		// The project has stopped asking for a source such as a fork, but the package still comes from there, because
		// the fork has the same version as the official release.
		if before.Requested && !now.Requested && now.Source == before.Source {
			return fmt.Errorf("%s no longer comes from %s", name, before.Source)
		}
	}
	return nil
}

// pythonPrefixes returns the directories that the scripts may have installed Python packages under: the environments in
// the project and data directories, and the parents of the directories in PATH. exported holds the scripts' variables.
func (b *build) pythonPrefixes(start *startingImage, exported []string) []string {
	prefixes := slices.Concat(b.findEnvironments(), b.linkedEnvironments(start))

	searchPath := cmp.Or(parseEnvironment(exported...)["PATH"], os.Getenv("PATH"))
	for _, bin := range filepath.SplitList(searchPath) {
		prefixes = append(prefixes, filepath.Join(b.rootDir, filepath.Dir(bin)))
	}

	slices.Sort(prefixes)
	return slices.Compact(prefixes)
}

// readPackages examines the given environments. instructions holds the text of the setup's commands and files.
func (b *build) readPackages(environments []string, instructions string) packages {
	found := packages{}
	for _, environment := range environments {
		// The pattern only fails for an odd directory name, which leaves the environment unchecked.
		dirs, _ := filepath.Glob(environment + "/lib/python*/site-packages/*.dist-info")
		for _, dir := range dirs {
			source := b.sourceOf(dir)
			found[dir] = packageState{
				Incomplete: hasMissingFiles(dir),
				Source:     source,
				Requested:  source != "" && strings.Contains(instructions, source),
			}
		}
	}
	return found
}

// hasMissingFiles reports whether any of a package's files is missing. They're listed in the RECORD file in its
// dist-info directory.
func hasMissingFiles(distInfo string) bool {
	file, err := os.Open(distInfo + "/RECORD") // #nosec G304 -- inside the user's container
	if err != nil {
		return false // some conda packages have no RECORD
	}
	defer file.Close()

	records, _ := csv.NewReader(file).ReadAll() // an installer couldn't use a malformed one either
	for _, record := range records {
		name := record[0]
		if !strings.HasSuffix(name, ".pyc") && !exists(path.Dir(distInfo)+"/"+name) {
			return true
		}
	}
	return false
}

// sourceOf returns packageState.Source for a dist-info directory. See PEP 610.
func (b *build) sourceOf(distInfo string) string {
	text, err := os.ReadFile(distInfo + "/direct_url.json") // #nosec G304 -- inside the user's container
	var direct struct{ URL string }
	if err != nil || json.Unmarshal(text, &direct) != nil {
		return ""
	}

	source, err := url.Parse(direct.URL)
	if err != nil {
		return ""
	}

	// Leave out the parts that a requirement may spell differently, and any password.
	relative := strings.TrimPrefix(source.Path, b.projectDir+"/")
	return source.Host + strings.TrimSuffix(relative, ".git")
}

// maxInstructionBytes is the size above which a file is taken to be data rather than a list of requirements.
const maxInstructionBytes = 4 << 20

// comment matches a comment in a requirements file, a TOML file or a shell script.
var comment = regexp.MustCompile(`(?m)(^|\s)#.*`)

// readInstructions returns the setup's commands and the uploaded files that they read, without comments.
func (b *build) readInstructions(result *scriptResult) string {
	texts := []string{b.rootScript, b.script}
	for _, name := range result.inputs.Read {
		if result.project.entries[name].Size <= maxInstructionBytes {
			text, _ := os.ReadFile(path.Join(b.projectDir, name)) // #nosec G304 -- the scripts may have deleted it
			texts = append(texts, string(text))
		}
	}
	return comment.ReplaceAllString(strings.Join(texts, "\n"), "")
}
