package oci

import (
	"regexp"
	"strings"
)

// A member can give an image to the workspace. The image then gets a name with a registry that doesn't exist and that
// stands for the member, such as anna.berth/env. So a member can't replace an image whose name others trust.

var notInHostName = regexp.MustCompile(`[^a-z0-9]+`)

// publisherRegistry returns the registry in the names of the images that a user gives. Users with similar names can have
// the same result.
func publisherRegistry(user string) string {
	label := strings.Trim(notInHostName.ReplaceAllString(strings.ToLower(user), "-"), "-")
	if label == "" {
		label = "user"
	}
	return label + ".berth"
}

// PublishedBy returns the reference under which a workspace knows this image of a user.
func (r Reference) PublishedBy(user string) Reference {
	r.registry, r.repository = publisherRegistry(user), strings.TrimPrefix(r.repository, "library/")
	return r
}

// IsPublishedBy reports whether the reference is a result of PublishedBy for the user.
func (r Reference) IsPublishedBy(user string) bool { return r.registry == publisherRegistry(user) }

// TransferredFrom returns the reference under which a new owner knows this image of a user, such as
// anna.berth/env:0123456789ab. The tag comes from the digest, so the image can't take the place of any other: not of
// the new owner's env, not of a python:3.12 from a registry, and not of another version of itself.
func (r Reference) TransferredFrom(user, digest string) Reference {
	_, hex, _ := strings.Cut(digest, ":")
	r.tag = hex[:min(len(hex), 12)]
	r.digest = ""
	return r.PublishedBy(user)
}
