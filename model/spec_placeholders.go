package model

import (
	"maps"
	"regexp"
	"strings"
)

// Strings in a template use ${name} to refer to a variable. As in Compose files, doubling the dollar sign escapes it:
// $${name} produces a literal ${name}, and $$${name} produces a dollar sign followed by the value. Dollar signs
// anywhere else have no special meaning.
//
// Variables are replaced in two stages. The server replaces everything except secrets when it renders the template.
// The node replaces the secrets when the container starts. In between, the strings in a RunSpec still contain ${name}
// where a secret belongs, and $${name} where the text "${name}" is meant literally.

// placeholder matches ${name}, including all the dollar signs before the brace.
var placeholder = regexp.MustCompile(`(\$+)\{([a-z][a-zA-Z0-9_]*)\}`)

// secretMark marks the position of a secret while a string is being rendered. Validation rejects NUL bytes, so the
// mark can't appear for any other reason.
const secretMark = "\x00"

// markedName matches {name}, including any dollar signs and secretMark before the brace.
var markedName = regexp.MustCompile(`\$*` + secretMark + `?\{[a-z][a-zA-Z0-9_]*\}`)

// placeholderNames returns the names of the variables that text refers to, skipping escaped placeholders.
func placeholderNames(text string) (names []string) {
	for _, m := range placeholder.FindAllStringSubmatch(text, -1) {
		dollars, name := m[1], m[2]
		if len(dollars)%2 == 1 { // an even number of dollar signs escapes the placeholder
			names = append(names, name)
		}
	}
	return names
}

// Expand replaces ${name} and unescapes $${name} for each name in values. It leaves other names unchanged.
func Expand(text string, values map[string]string) string {
	return placeholder.ReplaceAllStringFunc(text, func(match string) string {
		if _, known := values[nameIn(match)]; !known {
			return match
		}
		return expandMatch(match, values)
	})
}

// expandAll is like Expand, but treats names that aren't in values as having an empty value.
func expandAll(text string, values map[string]string) string {
	return placeholder.ReplaceAllStringFunc(text, func(match string) string {
		return expandMatch(match, values)
	})
}

// expandMatch expands a single placeholder. Each pair of dollar signs becomes one, and the variable is replaced only
// if a dollar sign is left over.
func expandMatch(match string, values map[string]string) string {
	dollars := strings.IndexByte(match, '{') // everything before the brace is a dollar sign
	text := match[dollars:]
	if dollars%2 == 1 {
		text = values[nameIn(match)]
	}
	return strings.Repeat("$", dollars/2) + text
}

// escape doubles the dollar signs of every placeholder, so that calling expandAll on the result yields the original.
func escape(text string) string {
	return placeholder.ReplaceAllStringFunc(text, func(match string) string {
		dollars := strings.IndexByte(match, '{')
		return strings.Repeat("$", dollars) + match
	})
}

// nameIn returns the name between the braces of a match.
func nameIn(match string) string {
	open := strings.IndexByte(match, '{')
	return match[open+1 : len(match)-1]
}

// expandForNode is the server's stage of the expansion. It replaces all variables except secrets, which the node later
// replaces with Expand.
//
// A variable's value could itself look like a reference to a secret. To tell the two apart, the real references are
// first rewritten to start with secretMark. For example, if key is a secret and the value of note is "${key}":
//
//	text:             ${key} ${note}
//	after expandAll:  <secretMark>{key} ${key}
//	result:           ${key} $${key}
func expandForNode(text string, values map[string]string, secrets map[string]Secret) string {
	marked := maps.Clone(values)
	for name := range secrets {
		marked[name] = secretMark + "{" + name + "}"
	}
	return escapeForNode(expandAll(text, marked), secrets)
}

// escapeForNode turns each marked secret in text back into ${name}, and escapes any other text that looks like a
// reference to one of the secrets. The node's call to Expand then fills in only the secrets that were marked.
func escapeForNode(text string, secrets map[string]Secret) string {
	return markedName.ReplaceAllStringFunc(text, func(match string) string {
		name := nameIn(match)
		if _, isSecret := secrets[name]; !isSecret {
			return match
		}

		// Escape the literal dollar signs, and add an unescaped one if this is a real reference to the secret.
		dollars := 2 * strings.Count(match, "$")
		if strings.Contains(match, secretMark) {
			dollars++
		}
		return strings.Repeat("$", dollars) + "{" + name + "}"
	})
}
