package model

import (
	"regexp"
	"strings"
)

// Maximum lengths of texts. 60 comes from the API of the product exalsius, which berth also serves, and 63 from DNS
// labels.
const (
	MaxInstanceName = 60
	MaxSlug         = 63
	MaxName         = 255       // other names, types and references
	MaxText         = 4096      // descriptions and messages
	MaxSettings     = 64 * 1024 // JSON of a settings object
)

// idForm is the form of the ids of all objects (RFC 9562).
var idForm = regexp.MustCompile(`(?i)^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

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
		return InvalidField(field, "%q looks like an ID and can't be used as a name", name)
	}
	return nil
}

// ValidateLabel checks that s is a DNS label of at most longest characters: a–z, 0–9 and inner
// hyphens. Labels are names of objects, so s must not have the form of an id.
func ValidateLabel(field, s string, longest int) error {
	return validateWord(field, s, longest, "-", "lowercase letters, digits and hyphens")
}

// ValidateSlug checks the slug of a workspace: a DNS label that may also have inner underscores.
func ValidateSlug(slug string) error {
	return validateWord("slug", slug, MaxSlug, "-_", "lowercase letters, digits, hyphens and underscores")
}

// validateWord checks that s has only a–z, 0–9 and inner separators. allowed names these characters for the error.
func validateWord(field, s string, longest int, separators, allowed string) error {
	switch {
	case s == "":
		return InvalidField(field, "is required")
	case len(s) > longest:
		return InvalidField(field, "too long (%d characters, max %d)", len(s), longest)
	case strings.Trim(s, separators) != s:
		return InvalidField(field, "%q must start and end with a letter or digit", s)
	case strings.Trim(s, "abcdefghijklmnopqrstuvwxyz0123456789"+separators) != "":
		return InvalidField(field, "%q must contain only %s", s, allowed)
	}
	return validateNotID(field, s)
}

// ValidateDomain checks that s is a host name of several labels, in lower case.
func ValidateDomain(field, s string) error {
	labels := strings.Split(s, ".")
	if len(labels) < 2 || len(s) > 253 {
		return InvalidField(field, "must be a fully qualified domain name, e.g. gpu.lab (got %q)", s)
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
	slug = strings.TrimRight(slug[:min(len(slug), MaxSlug)], "-")
	if idForm.MatchString(slug) {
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

// OwnedRef returns OWNER/NAME, by which people name the instance of a colleague.
func OwnedRef(owner, name string) string { return owner + "/" + name }

// SplitOwnedRef is the inverse of OwnedRef. The owner is empty for a name alone.
func SplitOwnedRef(ref string) (owner, name string) {
	slash := strings.LastIndexByte(ref, '/')
	return ref[:max(0, slash)], ref[slash+1:]
}
