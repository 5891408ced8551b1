package cudaversion

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// DisableVariable names the environment variable that turns off an image's requirement.
const DisableVariable = "NVIDIA_DISABLE_REQUIRE"

// IsDisabled reports whether a value of DisableVariable turns off the requirement.
func IsDisabled(value string) bool {
	disabled, _ := strconv.ParseBool(value) // anything else means no, as in NVIDIA's toolkit
	return disabled
}

// Requirement is what an image needs from a GPU and its driver. The zero value requires nothing.
//
// The syntax is that of the image's NVIDIA_REQUIRE_* variables: a space means "or", and a comma, which binds more
// tightly, means "and". An example is "cuda>=12.8 brand=tesla,driver>=550,driver<551". Real values have 3 KB, and every
// node reports one for each image, so a Requirement shortens them with three additions:
//
//   - A semicolon separates the expressions of several variables, all of which must hold.
//   - "branch=550" stands for "driver>=550,driver<551".
//   - "brand=tesla|quadro" matches any of the values.
type Requirement string

// invalid replaces a condition that can't be parsed. It never holds, because NVIDIA's toolkit refuses such an image.
const invalid = "invalid"

// maxRequirement limits the memory that a hostile image can take up, in bytes. Real requirements have less than 200.
const maxRequirement = 8192

// RequirementOf returns the requirement in an image's environment, which is a list of NAME=VALUE pairs.
func RequirementOf(env []string) Requirement {
	values := map[string]string{}
	for _, variable := range env {
		name, value, _ := strings.Cut(variable, "=")
		values[name] = value
	}
	if IsDisabled(values[DisableVariable]) {
		return ""
	}

	// Images from before NVIDIA_REQUIRE_CUDA only say which version they contain.
	if version := values["CUDA_VERSION"]; version != "" && values["NVIDIA_REQUIRE_CUDA"] == "" {
		version = strings.TrimPrefix(version, "v")
		major, rest, _ := strings.Cut(version, ".")
		minor, _, _ := strings.Cut(rest, ".")
		values["NVIDIA_REQUIRE_CUDA"] = "cuda>=" + strings.TrimSuffix(major+"."+minor, ".")
	}

	var expressions []string
	for _, name := range slices.Sorted(maps.Keys(values)) {
		// NVIDIA_REQUIRE_JETPACK* variables select files to mount, and aren't expressions.
		if !strings.HasPrefix(name, "NVIDIA_REQUIRE_") || strings.HasPrefix(name, "NVIDIA_REQUIRE_JETPACK") {
			continue
		}
		if expression := shorten(values[name]); expression != "" {
			expressions = append(expressions, expression)
		}
	}

	text := strings.Join(expressions, ";")
	if len(text) > maxRequirement {
		return invalid
	}
	return Requirement(text)
}

// shorten converts the value of a variable to the syntax of a Requirement.
func shorten(expression string) string {
	// Set aside the alternatives that name one brand on one driver branch, and keep the others as they are.
	var alternatives []string
	brands := map[int][]string{} // keyed by driver branch
	for alternative := range strings.FieldsSeq(strings.ToLower(expression)) {
		conditions := strings.FieldsFunc(alternative, func(r rune) bool { return r == ',' })
		for i, text := range conditions {
			if !parseCondition(text).isValid() {
				conditions[i] = invalid
			}
		}

		if brand, branch, ok := asBrandOnBranch(conditions); ok {
			brands[branch] = append(brands[branch], brand)
		} else if len(conditions) > 0 {
			alternatives = append(alternatives, strings.Join(conditions, ","))
		}
	}

	// Branches that allow the same brands can share one alternative, as in "brand=quadro|tesla,branch=535|550".
	branches := map[string][]string{} // keyed by the list of brands
	for _, branch := range slices.Sorted(maps.Keys(brands)) {
		slices.Sort(brands[branch])
		list := strings.Join(slices.Compact(brands[branch]), "|")
		branches[list] = append(branches[list], strconv.Itoa(branch))
	}

	for _, list := range slices.Sorted(maps.Keys(branches)) {
		alternatives = append(alternatives, "brand="+list+",branch="+strings.Join(branches[list], "|"))
	}
	return strings.Join(alternatives, " ")
}

// asBrandOnBranch recognizes the conditions "brand=tesla", "driver>=550" and "driver<551". NVIDIA's images repeat them
// for each brand and branch that their forward-compatibility libraries support.
func asBrandOnBranch(conditions []string) (brand string, branch int, ok bool) {
	if len(conditions) != 3 {
		return "", 0, false
	}

	brand = parseCondition(conditions[0]).value
	branch = Major(parseCondition(conditions[1]).value)
	pattern := []string{"brand=" + brand, fmt.Sprint("driver>=", branch), fmt.Sprint("driver<", branch+1)}
	return brand, branch, slices.Equal(conditions, pattern)
}

