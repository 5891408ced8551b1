package model

import (
	"encoding/json"
	"strings"
	"unicode"

	"berth/internal/words"
)

// validateText checks the length in bytes and refuses zero bytes, which neither file names nor
// arguments of a process can contain.
func validateText(field, s string, longest int) error {
	switch {
	case len(s) > longest:
		return InvalidField(field, "too long (%d bytes, max %d)", len(s), longest)
	case strings.ContainsRune(s, 0):
		return InvalidField(field, "can't contain a NUL byte")
	}
	return nil
}

// validateName is validateText for texts of one line: control characters are refused.
func validateName(field, s string, longest int) error {
	if err := validateText(field, s, longest); err != nil {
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

// ValidateRange refuses a number below least or above most.
func ValidateRange[N int | int64](field string, n, least, most N) error {
	if n < least || n > most {
		return InvalidField(field, "%s", words.OutOfRange(field, int64(n), int64(least), int64(most)))
	}
	return nil
}

func validateCount(field string, n, most int) error {
	if n > most {
		return InvalidField(field, "too many entries (%d, max %d)", n, most)
	}
	return nil
}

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

// MaxJSONDepth is the largest number of nested objects and lists in any JSON from a user. JSON parsers of clients limit
// the depth, so one deep object could make a whole list of the API unreadable.
const MaxJSONDepth = 32

// IsWithinJSONDepth reports whether a JSON text has at most MaxJSONDepth levels. The text may be invalid.
func IsWithinJSONDepth(text []byte) bool {
	depth := 0
	inString := false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case inString && c == '\\':
			i++ // the next character doesn't end the string
		case c == '"':
			inString = !inString
		case inString:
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
