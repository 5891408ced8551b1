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

// Error removes secrets from an error. errors.Is still works for the result.
func Error(err error, secrets map[string]model.Secret) error {
	text := Text(err.Error(), secrets)
	if text == err.Error() {
		return err
	}
	return &redactedError{text: text, err: err}
}

// redactedError matches the original error with errors.Is, but doesn't unwrap to
// it.
type redactedError struct {
	text string
	err  error
}

func (e *redactedError) Error() string        { return e.text }
func (e *redactedError) Is(target error) bool { return errors.Is(e.err, target) }

// Text replaces secrets in a text, plain or quoted.
func Text(text string, secrets map[string]model.Secret) string {
	var pairs []string
	for _, form := range formsOf(secrets) {
		pairs = append(pairs, form, model.Secret{}.String())
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

// minLineBytes is the length from which a single line of a secret counts as a secret. Shorter lines, such as a brace, are
// in any text.
const minLineBytes = 12

// formsOf returns the texts that reveal secrets, the longest first, because one secret may be a part of another. The lines
// of a secret count alone too, because a log can have a time before each line.
func formsOf(secrets map[string]model.Secret) (forms []string) {
	for _, secret := range secrets {
		// The runtime may have trimmed a secret at the end of its message.
		if plain := strings.TrimSpace(secret.Reveal()); plain != "" {
			forms = append(forms, quotedForms(plain)...)
		}
		forms = append(forms, secretscan.Forms(secret.Reveal())...)
		for line := range strings.Lines(secret.Reveal()) {
			if line = strings.TrimSpace(line); len(line) >= minLineBytes {
				forms = append(forms, line)
			}
		}
	}

	slices.SortFunc(forms, longestFirst)
	return forms
}

func longestFirst(x, y string) int { return len(y) - len(x) }

// quotedForms returns the forms in which a text may appear in a message: plain,
// quoted once, and quoted twice.
func quotedForms(plain string) []string {
	forms := []string{plain}
	for range 2 {
		for _, form := range forms {
			for _, quote := range []func(string) string{strconv.Quote, strconv.QuoteToASCII, quoteJSON} {
				quoted := quote(form)
				forms = append(forms, quoted[1:len(quoted)-1])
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
