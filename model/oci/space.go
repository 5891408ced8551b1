package oci

// SpaceRequest asks a node how much space it has for a member's next saved image.
type SpaceRequest struct {
	// Name is the name of the future image, including its scope.
	Name string `json:"name"`
	// Evictable lists the names of images that would be removed to make space, including their scope.
	Evictable []string `json:"evictable"`
	// Needed lists the digests of the images that the member's instances still need.
	Needed []string `json:"needed"`
}

// Space is the answer to a SpaceRequest. An image takes up space both as blobs and unpacked.
type Space struct {
	// DiskBytes is the free disk space, less what the node keeps free.
	DiskBytes int64 `json:"disk_bytes"`
	// QuotaBytes is what's left of the member's or the workspace's quota, whichever is less.
	QuotaBytes int64 `json:"quota_bytes"`
}
