package secretscan

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"
)

// maxBytes is the most bytes of a secret that a fingerprint covers.
const maxBytes = 96

// Search describes the secrets to look for, without revealing their values. The zero value finds nothing.
type Search struct {
	Salt         uint64        `json:"salt"`
	Fingerprints []Fingerprint `json:"fingerprints"`
	// Logins, if not nil, also looks for credentials that berth was never given.
	Logins *Logins `json:"logins,omitempty"`
}

// Fingerprint recognizes one form of a secret: its value or a token in it, either plain or in an encoding such as
// base64.
type Fingerprint struct {
	// Secret is the name of the secret.
	Secret string `json:"secret"`
	// Size is the number of bytes that Sum covers.
	Size int `json:"size"`
	// Tail is a fast hash of the last minBytes bytes. A scanner computes the slower Sum only where Tail matches.
	Tail uint16 `json:"tail"`
	// Sum is the salted SHA-256 hash of the bytes.
	Sum []byte `json:"sum"`
}

// Finding says where a secret was found. It never contains the value.
type Finding struct {
	Secret string `json:"secret"`
	File   string `json:"file"`
	// IsPersonal means that File is a file or directory that may hold logins or history. Secret is then empty.
	IsPersonal bool `json:"is_personal,omitempty"`
}

// NewSearch returns a Search for values, which is keyed by secret name.
func NewSearch(values map[string][]string) Search {
	var salt [8]byte
	_, _ = rand.Read(salt[:]) // never fails
	s := Search{Salt: binary.LittleEndian.Uint64(salt[:])}

	for _, name := range slices.Sorted(maps.Keys(values)) {
		for _, value := range values[name] {
			for _, form := range Forms(value) {
				s.Fingerprints = append(s.Fingerprints, s.fingerprint(name, form))
			}
		}
	}
	return s
}

// fingerprint returns the fingerprint for one form of the named secret.
func (s Search) fingerprint(name, form string) Fingerprint {
	// Use the middle of a long form, because keys and JSON files all start and end alike.
	if len(form) > maxBytes {
		start := (len(form) - maxBytes) / 2
		form = form[start : start+maxBytes]
	}

	part := []byte(form)
	sum := s.sum(part)
	return Fingerprint{
		Secret: name,
		Size:   len(part),
		Tail:   tailHash(part[len(part)-minBytes:], s.Salt),
		Sum:    sum[:],
	}
}

// IsEmpty reports whether there is nothing to look for.
func (s Search) IsEmpty() bool { return len(s.Fingerprints) == 0 && s.Logins == nil }

// sum returns the SHA-256 hash of the 8-byte salt followed by text.
func (s Search) sum(text []byte) [sha256.Size]byte {
	var salted [8 + maxBytes]byte
	binary.LittleEndian.PutUint64(salted[:], s.Salt)
	n := copy(salted[8:], text)
	return sha256.Sum256(salted[:8+n])
}

// tailHash hashes 8 bytes to 16 bits with Fibonacci hashing.
func tailHash(tail []byte, salt uint64) uint16 {
	const goldenRatio = 0x9e3779b97f4a7c15 // 2^64 divided by the golden ratio
	salted := binary.LittleEndian.Uint64(tail) ^ salt
	return uint16((salted * goldenRatio) >> 48)
}
