// Package secretscan finds secret values in files before they pass from one user to another.
//
// A server turns the values into a Search, which contains only their fingerprints. That lets a node scan for secrets
// that were never sent to it. Values in compressed or encrypted files aren't detected.
package secretscan

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// minBytes is the length of the shortest value that is searched for.
const minBytes = 8

// Forms returns the strings that would reveal a value: the value itself and the tokens in it, both plain and in common
// encodings. A trivial value has no forms, because it would be found in almost any set of files.
func Forms(value string) (forms []string) {
	value = strings.TrimSpace(value)
	for _, part := range append(tokensIn(value), value) {
		if !isTrivial(part) {
			forms = append(forms, encodings(part)...)
		}
	}
	slices.Sort(forms)
	return slices.Compact(forms)
}

var (
	// wordOrNumber matches a short lowercase word or a short number.
	wordOrNumber = regexp.MustCompile(`^([a-z]{0,10}|[0-9]{0,10})$`)
	// longWord matches a run of characters that is long enough to be a token.
	longWord = regexp.MustCompile(`[\w-]{20,}`)
	// randomText matches text that looks generated: it switches case repeatedly, or has a long run of hex digits.
	randomText = regexp.MustCompile(`[a-z].*[A-Z].*[a-z].*[A-Z]|[0-9a-f]{24}`)
)

// isTrivial reports whether a value is too short, repetitive or ordinary to search for.
func isTrivial(value string) bool {
	const minDistinct = 4
	sorted := []byte(value)
	slices.Sort(sorted)
	distinct := len(slices.Compact(sorted))
	return len(value) < minBytes || distinct < minDistinct || wordOrNumber.MatchString(value)
}

// tokensIn returns the random-looking parts of a value, such as the password in a URL. Programs may store those
// separately.
func tokensIn(value string) []string {
	const maxTokens = 8
	if strings.Contains(value, "-----BEGIN ") { // PEM keys of the same type all start alike
		return nil
	}

	words := longWord.FindAllString(value, -1)
	tokens := slices.DeleteFunc(words, func(word string) bool { return !randomText.MatchString(word) })
	return tokens[:min(len(tokens), maxTokens)]
}

// encodings returns plain as it would appear verbatim, and in hex, JSON, URLs and base64.
func encodings(plain string) []string {
	quoted, _ := json.Marshal(plain) // a string can always be encoded
	inJSON := string(quoted[1 : len(quoted)-1])
	inJSONWithRawHTML := strings.NewReplacer(`\u003c`, "<", `\u003e`, ">", `\u0026`, "&").Replace(inJSON)
	inQuery := url.QueryEscape(plain)
	inURL := strings.ReplaceAll(inQuery, "+", "%20")
	forms := []string{
		plain,
		hex.EncodeToString([]byte(plain)),
		inJSON,
		inJSONWithRawHTML,
		inQuery,
		inURL,
		strings.ReplaceAll(inURL, "%2F", "/"),
		url.PathEscape(plain),
		url.User(plain).String(),
	}

	// Base64 encodes groups of 3 bytes. In a longer string such as "user:password", the value can start at offset 0, 1
	// or 2 in a group, and each offset gives a different encoding. Leave out the characters that also depend on the
	// surrounding bytes: the first 0, 2 or 3, and a partial one at the end.
	for offset, skipped := range []int{0, 2, 3} {
		shifted := append(make([]byte, offset), plain...)
		end := len(shifted) * 4 / 3
		for _, alphabet := range []*base64.Encoding{base64.RawStdEncoding, base64.RawURLEncoding} {
			forms = append(forms, alphabet.EncodeToString(shifted)[skipped:end])
		}
	}
	return forms
}
