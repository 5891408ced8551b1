package access

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"encoding/json"
	"fmt"
)

// sealer encrypts values that browsers store for this cluster. All servers have the same key, so any server can decrypt
// the values. The purpose is the additional data of the AEAD: a text that was encrypted for one purpose is invalid for
// any other purpose.
type sealer struct{ aead cipher.AEAD }

func newSealer(key []byte) (sealer, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return sealer{}, fmt.Errorf("access: load session key: %w", err)
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		return sealer{}, fmt.Errorf("access: load session key: %w", err)
	}
	return sealer{aead}, nil
}

// seal returns a text that is valid in cookies and URLs.
func (s sealer) seal(purpose string, v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err) // a value that JSON can't express is a bug
	}
	return base64.RawURLEncoding.EncodeToString(s.aead.Seal(nil, nil, text, []byte(purpose)))
}

// open reports whether seal has made the text for this purpose, and reads the value into v.
func (s sealer) open(purpose, text string, v any) bool {
	sealed, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil {
		return false
	}
	plain, err := s.aead.Open(nil, nil, sealed, []byte(purpose))
	return err == nil && json.Unmarshal(plain, v) == nil
}