// Allows reports whether the GPU meets the requirement.
func (r Requirement) Allows(g GPU) bool { return r.firstUnmet(g) == "" }

// Unmet describes what the GPU lacks, such as "CUDA 12.8 or newer", or returns "" if it meets the requirement.
func (r Requirement) Unmet(g GPU) string {
	// The first alternative is the normal case, and the others are exceptions to it.
	first, _, _ := strings.Cut(r.firstUnmet(g), " ")
	if strings.Contains(first, invalid) {
		return "something that can't be parsed (NVIDIA_REQUIRE_* or CUDA_VERSION)"
	}

	if c := parseCondition(first); c.name == "cuda" && c.operator == ">=" && c.isValid() {
		return "CUDA " + c.value + " or newer"
	}
	return first
}

// Advice tells a user what to do about a GPU that doesn't meet the requirement. It has no final period.
func (r Requirement) Advice(g GPU) string {
	const ignore = "add --env " + DisableVariable + "=1"

	first, _, _ := strings.Cut(r.firstUnmet(g), " ")
	c := parseCondition(first)
	if c.name != "cuda" || c.operator != ">=" || !c.isValid() {
		return "Use another image, or " + ignore + " to try anyway"
	}

	// An old GPU may not support the newest version that its driver does.
	newest := g.CUDA
	if major := g.NewestMajor(); major < Major(newest) {
		newest = strconv.Itoa(major)
	}

	advice := "Use an image for CUDA " + newest + " or older"
	if Major(c.value) == g.NewestMajor() {
		// Most programs also run on an older driver for the same major version.
		advice += ", or " + ignore + ", which usually works within a major version"
	}
	return advice
}

// firstUnmet returns the first expression that doesn't hold for the GPU, or "" if they all do.
func (r Requirement) firstUnmet(g GPU) string {
	meetsAll := func(alternative string) bool {
		for text := range strings.SplitSeq(alternative, ",") {
			if !parseCondition(text).holds(g) {
				return false
			}
		}
		return true
	}

	for expression := range strings.SplitSeq(string(r), ";") {
		if expression != "" && !slices.ContainsFunc(strings.Fields(expression), meetsAll) {
			return expression
		}
	}
	return ""
}

// condition is a comparison such as "cuda>=12.8".
type condition struct{ name, operator, value string }

func parseCondition(text string) condition {
	const operatorCharacters = "<>=!"

	at := strings.IndexAny(text, operatorCharacters)
	if at < 0 {
		return condition{}
	}
	value := strings.TrimLeft(text[at:], operatorCharacters)
	return condition{name: text[:at], operator: text[at : len(text)-len(value)], value: value}
}

// isValid reports whether an image may use the condition.
func (c condition) isValid() bool {
	consistsOf := func(characters string) bool { return c.value != "" && strings.Trim(c.value, characters) == "" }

	switch c.name {
	case "cuda", "driver", "arch":
		return consistsOf("0123456789.") && slices.Contains([]string{"=", "!=", "<", "<=", ">", ">="}, c.operator)
	case "brand":
		return consistsOf("abcdefghijklmnopqrstuvwxyz0123456789_-") && (c.operator == "=" || c.operator == "!=")
	}
	return false
}

// holds reports whether the GPU meets the condition. A condition on something that's unknown holds.
func (c condition) holds(g GPU) bool {
	isListed := func(value string) bool { return slices.Contains(strings.Split(c.value, "|"), value) }

	switch c.name {
	case "cuda":
		return c.holdsForVersion(g.CUDA)
	case "driver":
		return c.holdsForVersion(g.Driver)
	case "arch":
		return c.holdsForVersion(g.Capability)
	case "branch":
		return g.Driver == "" || isListed(strconv.Itoa(Major(g.Driver)))
	case "brand":
		return g.Brand == "" || isListed(g.Brand) == (c.operator == "=")
	}
	return false
}

func (c condition) holdsForVersion(version string) bool {
	if version == "" {
		return true
	}

	switch order := Compare(version, c.value); {
	case order < 0:
		return strings.HasPrefix(c.operator, "<") || c.operator == "!="
	case order > 0:
		return strings.HasPrefix(c.operator, ">") || c.operator == "!="
	default: // the versions are equal
		return strings.HasSuffix(c.operator, "=") && c.operator != "!="
	}
}
