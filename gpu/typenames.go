package gpu

import (
	"iter"
	"slices"
	"strings"
	"unicode"
)

// TypeName returns the canonical type of a driver's model name, or of a name that a person has typed:
// upper case, without "NVIDIA" and "Tesla", with hyphens between the words (docs/internals/rules/units.md).
func TypeName(model string) string {
	words := strings.FieldsFunc(strings.ToUpper(model), func(r rune) bool { return unicode.IsSpace(r) || r == '-' || r == '_' })
	for len(words) > 1 && (words[0] == "NVIDIA" || words[0] == "TESLA") {
		words = words[1:]
	}
	return strings.Join(words, "-")
}

// TypeKey returns a text that is equal for "RTX 4090", "rtx-4090" and "RTX4090".
func TypeKey(name string) string { return strings.ReplaceAll(TypeName(name), "-", "") }

// Alternatives returns the canonical names in a request. A request lists GPU types, separated by "|" or commas.
func Alternatives(request string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for item := range strings.FieldsFuncSeq(request, func(r rune) bool { return r == '|' || r == ',' }) {
			if name := TypeName(item); name != "" && !yield(name) {
				return
			}
		}
	}
}

// Matches reports whether the type of a device matches one of the names in a request. Names with MIG match only
// MIG devices. All other names match only whole GPUs, and an empty request matches all whole GPUs.
func Matches(request string, info *Info) bool {
	isMIG := info.Parent != ""
	if strings.TrimSpace(request) == "" {
		return !isMIG
	}
	for name := range Alternatives(request) {
		if NamesMIG(name) == isMIG && matchName(name, info.Type) {
			return true
		}
	}
	return false
}

// productLines are the words that precede the model in the names of some drivers. People often leave
// these words out.
var productLines = []string{"GEFORCE", "QUADRO", "RTX", "GTX", "TITAN"}

// matchName reports whether all words of a canonical name are in a device type, and whether one of these words
// is the model: "A100-80GB" matches "A100-SXM4-80GB", but "80GB" doesn't. A name with product lines
// only, such as "RTX", matches all their models. A name with MIG needs no model.
func matchName(name, deviceType string) bool {
	if rest, ok := strings.CutPrefix(deviceType, name); ok && (rest == "" || rest[0] == '-') {
		return true // the most frequent case
	}

	model := modelIndex(deviceType)
	hasModel := NamesMIG(name)
	hasDetail := false
	for word := range strings.SplitSeq(strings.ReplaceAll(name, "-GB", "GB"), "-") { // people write "80 GB"
		begin, end := findWord(deviceType, word)
		if end == 0 {
			return false
		}
		hasModel = hasModel || begin <= model && model < end
		hasDetail = hasDetail || begin > model
	}
	return hasModel || !hasDetail
}

// modelIndex returns where the first word after the product lines begins.
func modelIndex(deviceType string) int {
	at := 0
	for word := range strings.SplitSeq(deviceType, "-") {
		if !slices.Contains(productLines, word) {
			return at
		}
		at += len(word) + 1
	}
	return at
}

// findWord returns where a word begins and ends in a device type. The word may stand for several words
// of the type, such as "RTX4090" for "RTX-4090". An end of 0 means that the word isn't there.
func findWord(deviceType, word string) (begin, end int) {
	for next := range strings.SplitSeq(deviceType, "-") {
		if length := spelledLength(deviceType[begin:], word); length > 0 {
			return begin, begin + length
		}
		begin += len(next) + 1
	}
	return 0, 0
}

// spelledLength returns the length of the words at the beginning of text that, joined without hyphens, are
// equal to word. For "RTX-4090-D" and "RTX4090", that is 8. The result is 0 if there are no such words.
func spelledLength(text, word string) int {
	matched := 0
	for at := range len(text) {
		switch {
		case text[at] == '-' && matched == len(word):
			return at
		case text[at] == '-':
		case matched == len(word) || text[at] != word[matched]:
			return 0
		default:
			matched++
		}
	}

	if matched < len(word) {
		return 0
	}
	return len(text)
}

// NamesMIG reports whether a request names a MIG device.
func NamesMIG(request string) bool { return strings.Contains(strings.ToUpper(request), "MIG") }
