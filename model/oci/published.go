package oci

import (
	"regexp"
	"strings"
)

// A user can publish an image, which shares it with their whole workspace. The image is then renamed to use a made-up
// registry that identifies the user, as in anna.berth/env. This keeps a user from replacing an image whose name others
// trust.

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

// TransferredFrom returns the image's new reference when it's transferred from user to another owner, such as
// anna.berth/env:0123456789ab. The tag comes from the digest, so the new name can't clash with one of the new owner's
// images, with an image from a real registry, or with another version of the same image.
func (r Reference) TransferredFrom(user, digest string) Reference {
	r.tag = shortDigest(digest)
	r.digest = ""
	return r.PublishedBy(user)
}
