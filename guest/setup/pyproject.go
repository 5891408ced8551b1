package setup

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
)

// pureBackend matches the build requirements that only package Python files, following the settings in pyproject.toml.
// Any other, such as Cython or scikit-build-core, may compile whatever it finds.
var pureBackend = regexp.MustCompile(`(?i)^(setuptools([-_]scm)?|wheel|hatchling|hatch[-_]vcs|flit([-_]core)?|` +
	`poetry([-_]core)?|pdm[-_]backend|uv[-_]build)([^\w.-]|$)`)

// backendSetting matches the dotted keys of those backends' settings.
var backendSetting = regexp.MustCompile(`^tool\.(setuptools|hatch\.build|flit|poetry|pdm\.build|uv\.build-backend)\.`)

// codeSetting matches the dotted keys by which those backends, or PDM, run the project's code or a compiler.
// versionHook matches the exceptions, which only write a file with the version.
var (
	codeSetting = regexp.MustCompile(`^build-system\.backend-path$|^tool\.(` +
		`setuptools\.(cmdclass|ext-modules)|hatch\.(build|metadata)\.(.*\.)?(hooks|custom)|poetry\.build|` +
		`pdm\.(build\.(custom-hook|run-setuptools)|scripts\.(pre|post)_\w+))(\.|$)`)
	versionHook = regexp.MustCompile(`\.hooks\.(vcs|version)(\.|$)`)
)

// pyproject is what a pyproject.toml says about the package's build.
type pyproject struct {
	// runsCode is set if the build may do more than package Python files.
	runsCode bool

	// dataPatterns match the data files that the backend searches for, such as **/*.json.
	dataPatterns []string
}

func readPyproject(name string) pyproject {
	text, err := os.ReadFile(name) // #nosec G304 -- inside the user's container
	if err != nil {
		return pyproject{runsCode: true}
	}
	var settings map[string]any
	if err := toml.Unmarshal(text, &settings); err != nil {
		return pyproject{runsCode: true}
	}

	var p pyproject
	for key, value := range settings {
		p.addSetting(key, value)
	}
	return p
}

// addSetting takes in the value of a dotted key, and the settings inside it.
func (p *pyproject) addSetting(key string, value any) {
	table, isTable := value.(map[string]any)
	if len(table) == 0 && codeSetting.MatchString(key) && !versionHook.MatchString(key) {
		p.runsCode = true
	}
	if isTable {
		for inner, innerValue := range table {
			p.addSetting(key+"."+inner, innerValue)
		}
		return
	}

	switch value := value.(type) {
	case []any:
		for _, element := range value {
			p.addSetting(key, element)
		}
	case string:
		if key == "build-system.requires" && !pureBackend.MatchString(value) {
			p.runsCode = true
		}

		base := path.Base(value)
		namesModules := slices.Contains([]string{"", ".", ".*", ".py"}, path.Ext(base))
		if backendSetting.MatchString(key) && strings.Contains(base, "*") && !namesModules {
			p.dataPatterns = append(p.dataPatterns, "**/"+base)
		}
	}
}
