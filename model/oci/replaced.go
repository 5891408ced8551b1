package oci

import "strings"

const replacedTag = ":berth-replaced-"

// ReplacedName returns the new name for an imported image whose name is taken over by another import, such as
// docker.io/library/train:berth-replaced-0123456789ab.
//
// stored is the old name as nodes store it: a reference, optionally prefixed with a Scope that identifies the image's
// workspace or user. The result has the same prefix. ReplacedName returns "" if stored isn't a valid name.
func ReplacedName(stored, digest string) string {
	_, name := CutScope(stored)
	reference, err := ParseReference(name)
	if err != nil {
		return ""
	}

	scopePrefix := strings.TrimSuffix(stored, name)
	return scopePrefix + reference.Repository() + replacedTag + shortDigest(digest)
}

// IsReplaced reports whether stored is the ReplacedName of the image with the given digest.
func IsReplaced(stored, digest string) bool {
	return strings.Contains(stored, replacedTag) && stored == ReplacedName(stored, digest)
}

// DigestName returns stored with its tag replaced by digest, such as docker.io/library/python@sha256:…. Like
// ReplacedName, it keeps any scope prefix.
func DigestName(stored, digest string) (string, error) {
	_, name := CutScope(stored)
	reference, err := ParseReference(name)
	if err == nil {
		reference, err = reference.WithDigest(digest)
	}
	scopePrefix := strings.TrimSuffix(stored, name)
	return scopePrefix + reference.String(), err
}
