package oci

import "strings"

const replacedTag = ":berth-replaced-"

// ReplacedName returns the name that an imported image gets when another import takes over its name, such as
// docker.io/library/train:berth-replaced-0123456789ab. stored is the old name. Its scope, the prefix that identifies
// the image's workspace or user, is kept. It returns "" if stored isn't a valid name.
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

// DigestName returns stored with its tag replaced by digest, such as docker.io/library/python@sha256:….
func DigestName(stored, digest string) (string, error) {
	_, name := CutScope(stored)
	reference, err := ParseReference(name)
	if err == nil {
		reference, err = reference.WithDigest(digest)
	}
	return strings.TrimSuffix(stored, name) + reference.String(), err
}
