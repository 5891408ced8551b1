// Package username decides whether two user names differ only in ways that people overlook.
//
// The state machine's rules depend on the answers, so they must be the same in every build. This package therefore uses
// only the characters of one Unicode version. Unicode promises that their normalization and case folding never change
// (https://www.unicode.org/policies/stability_policy.html). Newer characters are compared exactly.
package username

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"
	"golang.org/x/text/unicode/rangetable"
)

// stable holds the characters that Fold normalizes. A newer version would change how old log entries are applied.
var stable = rangetable.Assigned("15.0.0")

// invisible holds the control characters, the line and paragraph separators, and the characters that have the property
// Default_Ignorable_Code_Point in Unicode 15.0.
var invisible = &unicode.RangeTable{
	R16: []unicode.Range16{
		{Lo: 0x0000, Hi: 0x001f, Stride: 1},
		{Lo: 0x007f, Hi: 0x009f, Stride: 1},
		{Lo: 0x00ad, Hi: 0x00ad, Stride: 1},
		{Lo: 0x034f, Hi: 0x034f, Stride: 1},
		{Lo: 0x061c, Hi: 0x061c, Stride: 1},
		{Lo: 0x115f, Hi: 0x1160, Stride: 1},
		{Lo: 0x17b4, Hi: 0x17b5, Stride: 1},
		{Lo: 0x180b, Hi: 0x180f, Stride: 1},
		{Lo: 0x200b, Hi: 0x200f, Stride: 1},
		{Lo: 0x2028, Hi: 0x202e, Stride: 1},
		{Lo: 0x2060, Hi: 0x206f, Stride: 1},
		{Lo: 0x3164, Hi: 0x3164, Stride: 1},
		{Lo: 0xfe00, Hi: 0xfe0f, Stride: 1},
		{Lo: 0xfeff, Hi: 0xfeff, Stride: 1},
		{Lo: 0xffa0, Hi: 0xffa0, Stride: 1},
		{Lo: 0xfff0, Hi: 0xfff8, Stride: 1},
	},
	R32: []unicode.Range32{
		{Lo: 0x1bca0, Hi: 0x1bca3, Stride: 1},
		{Lo: 0x1d173, Hi: 0x1d17a, Stride: 1},
		{Lo: 0xe0000, Hi: 0xe0fff, Stride: 1},
	},
}

// Fold returns a key that is equal for names that differ only in case, spacing, invisible characters or Unicode
// normalization. Accents count, and so do letters of other scripts that look alike.
func Fold(name string) string {
	needsFolding := func(c rune) bool { return c <= ' ' || c > '~' || 'A' <= c && c <= 'Z' }
	if !strings.ContainsFunc(name, needsFolding) {
		return name
	}

	var folded, pending strings.Builder
	flush := func() {
		caseless := cases.Fold().String(norm.NFKC.String(pending.String()))
		folded.WriteString(norm.NFKC.String(caseless))
		pending.Reset()
	}
	for _, c := range name {
		switch {
		case unicode.Is(invisible, c):
		case unicode.Is(stable, c):
			pending.WriteRune(c)
		default:
			flush()
			folded.WriteRune(c)
		}
	}
	flush()

	return strings.Join(strings.FieldsFunc(folded.String(), isSpace), " ")
}

// HasHiddenCharacters reports whether name has an invisible character, or starts or ends with a space.
func HasHiddenCharacters(name string) bool {
	first, _ := utf8.DecodeRuneInString(name)
	last, _ := utf8.DecodeLastRuneInString(name)
	isInvisible := func(c rune) bool { return unicode.Is(invisible, c) }
	return isSpace(first) || isSpace(last) || strings.ContainsFunc(name, isInvisible)
}

// isSpace reports whether c is a space separator in Unicode 15.0.
func isSpace(c rune) bool {
	return strings.ContainsRune(" \u00a0\u1680\u202f\u205f\u3000", c) || '\u2000' <= c && c <= '\u200a'
}
