// Package secretscan finds secret values in files before they pass from one user to another.
//
// A server turns the values into a Search, which contains only their fingerprints. That lets a node scan for secrets
// its runs never received. Values in compressed or encrypted files aren't detected.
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

// Forms returns the texts that reveal a value: the value and the tokens in it, each plain and in common encodings. A
// trivial value has no forms, because it is in any set of files.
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
	wordOrNumber = regexp.MustCompile(`^([a-z]{0,10}|[0-9]{0,10})$`)
	longWord     = regexp.MustCompile(`[\w-]{20,}`)
	randomText   = regexp.MustCompile(`[a-z].*[A-Z].*[a-z].*[A-Z]|[0-9a-f]{24}`)
)

func isTrivial(value string) bool {
	const minDistinct = 4
	distinct := []byte(value)
	slices.Sort(distinct)
	return len(value) < minBytes || len(slices.Compact(distinct)) < minDistinct || wordOrNumber.MatchString(value)
}

// tokensIn returns the random parts of a value such as a URL with a password, which programs may store alone.
func tokensIn(value string) []string {
	const maxTokens = 8
	if strings.Contains(value, "-----BEGIN ") { // all keys of a type begin alike
		return nil
	}
	tokens := slices.DeleteFunc(longWord.FindAllString(value, -1), func(word string) bool { return !randomText.MatchString(word) })
	return tokens[:min(len(tokens), maxTokens)]
}

func encodings(plain string) []string {
	quoted, _ := json.Marshal(plain) // a string can always be encoded
	inJSON := string(quoted[1 : len(quoted)-1])
	inQuery := url.QueryEscape(plain)
	inURL := strings.ReplaceAll(inQuery, "+", "%20")
	forms := []string{
		plain, hex.EncodeToString([]byte(plain)),
		inJSON, strings.NewReplacer(`\u003c`, "<", `\u003e`, ">", `\u0026`, "&").Replace(inJSON),
		inQuery, inURL, strings.ReplaceAll(inURL, "%2F", "/"), url.PathEscape(plain), url.User(plain).String(),
	}

	// In the base64 of "user:password", the value begins at any of three offsets. Its first and last characters
	// depend on its neighbors.
	for offset, skipped := range []int{0, 2, 3} {
		shifted := append(make([]byte, offset), plain...)
		for _, alphabet := range []*base64.Encoding{base64.RawStdEncoding, base64.RawURLEncoding} {
			forms = append(forms, alphabet.EncodeToString(shifted)[skipped:len(shifted)*4/3])
		}
	}
	return forms
}
