package gangssh

import (
	"crypto/ed25519"
	"crypto/sha256"

	"golang.org/x/crypto/ssh"
)

// A gang (a distributed job) has one SSH key for each of these roles. All of its containers share both keys.
const (
	clientRole = "client"
	hostRole   = "host"
)

// gangKey derives the SSH key for a role from the gang's secret, so that every container computes the same key.
func gangKey(secret, role string) ed25519.PrivateKey {
	seed := sha256.Sum256([]byte(role + " " + secret))
	return ed25519.NewKeyFromSeed(seed[:])
}

func signerOf(key ed25519.PrivateKey) ssh.Signer {
	signer, _ := ssh.NewSignerFromKey(key) // fails only for unknown types of keys
	return signer
}
