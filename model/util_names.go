package model

import (
	"regexp"
	"strings"
)

// Maximum string lengths, in bytes.
const (
	MaxInstanceName = 60        // matches the third-party exalsius API, which berth also implements
	MaxSlug         = 63        // the limit for a DNS label
	MaxName         = 255       // other names, types and references
	MaxText         = 4096      // descriptions and messages
	MaxSettings     = 64 * 1024 // a settings object, as JSON
)

// idForm matches a UUID (RFC 9562), the format of every object's ID.
var idForm = regexp.MustCompile(`(?i)^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

// CanonicalID lowercases ref if it's an ID, since that's how IDs are stored. Anything else is returned unchanged.
func CanonicalID(ref string) string {
	lower := strings.ToLower(ref)
	if lower != ref && idForm.MatchString(ref) {
		return lower
	}
	return ref
}

// validateNotID rejects a name that looks like an ID. Commands accept either an ID or a name, so such a name could be
// mistaken for another object.
func validateNotID(field, name string) error {
	if idForm.MatchString(name) {
		return InvalidField(field, "%q looks like an ID and can't be used as a name", name)
	}
	return nil
}

// ValidateLabel checks that s is a DNS label of at most maxLength characters: lowercase letters and digits, with
// hyphens allowed in between. Labels are used as object names, so s also must not look like an ID.
func ValidateLabel(field, s string, maxLength int) error {
	return validateWord(field, s, maxLength, "-", "lowercase letters, digits and hyphens")
}

// ValidateSlug checks a workspace slug, which is like a DNS label but can also contain underscores.
func ValidateSlug(slug string) error {
	return validateWord("slug", slug, MaxSlug, "-_", "lowercase letters, digits, hyphens and underscores")
}

// validateWord checks that s consists of lowercase letters and digits, with separators allowed in between. allowed
// describes those characters for the error message.
func validateWord(field, s string, maxLength int, separators, allowed string) error {
	switch {
	case s == "":
		return InvalidField(field, "is required")
	case len(s) > maxLength:
		return InvalidField(field, "too long (%d characters, max %d)", len(s), maxLength)
	case strings.Trim(s, separators) != s:
		return InvalidField(field, "%q must start and end with a letter or digit", s)
	case strings.Trim(s, "abcdefghijklmnopqrstuvwxyz0123456789"+separators) != "":
		return InvalidField(field, "%q must contain only %s", s, allowed)
	}
	return validateNotID(field, s)
}

// ValidateDomain checks that s is a lowercase domain name with at least two labels.
func ValidateDomain(field, s string) error {
	const maxDomainLength = 253

	labels := strings.Split(s, ".")
	if len(labels) < 2 || len(s) > maxDomainLength {
		return InvalidField(field, "must be a fully qualified domain name, e.g. gpu.lab (got %q)", s)
	}

	for _, label := range labels {
		if err := ValidateLabel(field, label, MaxSlug); err != nil {
			return err
		}
	}
	return nil
}

// Slugify converts a name to a DNS label. It returns "" if the name has no ASCII letters or digits, or if the result
// would look like an ID.
func Slugify(name string) string {
	slug := nonLabelText.ReplaceAllString(strings.ToLower(name), "-")
	slug = strings.TrimLeft(slug, "-")
	slug = slug[:min(len(slug), MaxSlug)]
	slug = strings.TrimRight(slug, "-")
	if idForm.MatchString(slug) {
		return ""
	}
	return slug
}

// nonLabelText matches a sequence of anything other than lowercase ASCII letters and digits.
var nonLabelText = regexp.MustCompile(`[^a-z0-9]+`)

// plainWords matches space-separated words that consist of letters, digits and the characters "_.:/@%+=,-". Each word
// must start with a letter, a digit or an underscore.
var plainWords = regexp.MustCompile(`^[\pL\pN_][\pL\pN_.:/@%+=,-]*( [\pL\pN_][\pL\pN_.:/@%+=,-]*)*$`)

// IsPlain reports whether a shell would read name literally: name has no special characters other than single spaces,
// and none of its words looks like a flag.
func IsPlain(name string) bool { return plainWords.MatchString(name) }

// ShellWord quotes name, if necessary, for a command that users will paste into a shell. Without quoting, a name
// chosen by another user could inject commands.
func ShellWord(name string) string {
	if IsPlain(name) && !strings.Contains(name, " ") {
		return name
	}
	return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
}

// OwnedRef returns OWNER/NAME, which is how users refer to someone else's instance.
func OwnedRef(owner, name string) string { return owner + "/" + name }

// SplitOwnedRef is the inverse of OwnedRef. owner is empty if ref is just a name.
func SplitOwnedRef(ref string) (owner, name string) {
	slash := strings.LastIndexByte(ref, '/')
	if slash < 0 {
		return "", ref
	}
	return ref[:slash], ref[slash+1:]
}
