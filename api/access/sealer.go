package access

import (
	"encoding/base64"
	"encoding/json"

	"berth/internal/keyset"
)

// sealer encrypts values that browsers store for this cluster. All servers have the same keys, so any server can decrypt
// the values. The purpose is the additional data of the AEAD: a text that was encrypted for one purpose is invalid for
// any other purpose.
type sealer struct{ keys keyset.Set }

const sealerPurpose = "browser sessions"

// seal returns a text that is valid in cookies and URLs.
func (s sealer) seal(purpose string, v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err) // a value that JSON can't express is a bug
	}
	return base64.RawURLEncoding.EncodeToString(s.keys.Seal(text, text, purpose))
}

// open reports whether seal has made the text for this purpose, and reads the value into v.
func (s sealer) open(purpose, text string, v any) bool {
	sealed, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil {
		return false
	}
	plain, err := s.keys.Open(sealed, purpose)
	return err == nil && json.Unmarshal(plain, v) == nil
}
