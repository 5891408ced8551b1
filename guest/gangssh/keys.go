package gangssh

import (
	"crypto/ed25519"
	"crypto/sha256"

	"golang.org/x/crypto/ssh"
)

// A gang has one SSH key for each of these roles.
const (
	clientRole = "client"
	hostRole   = "host"
)

// gangKey returns the SSH key for a role, which is the same in all ranks of a gang.
func gangKey(secret, role string) ed25519.PrivateKey {
	seed := sha256.Sum256([]byte(role + " " + secret))
	return ed25519.NewKeyFromSeed(seed[:])
}

func signerOf(key ed25519.PrivateKey) ssh.Signer {
	signer, _ := ssh.NewSignerFromKey(key) // fails only for unknown types of keys
	return signer
}
