package starter

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// minorVersions lists the Python 3 versions in order of preference. The newest ones often lack wheels.
var minorVersions = []int{12, 11, 13, 10, 14, 9, 8, 7, 6, 15}

// pythonVersion returns the tag of the python image that suits the project.
func (p *project) pythonVersion() string {
	if pin := regexp.MustCompile(`(?m)^(?:cpython[-@])?(3\.\d+(\.\d+)?)`).FindSubmatch(p.read(".python-version")); pin != nil {
		return string(pin[1])
	}

	constraint := p.pythonConstraint()
	if exact := regexp.MustCompile(`^=* *(3\.\d+\.\d+)$`).FindStringSubmatch(constraint); exact != nil {
		return exact[1]
	}
	best := slices.IndexFunc(minorVersions, func(minor int) bool {
		return slices.ContainsFunc(strings.Split(constraint, "||"), func(clauses string) bool { return allows(clauses, minor) })
	})
	return "3." + strconv.Itoa(minorVersions[max(best, 0)])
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
	if m := regexp.MustCompile(`python_requires *= *["']?([^"'\r\n]+)`).FindSubmatch(append(p.read("setup.py"), p.read("setup.cfg")...)); m != nil {
		return string(m[1])
	}
	return ""
}

// allows reports whether the latest release of Python 3.minor satisfies a constraint in PEP 440's or Poetry's syntax.
func allows(clauses string, minor int) bool {
	for _, m := range regexp.MustCompile(`([<>=!~^]*) *\b3\.(\d+)(\.[\d*]+)?`).FindAllStringSubmatch(clauses, -1) {
		bound, _ := strconv.Atoi(m[2])
		ok := minor == bound
		switch operator, patch := m[1], m[3]; {
		case operator == ">=", operator == ">", operator == "^", operator == "~=" && patch == "":
			ok = minor >= bound
		case operator == "<", operator == "<=":
			ok = minor < bound
		case operator == "!=":
			ok = minor != bound || patch != ".*"
		}
		if !ok {
			return false
		}
	}
	return true
}
