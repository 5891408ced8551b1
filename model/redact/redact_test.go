package redact

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strconv"
	"testing"

	"berth/model"
)

func TestRedact(t *testing.T) {
	secrets := map[string]model.Secret{}
	for i, text := range []string{"pass", "passphrase <1>", "tab\there", "Größe\n", "red", " ", ""} {
		secrets[strconv.Itoa(i)] = model.NewSecret(text)
	}
	const gone = "[redacted]"
	for text, want := range map[string]string{
		"nothing to hide":                         "nothing to hide",
		"A=pass, B=passphrase <1>":                "A=" + gone + ", B=" + gone,
		"tab\there":                               gone,
		strconv.Quote("tab\there"):                `"` + gone + `"`,
		strconv.Quote(strconv.Quote("tab\there")): `"\"` + gone + `\""`,
		strconv.QuoteToASCII("Größe"):             `"` + gone + `"`,
		`{"msg":"passphrase \u003c1\u003e"}`:      `{"msg":"` + gone + `"}`,
		"?p=passphrase+%3C1%3E":                   "?p=" + gone,
		"ends with Größe":                         "ends with " + gone,
		"red":                                     gone,
	} {
		if got := Text(text, secrets); got != want {
			t.Errorf("%s: %s, want %s (secrets %v)", text, got, want, slices.Collect(maps.Keys(secrets)))
		}
	}
	err := Error(fmt.Errorf("pass: %w", fs.ErrExist), secrets)
	if !errors.Is(err, fs.ErrExist) || errors.Is(err, fs.ErrNotExist) || errors.Unwrap(err) != nil {
		t.Errorf("the class of the error is lost, or its text shows: %v", err)
	}
}
