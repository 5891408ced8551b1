package oci

import (
	"regexp"
	"strings"
)

// A member can publish an image to their workspace. Its name then gets a made-up registry that identifies the member,
// as in anna.berth/env, so that a member can't replace an image whose name others trust.

var notInHostName = regexp.MustCompile(`[^a-z0-9]+`)

// publisherRegistry returns the made-up registry for the images that user publishes. Users with similar names can end
// up with the same one.
func publisherRegistry(user string) string {
	label := notInHostName.ReplaceAllString(strings.ToLower(user), "-")
	label = strings.Trim(label, "-")
	if label == "" {
		label = "user"
	}
	return label + ".berth"
}

// PublishedBy returns the reference that the image gets when user publishes it to a workspace.
func (r Reference) PublishedBy(user string) Reference {
	r.registry = publisherRegistry(user)
	r.repository = strings.TrimPrefix(r.repository, "library/")
	return r
}

// IsPublishedBy reports whether the reference is one that PublishedBy returns for user.
func (r Reference) IsPublishedBy(user string) bool { return r.registry == publisherRegistry(user) }

// TransferredFrom returns the reference that the image gets when it's transferred from user to a new owner, such as
// anna.berth/env:0123456789ab. The tag comes from the digest, so the image can't replace any other, whether that's the
// new owner's env, python:3.12 from a registry, or another version of itself.
func (r Reference) TransferredFrom(user, digest string) Reference {
	r.tag = shortDigest(digest)
	r.digest = ""
	return r.PublishedBy(user)
}
