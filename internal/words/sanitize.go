package words

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// Sanitize replaces control characters, so that a name or message can't send commands to the
// terminal or change the order of the text around it.
func Sanitize(text string) string {
	return strings.Map(func(c rune) rune {
		switch {
		case c == '\n' || c == '\t':
			return ' '
		case IsControl(c) || c == utf8.RuneError:
			return '?'
		}
		return c
	}, text)
}

// IsControl reports whether a terminal would interpret c instead of displaying it.
func IsControl(c rune) bool { return unicode.IsControl(c) || unicode.Is(unicode.Bidi_Control, c) }
