package starter

import (
	"regexp"
	"strconv"
	"strings"
)

// minorVersions lists the Python 3 versions in order of preference. The first is the newest one that PyTorch, JAX and
// TensorFlow all have wheels for. TensorFlow 2.22 has none for 3.15.
var minorVersions = []int{14, 13, 12, 11, 10, 15, 9, 8, 7, 6}

var (
	// pinnedVersion matches the version in a .python-version file.
	pinnedVersion = regexp.MustCompile(`(?m)^(?:cpython[-@])?(3\.\d+(\.\d+)?)`)

	// exactVersion matches a constraint that allows only one release.
	exactVersion = regexp.MustCompile(`^=* *(3\.\d+\.\d+)$`)

	// pythonRequires matches the constraint in setup.py or setup.cfg.
	pythonRequires = regexp.MustCompile(`python_requires *= *["']?([^"'\r\n]+)`)

	// versionClause matches one clause of a constraint, and captures its operator, minor version and patch suffix.
	versionClause = regexp.MustCompile(`([<>=!~^]*) *\b3\.(\d+)(\.[\d*]+)?`)
)

// pythonVersion returns the Python version to use for the project, as a tag of the "python" container image.
func (p *project) pythonVersion() string {
	if pin := pinnedVersion.FindSubmatch(p.read(".python-version")); pin != nil {
		return string(pin[1])
	}

	constraint := p.pythonConstraint()
	if exact := exactVersion.FindStringSubmatch(constraint); exact != nil {
		return exact[1]
	}

	for _, minor := range minorVersions {
		for alternative := range strings.SplitSeq(constraint, "||") {
			if allows(alternative, minor) {
				return "3." + strconv.Itoa(minor)
			}
		}
	}
	return "3." + strconv.Itoa(minorVersions[0])
}

// pythonConstraint returns the Python versions that the project requires, or "" if it doesn't say.
func (p *project) pythonConstraint() string {
	if p.Project != nil && p.Project.RequiresPython != "" {
		return p.Project.RequiresPython
	}
	if p.Tool.Poetry != nil {
		constraint, _ := p.Tool.Poetry.Dependencies["python"].(string)
		return constraint
	}

	setup := append(p.read("setup.py"), p.read("setup.cfg")...)
	if m := pythonRequires.FindSubmatch(setup); m != nil {
		return string(m[1])
	}
	return ""
}

// allows reports whether the latest release of Python 3.minor satisfies a constraint in PEP 440's or Poetry's syntax.
func allows(constraint string, minor int) bool {
	for _, m := range versionClause.FindAllStringSubmatch(constraint, -1) {
		operator := m[1]
		bound, _ := strconv.Atoi(m[2])
		patch := m[3]

		ok := minor == bound
		switch operator {
		case ">=", ">", "^":
			ok = minor >= bound
		case "~=":
			// ~=3.10 allows later minor versions, but ~=3.10.2 doesn't.
			ok = minor == bound || (patch == "" && minor > bound)
		case "<", "<=":
			// The latest release of 3.10 is later than 3.10.0, so it doesn't satisfy <=3.10 either.
			ok = minor < bound
		case "!=":
			// Only !=3.10.* excludes a whole minor version.
			ok = minor != bound || patch != ".*"
		}
		if !ok {
			return false
		}
	}
	return true
}
