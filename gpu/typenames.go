package gpu

import (
	"iter"
	"slices"
	"strings"
	"unicode"
)

// A GPU type such as "GEFORCE-RTX-4090-D" consists of hyphenated words: any product lines (GEFORCE, RTX), then the
// model (4090), then any details (D). Users request GPUs by type, and may leave out some of the words.

// TypeName returns the canonical GPU type for a model name, whether it comes from the driver or from a user. The
// result is uppercase and hyphenated, without "NVIDIA" or "Tesla". See docs/internals/rules/units.md.
func TypeName(model string) string {
	isSeparator := func(r rune) bool { return unicode.IsSpace(r) || r == '-' || r == '_' }
	words := strings.FieldsFunc(strings.ToUpper(model), isSeparator)
	for len(words) > 1 && (words[0] == "NVIDIA" || words[0] == "TESLA") {
		words = words[1:]
	}
	return strings.Join(words, "-")
}

// TypeKey returns a key for comparing type names. "RTX 4090", "rtx-4090" and "RTX4090" all have the same key.
func TypeKey(name string) string { return strings.ReplaceAll(TypeName(name), "-", "") }

// Alternatives yields the canonical type names in a request, which is a list of GPU types separated by "|" or commas.
func Alternatives(request string) iter.Seq[string] {
	return func(yield func(string) bool) {
		isSeparator := func(r rune) bool { return r == '|' || r == ',' }
		for item := range strings.FieldsFuncSeq(request, isSeparator) {
			name := TypeName(item)
			if name == "" {
				continue
			}
			if !yield(name) {
				return
			}
		}
	}
}

// Matches reports whether a device's type matches one of the names in a request. Names that contain "MIG" match only
// MIG devices, and all other names match only whole GPUs. An empty request matches every whole GPU.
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

// productLines are the words that can precede the model in a type name. People often leave them out.
var productLines = []string{"GEFORCE", "QUADRO", "RTX", "GTX", "TITAN"}

// matchName reports whether a requested name, in canonical form, matches deviceType. Every word of the name must appear
// in deviceType, and one of them must be the model. For example, "A100-80GB" matches "A100-SXM4-80GB", but "80GB"
// doesn't. Two kinds of names need no model: names that contain "MIG", and names made only of product lines, such as
// "RTX".
func matchName(name, deviceType string) bool {
	// In the common case, the name is simply the type's leading words.
	rest, ok := strings.CutPrefix(deviceType, name)
	if ok && (rest == "" || rest[0] == '-') {
		return true
	}

	modelStart := modelIndex(deviceType)
	hasModel := false  // whether a word matches the model
	hasDetail := false // whether a word matches something after the model

	words := strings.ReplaceAll(name, "-GB", "GB") // people write "80 GB"
	for word := range strings.SplitSeq(words, "-") {
		start, end := findWord(deviceType, word)
		if end == 0 {
			return false // the word isn't in deviceType
		}
		if start <= modelStart && modelStart < end {
			hasModel = true
		}
		if start > modelStart {
			hasDetail = true
		}
	}

	onlyProductLines := !hasModel && !hasDetail
	return NamesMIG(name) || hasModel || onlyProductLines
}

// modelIndex returns the offset of the model in deviceType. The model is the first word after the product lines.
func modelIndex(deviceType string) int {
	offset := 0
	for word := range strings.SplitSeq(deviceType, "-") {
		if !slices.Contains(productLines, word) {
			return offset
		}
		offset += len(word) + 1
	}
	return offset
}

// findWord returns the start and end offsets of word in deviceType, or 0, 0 if it isn't there. The word may span
// several of the type's words, as "RTX4090" does in "RTX-4090".
func findWord(deviceType, word string) (start, end int) {
	for typeWord := range strings.SplitSeq(deviceType, "-") {
		if length := spelledLength(deviceType[start:], word); length > 0 {
			return start, start + length
		}
		start += len(typeWord) + 1
	}
	return 0, 0
}

// spelledLength checks whether text starts with whole words that spell word when hyphens are ignored. It returns the
// length of that prefix, or 0 if there is none. For "RTX-4090-D" and "RTX4090", it returns len("RTX-4090").
func spelledLength(text, word string) int {
	matched := 0 // number of bytes of word found so far
	for i := range len(text) {
		if text[i] == '-' {
			if matched == len(word) {
				return i
			}
			continue
		}
		if matched == len(word) || text[i] != word[matched] {
			return 0
		}
		matched++
	}

	if matched < len(word) {
		return 0
	}
	return len(text)
}

// NamesMIG reports whether a request names a MIG device.
func NamesMIG(request string) bool { return strings.Contains(strings.ToUpper(request), "MIG") }
