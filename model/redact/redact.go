// Package redact removes secrets from errors, strings and logs.
package redact

import (
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"

	"berth/internal/secretscan"
	"berth/model"
)

// Error removes secrets from err's message. The result still works with errors.Is.
func Error(err error, secrets map[string]model.Secret) error {
	text := Text(err.Error(), secrets)
	if text == err.Error() {
		return err
	}
	return &redactedError{text: text, err: err}
}

// redactedError matches the original error in errors.Is. It has no Unwrap method, which would expose the secrets in the
// original message.
type redactedError struct {
	text string
	err  error
}

func (e *redactedError) Error() string        { return e.text }
func (e *redactedError) Is(target error) bool { return errors.Is(e.err, target) }

// Text replaces the secrets in text with "[redacted]", whether they appear plain or quoted.
func Text(text string, secrets map[string]model.Secret) string {
	var pairs []string
	for _, form := range formsOf(secrets) {
		pairs = append(pairs, form, model.Secret{}.String()) // any Secret prints as "[redacted]"
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

// minLineBytes is the shortest line of a multiline secret that's treated as a secret on its own. Shorter lines, such as
// a lone brace, could appear anywhere.
const minLineBytes = 12

// formsOf returns all the strings that would reveal one of the secrets. They're sorted longest first, because one
// secret may be part of another. A secret's individual lines are included too, because a log can put a timestamp in
// front of each line.
func formsOf(secrets map[string]model.Secret) (forms []string) {
	for _, secret := range secrets {
		// If a secret comes at the end of an error message, its whitespace may have been trimmed.
		if plain := strings.TrimSpace(secret.Reveal()); plain != "" {
			forms = append(forms, quotedForms(plain)...)
		}
		forms = append(forms, secretscan.Forms(secret.Reveal())...) // adds common encodings
		for line := range strings.Lines(secret.Reveal()) {
			line = strings.TrimSpace(line)
			if len(line) >= minLineBytes {
				forms = append(forms, line)
			}
		}
	}

	slices.SortFunc(forms, longestFirst)
	return forms
}

func longestFirst(x, y string) int { return len(y) - len(x) }

// quotedForms returns the ways in which plain could appear in a message: as is, quoted once, and quoted twice.
func quotedForms(plain string) []string {
	forms := []string{plain}
	for range 2 {
		// Each round quotes all the forms found so far. The loop doesn't visit the ones that it appends.
		for _, form := range forms {
			for _, quote := range []func(string) string{strconv.Quote, strconv.QuoteToASCII, quoteJSON} {
				quoted := quote(form)
				forms = append(forms, quoted[1:len(quoted)-1]) // without the surrounding quotes
			}
		}
		slices.Sort(forms)
		forms = slices.Compact(forms)
	}
	return forms
}

func quoteJSON(text string) string {
	quoted, _ := json.Marshal(text) // a string can always be encoded
	return string(quoted)
}
