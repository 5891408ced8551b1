package model

import (
	"cmp"
	"regexp"
	"strings"

	"berth/gpu"
	"berth/model/process"
)

// Maximum lengths of texts. 60 comes from the exalsius API, 63 from DNS labels.
const (
	MaxInstanceName = 60
	MaxSlug         = 63
	MaxName         = 255       // other names, types and references
	MaxText         = 4096      // descriptions and messages
	MaxSettings     = 64 * 1024 // JSON of a settings object
)

// idForm is the form of the ids of all objects (RFC 9562).
var idForm = regexp.MustCompile(`(?i)^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

// TextOf returns the text, or an empty one for nil.
func TextOf(text *string) string {
	if text == nil {
		return ""
	}
	return *text
}

// CanonicalID returns an id in lower case, as all ids are stored. Every other text stays as it is.
func CanonicalID(ref string) string {
	if lower := strings.ToLower(ref); lower != ref && idForm.MatchString(ref) {
		return lower
	}
	return ref
}

// validateNotID refuses a name in the form of an id. Commands take the id or the name of an object, so such
// a name could mean another object.
func validateNotID(field, name string) error {
	if idForm.MatchString(name) {
		return InvalidField(field, "%q has the form of an id, and commands would take it for the id of another object: choose another name", name)
	}
	return nil
}

// ValidateLabel checks that s is a DNS label of at most longest characters: a–z, 0–9 and inner
// hyphens. Labels are names of objects, so s must not have the form of an id.
func ValidateLabel(field, s string, longest int) error {
	return validateWord(field, s, longest, "-", "a-z, 0-9 and hyphens")
}

// ValidateSlug checks the slug of a workspace: a DNS label that may also have inner underscores.
func ValidateSlug(slug string) error {
	return validateWord("slug", slug, MaxSlug, "-_", "a-z, 0-9, hyphens and underscores")
}

// validateWord checks that s has only a–z, 0–9 and inner separators. allowed names these characters for the error.
func validateWord(field, s string, longest int, separators, allowed string) error {
	switch {
	case s == "":
		return InvalidField(field, "is required")
	case len(s) > longest:
		return InvalidField(field, "%d characters; at most %d", len(s), longest)
	case strings.Trim(s, separators) != s:
		return InvalidField(field, "%q must begin and end with a letter or digit", s)
	case strings.Trim(s, "abcdefghijklmnopqrstuvwxyz0123456789"+separators) != "":
		return InvalidField(field, "%q may hold %s only", s, allowed)
	}
	return validateNotID(field, s)
}

// ValidateDomain checks that s is a host name of several labels, in lower case.
func ValidateDomain(field, s string) error {
	labels := strings.Split(s, ".")
	if len(labels) < 2 || len(s) > 253 {
		return InvalidField(field, "%q is no host name with a dot, such as gpu.lab", s)
	}
	for _, label := range labels {
		if err := ValidateLabel(field, label, MaxSlug); err != nil {
			return err
		}
	}
	return nil
}

// Slugify converts a name to a DNS label. The result is empty if the name has no letter or
// digit of ASCII, or the form of an id.
func Slugify(name string) string {
	slug := strings.TrimLeft(nonLabelText.ReplaceAllString(strings.ToLower(name), "-"), "-")
	if slug = strings.TrimRight(slug[:min(len(slug), MaxSlug)], "-"); idForm.MatchString(slug) {
		return ""
	}
	return slug
}

// nonLabelText matches characters that are neither small letters of ASCII nor digits.
var nonLabelText = regexp.MustCompile(`[^a-z0-9]+`)

// plainWords are words of letters, digits and _ . : / @ % + = , - that begin with a letter, a digit
// or _.
var plainWords = regexp.MustCompile(`^[\pL\pN_][\pL\pN_.:/@%+=,-]*( [\pL\pN_][\pL\pN_.:/@%+=,-]*)*$`)

// IsPlain reports whether a shell reads a name literally: the name has no special character except single spaces, and
// no word looks like an option.
func IsPlain(name string) bool { return plainWords.MatchString(name) }

// ShellWord quotes a name for a command line that people copy into a shell. Without quotes, a name that another user
// has chosen could inject commands.
func ShellWord(name string) string {
	if IsPlain(name) && !strings.Contains(name, " ") {
		return name
	}
	return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
}

// Nearest returns the known name that is most similar to a misspelled name, or "" if no name is similar.
// Upper case, blanks, hyphens and underscores make no difference, and two letters may be wrong.
func Nearest(name string, known []string) string {
	best, least := "", 3
	for _, k := range known {
		short, long := plainLetters(name), plainLetters(k)
		if len(short) > len(long) {
			short, long = long, short
		}
		distance := editDistance(short, long)
		if len(short) >= 3 && strings.HasPrefix(long, short) { // such as environment and env
			distance = min(distance, 2)
		}
		if distance < least && distance < len(long)/2+1 {
			best, least = k, distance
		}
	}
	return best
}

func plainLetters(name string) string {
	return strings.NewReplacer(" ", "", "-", "", "_", "").Replace(strings.ToLower(name))
}

// editDistance returns how many letters must be added, removed or replaced to make b from a.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			change := diagonal
			if a[i] != b[j] {
				change++
			}
			diagonal = row[j+1]
			row[j+1] = min(change, row[j]+1, diagonal+1)
		}
	}
	return row[len(b)]
}

// envName matches the names that containers accept. Shells can't set variables with dots in their names,
// but some programs read such variables, for example discovery.type.
var envName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_.-]*$`)

// ValidateEnvName refuses names that can't be an environment variable, and names that users can't
// set. field is the field for the error.
func ValidateEnvName(field, name string) error {
	if strings.HasPrefix(name, "BERTH_") {
		return InvalidField(field, "%.40s is reserved: berth sets all variables that begin with BERTH_", name)
	}
	return validateEnvName(field, name)
}

// validateEnvName is ValidateEnvName for templates: names that begin with BERTH_ are valid, because
// built-in templates set such variables for berth-helper.
func validateEnvName(field, name string) error {
	switch {
	case len(name) > MaxName:
		return InvalidField(field, "a name of %d bytes; at most %d", len(name), MaxName)
	case !envName.MatchString(name):
		return InvalidField(field, "%q can't be the name of an environment variable: use letters, digits and _ . -, beginning with a letter or _", name)
	case gpu.IsRuntimeVariable(name):
		return InvalidField(field, "%s is reserved: berth itself gives a container its GPUs and their driver; choose their number with --gpus", name)
	}
	return nil
}

func validateEnvTexts(env []process.EnvVar) error {
	for _, v := range env {
		if err := cmp.Or(validateName("env", v.Name, MaxName), validateText("env."+v.Name, v.Value, MaxArgumentSize)); err != nil {
			return err
		}
	}
	return nil
}
