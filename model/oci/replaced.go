package oci

import "strings"

const replacedTag = ":berth-replaced-"

// ReplacedName returns the name that an imported image gets when another import takes its name, such as
// docker.io/library/train:berth-replaced-0123456789ab. stored is the old name. Its scope (a prefix that names the
// workspace or the user of the image) is kept. The result is empty if stored is no valid name.
func ReplacedName(stored, digest string) string {
	_, name := CutScope(stored)
	reference, err := ParseReference(name)
	if err != nil {
		return ""
	}
	_, hex, _ := strings.Cut(digest, ":")
	return strings.TrimSuffix(stored, name) + reference.Repository() + replacedTag + hex[:min(len(hex), 12)]
}

// IsReplaced reports whether the name of an image is its ReplacedName.
func IsReplaced(stored, digest string) bool {
	return strings.Contains(stored, replacedTag) && stored == ReplacedName(stored, digest)
}

// DigestName returns a stored name with the digest in place of its tag, such as docker.io/library/python@sha256:….
func DigestName(stored, digest string) (string, error) {
	_, name := CutScope(stored)
	reference, err := ParseReference(name)
	if err == nil {
		reference, err = reference.WithDigest(digest)
	}
	return strings.TrimSuffix(stored, name) + reference.String(), err
}
