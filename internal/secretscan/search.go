package secretscan

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"
)

// maxBytes is how much of a long form is compared.
const maxBytes = 96

// Search describes the secrets to look for, without revealing their values. The zero value finds nothing.
type Search struct {
	Salt         uint64        `json:"salt"`
	Fingerprints []Fingerprint `json:"fingerprints"`
}

// Fingerprint recognizes one form of a secret.
type Fingerprint struct {
	// Secret is the name of the secret.
	Secret string `json:"secret"`
	Size   int    `json:"size"`
	// Tail is a fast hash of the last minBytes bytes. It selects the positions where Sum is worth computing.
	Tail uint16 `json:"tail"`
	Sum  []byte `json:"sum"`
}

// Finding says where a secret was found. It never contains the value.
type Finding struct {
	Secret string `json:"secret"`
	File   string `json:"file"`
}

// NewSearch returns a Search for values, which is keyed by secret name.
func NewSearch(values map[string][]string) Search {
	var salt [8]byte
	_, _ = rand.Read(salt[:]) // never fails
	s := Search{Salt: binary.LittleEndian.Uint64(salt[:])}

	for _, name := range slices.Sorted(maps.Keys(values)) {
		for _, value := range values[name] {
			for _, form := range Forms(value) {
				// Keys and JSON files begin and end alike, so the middle counts.
				part := []byte(form[max(0, len(form)-maxBytes)/2:][:min(len(form), maxBytes)])
				sum := s.sum(part)
				s.Fingerprints = append(s.Fingerprints, Fingerprint{name, len(part), tailHash(part[len(part)-minBytes:], s.Salt), sum[:]})
			}
		}
	}
	return s
}

// IsEmpty reports whether there is nothing to look for.
func (s Search) IsEmpty() bool { return len(s.Fingerprints) == 0 }

func (s Search) sum(text []byte) [sha256.Size]byte {
	var salted [8 + maxBytes]byte
	binary.LittleEndian.PutUint64(salted[:], s.Salt)
	return sha256.Sum256(salted[:8+copy(salted[8:], text)])
}

// tailHash hashes 8 bytes to 16 bits with Fibonacci hashing.
func tailHash(tail []byte, salt uint64) uint16 {
	return uint16((binary.LittleEndian.Uint64(tail) ^ salt) * 0x9e3779b97f4a7c15 >> 48)
}
