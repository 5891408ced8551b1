package access

import (
	"encoding/base64"
	"encoding/json"

	"berth/internal/keyset"
)

// sealer encrypts values that browsers store on the cluster's behalf, such as sessions. All servers have the same keys,
// so any of them can decrypt a value.
//
// Each value is encrypted for a purpose, a label that says what the value is for. The purpose is used as the AEAD's
// additional data, so a value that was encrypted for one purpose is invalid for any other.
type sealer struct{ keys keyset.Set }

// sealerPurpose is the label with which a sealer's keys are derived from the cluster's keyring.
const sealerPurpose = "browser sessions"

// seal encrypts v and returns a string that's safe to use in cookies and URLs.
func (s sealer) seal(purpose string, v any) string {
	plain, err := json.Marshal(v)
	if err != nil {
		panic(err) // passing a value that can't be marshaled is a bug
	}
	sealed := s.keys.Seal(plain, plain, purpose) // the first argument lets Seal reuse plain's memory
	return base64.RawURLEncoding.EncodeToString(sealed)
}

// open decrypts text into v. It reports whether text was produced by seal for the same purpose.
func (s sealer) open(purpose, text string, v any) bool {
	sealed, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil {
		return false
	}
	plain, err := s.keys.Open(sealed, purpose)
	if err != nil {
		return false
	}
	return json.Unmarshal(plain, v) == nil
}
