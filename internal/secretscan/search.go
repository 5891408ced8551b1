package secretscan

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"
)

// maxBytes limits the part of a long form that is compared.
const maxBytes = 96

// Search says what to look for, without the values. The zero value finds nothing.
type Search struct {
	Salt         uint64        `json:"salt"`
	Fingerprints []Fingerprint `json:"fingerprints"`
}

// Fingerprint recognizes one form of a secret.
type Fingerprint struct {
	Secret string `json:"secret"` // name
	Size   int    `json:"size"`
	Tail   uint16 `json:"tail"` // a fast hash of the last minBytes, which selects the places at which Sum is worth computing
	Sum    []byte `json:"sum"`
}

// Finding says where a secret is. It never has the value.
type Finding struct {
	Secret string `json:"secret"`
	File   string `json:"file"`
}

// NewSearch returns the search for values, whose keys are the names of the secrets.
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

func tailHash(tail []byte, salt uint64) uint16 {
	return uint16((binary.LittleEndian.Uint64(tail) ^ salt) * 0x9e3779b97f4a7c15 >> 48)
}
