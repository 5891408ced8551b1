package model

import (
	"encoding/json"
	"strings"
	"unicode"

	"berth/internal/words"
)

// validateText checks the length of s in bytes. It also rejects NUL bytes, which can't appear in file names or process
// arguments.
func validateText(field, s string, maxBytes int) error {
	switch {
	case len(s) > maxBytes:
		return InvalidField(field, "too long (%d bytes, max %d)", len(s), maxBytes)
	case strings.ContainsRune(s, 0):
		return InvalidField(field, "can't contain a NUL byte")
	}
	return nil
}

// validateName is like validateText for single-line strings, so it also rejects control characters.
func validateName(field, s string, maxBytes int) error {
	if err := validateText(field, s, maxBytes); err != nil {
		return err
	}
	if strings.ContainsFunc(s, unicode.IsControl) {
		return InvalidField(field, "can't contain newlines or other control characters (got %q)", s)
	}
	return nil
}

func validateRequiredName(field, s string) error {
	if s == "" {
		return InvalidField(field, "is required")
	}
	return validateName(field, s, MaxName)
}

// ValidateRange checks that n is between least and most, inclusive.
func ValidateRange[N int | int64](field string, n, least, most N) error {
	if n < least || n > most {
		return InvalidField(field, "%s", words.OutOfRange(field, int64(n), int64(least), int64(most)))
	}
	return nil
}

// validateCount checks that a list with n entries is within limit.
func validateCount(field string, n, limit int) error {
	if n > limit {
		return InvalidField(field, "too many entries (%d, max %d)", n, limit)
	}
	return nil
}

// validateSettings checks the free-form JSON object that users can attach to a workspace or project. It may be absent.
func validateSettings(s json.RawMessage) error {
	if len(s) == 0 {
		return nil
	}
	if len(s) > MaxSettings {
		return InvalidField("settings", "too large (%d bytes, max %d)", len(s), MaxSettings)
	}

	var object map[string]json.RawMessage
	if err := json.Unmarshal(s, &object); err != nil || object == nil {
		return InvalidField("settings", "must be a JSON object")
	}
	if !IsWithinJSONDepth(s) {
		return InvalidField("settings", "nested too deeply (max %d levels)", MaxJSONDepth)
	}
	return nil
}

// MaxJSONDepth limits how deeply objects and arrays can be nested in JSON from a user. Clients' JSON parsers have depth
// limits, so a single deep object could make a whole list response unreadable.
const MaxJSONDepth = 32

// IsWithinJSONDepth reports whether text is nested at most MaxJSONDepth levels deep. text needn't be valid JSON.
func IsWithinJSONDepth(text []byte) bool {
	depth := 0
	inString := false
	for i := 0; i < len(text); i++ {
		c := text[i]
		switch {
		case inString && c == '\\':
			i++ // skip the escaped character, which may be a quote
		case c == '"':
			inString = !inString
		case inString:
			// Brackets inside strings don't count.
		case c == '{' || c == '[':
			depth++
			if depth > MaxJSONDepth {
				return false
			}
		case c == '}' || c == ']':
			depth--
		}
	}
	return true
}
