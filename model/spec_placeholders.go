package model

import (
	"maps"
	"regexp"
	"strings"
)

// Texts of templates contain ${name} for the value of a variable. A second dollar sign makes the
// text literal, as in Compose files: $${name} stands for ${name}, and $$${name} for a dollar sign
// and the value. Dollar signs elsewhere have no special meaning.
//
// Servers replace all variables except secrets. The node replaces the secrets when the container
// starts, so the rendered texts of a RunSpec still have ${name} of secrets, and $${name} where
// ${name} is literal.

// placeholder matches ${name} with all dollar signs before the brace.
var placeholder = regexp.MustCompile(`(\$+)\{([a-z][a-zA-Z0-9_]*)\}`)

// secretMark marks the position of a secret while a text is rendered. Validation refuses zero bytes, so no other text
// contains the mark.
const secretMark = "\x00"

// markedName matches {name} with all dollar signs and the secretMark before the brace.
var markedName = regexp.MustCompile(`\$*` + secretMark + `?\{[a-z][a-zA-Z0-9_]*\}`)

// placeholderNames returns the names of the variables that a text uses.
func placeholderNames(text string) (names []string) {
	for _, m := range placeholder.FindAllStringSubmatch(text, -1) {
		if len(m[1])%2 == 1 {
			names = append(names, m[2])
		}
	}
	return names
}

// Expand replaces ${name} and $${name} of the variables in values. Other names stay unchanged.
func Expand(text string, values map[string]string) string {
	return placeholder.ReplaceAllStringFunc(text, func(match string) string {
		if _, known := values[nameIn(match)]; !known {
			return match
		}
		return expandMatch(match, values)
	})
}

// expandAll replaces each ${name} and $${name}.
func expandAll(text string, values map[string]string) string {
	return placeholder.ReplaceAllStringFunc(text, func(match string) string { return expandMatch(match, values) })
}

func expandMatch(match string, values map[string]string) string {
	dollars := strings.IndexByte(match, '{')
	text := match[dollars:]
	if dollars%2 == 1 {
		text = values[nameIn(match)]
	}
	return strings.Repeat("$", dollars/2) + text
}

// escape returns a text that expandAll turns into the given text.
func escape(text string) string {
	return placeholder.ReplaceAllStringFunc(text, func(match string) string {
		return strings.Repeat("$", strings.IndexByte(match, '{')) + match
	})
}

// nameIn returns the name between the braces of a match.
func nameIn(match string) string { return match[strings.IndexByte(match, '{')+1 : len(match)-1] }

// expandForNode replaces all variables except secrets, which the node replaces with Expand.
func expandForNode(text string, values map[string]string, secrets map[string]Secret) string {
	marked := maps.Clone(values)
	for name := range secrets {
		marked[name] = secretMark + "{" + name + "}"
	}
	return escapeForNode(expandAll(text, marked), secrets)
}

// escapeForNode is the inverse of Expand: on the node, Expand turns the result into the given text, with
// a secret in the place of each secretMark.
func escapeForNode(text string, secrets map[string]Secret) string {
	return markedName.ReplaceAllStringFunc(text, func(match string) string {
		name := nameIn(match)
		if _, isSecret := secrets[name]; !isSecret {
			return match
		}
		dollars := 2 * strings.Count(match, "$")
		if strings.Contains(match, secretMark) {
			dollars++
		}
		return strings.Repeat("$", dollars) + "{" + name + "}"
	})
}
