package gc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"berth/model/oci"
	"berth/runtime"
)

// maxUnusedImages limits the number of unused pulled images even if the disk has space, because every node reports its
// list of images to the cluster.
const maxUnusedImages = 200

// maxWaitForUse is how long an image that was pulled ahead of time is kept for its first run.
const maxWaitForUse = 7 * 24 * time.Hour

// ImagePolicy says when unused pulled images are removed.
type ImagePolicy struct {
	// High and Low are percentages of the image disk. Once usage exceeds High, images are removed until it's down to
	// Low. If High is 0, images are never removed.
	High, Low int
	// Keep lists references that are never removed. A * matches any characters.
	Keep []string
}

// removeUnusedImages removes unused images if the image disk is too full. That's normally safe, because a run that
// needs a removed image pulls it again.
//
// pinned lists the digests of images that the registry may no longer have. Those are removed only if there's nothing
// else to remove and urgent is set, which means that the lack of space is blocking work.
func (c *Collector) removeUnusedImages(ctx context.Context, pinned []string, urgent bool) {
	c.images.Policy = c.limits.Load().images
	if c.images.Policy.High == 0 {
		return
	}

	usedOrPinned := func(image runtime.Image) bool {
		return c.Runs.UsesImage(image) || slices.Contains(pinned, image.Digest)
	}
	removed, err := c.images.RunOnce(ctx, time.Now(), usedOrPinned)
	if urgent && len(pinned) > 0 && len(removed) == 0 && err == nil {
		// As a last resort, try again without protecting the pinned images.
		removed, err = c.images.RunOnce(ctx, time.Now(), c.Runs.UsesImage)
	}
	if err != nil {
		c.warn("failed to remove unused images; will retry", err)
	}

	if len(removed) > 0 {
		c.Log.Info("removed unused images to free disk space", "images", strings.Join(removed, ", "))
		c.ImagesChanged(ctx)
	}
}

// discardLayers deletes the compressed layers of pulled images in a single-node cluster. A larger cluster keeps them,
// because nodes fetch layers from each other.
func (c *Collector) discardLayers(ctx context.Context) {
	if !c.IsOnlyNode() {
		return
	}
	if err := c.Runtime.DiscardLayers(ctx); err != nil {
		c.warn("failed to delete compressed image layers; will retry", err)
	}
}

// findNames returns the current names of the images with these digests.
func (c *Collector) findNames(ctx context.Context, digests []string) (names []string) {
	if len(digests) == 0 {
		return nil
	}

	images, err := c.Runtime.Images(ctx)
	if err != nil {
		c.warn("failed to list images for deletion; will retry", err)
	}

	for _, image := range images {
		if slices.Contains(digests, image.Digest) {
			names = append(names, image.Reference)
		}
	}
	return names
}

// deleteImages deletes the images that the cluster has told this node to delete. An image that a container is still
// using is left for a later call.
func (c *Collector) deleteImages(ctx context.Context, names []string) {
	deleted := false
	for _, name := range names {
		err := c.Runtime.RemoveImage(ctx, name)
		switch {
		case err == nil:
			deleted = true
		case errors.Is(err, runtime.ErrNotFound), errors.Is(err, runtime.ErrInUse):
			// The image is already gone, or can't be deleted yet.
		default:
			c.warn("failed to delete unused image; will retry", err, "image", name)
		}
	}

	if deleted {
		c.ImagesChanged(ctx)
	}
}

// imageUse is a local image and what's known about its use.
type imageUse struct {
	runtime.Image
	// InUse is true if a container or a run assigned to this node needs the image.
	InUse bool
	// LastUsed is zero if the image isn't known to have been used since it was pulled.
	LastUsed time.Time
	// Awaited is true if the image was pulled ahead of time for a run that hasn't arrived yet.
	Awaited bool
}

// lastNeeded returns when the image was last used or pulled, whichever is later.
func (u imageUse) lastNeeded() time.Time {
	if u.LastUsed.After(u.Pulled) {
		return u.LastUsed
	}
	return u.Pulled
}

// imagesToRemove returns the references of the images to remove, in order.
//
// If the disk is more than high percent full, it picks the least recently used images, until the disk would be only
// low percent full. Otherwise it picks just enough images to get down to maxUnusedImages, smallest first, so that one
// user's many tiny images can't push out other users' large ones.
//
// It never returns images that are in use, awaited or matched by keep, or imported images, which can't be pulled
// again. References with the same digest are removed together or not at all.
//
// The space freed is estimated from compressed sizes. Removing an image frees more than that, so the caller must check
// the disk again after each removal.
func imagesToRemove(images []imageUse, disk runtime.DiskUse, keep []string, high, low int) []string {
	if high <= 0 {
		return nil
	}

	full := percent(disk) > float64(high)
	targetPercent := 100 // any disk usage is acceptable, so only maxUnusedImages applies
	if full {
		targetPercent = min(low, high)
	}

	// Stop only between digests, and count each digest's size once.
	candidates := removableImages(images, keep, full)
	var remove []string
	previousDigest := ""
	for i, image := range candidates {
		if image.Digest != previousDigest {
			remaining := len(candidates) - i
			if percent(disk) <= float64(targetPercent) && remaining <= maxUnusedImages {
				break
			}
			disk.Used = max(disk.Used-image.Size, 0)
		}
		remove = append(remove, image.Reference)
		previousDigest = image.Digest
	}
	return remove
}

// removableImages returns the images that imagesToRemove can pick, in the order to remove them: least recently used
// first if the disk is full, and otherwise smallest first. References with the same digest are adjacent.
func removableImages(images []imageUse, keep []string, full bool) []imageUse {
	protected := map[string]bool{} // keyed by digest
	for _, image := range images {
		imported := image.Pulled.IsZero()
		if image.InUse || image.Awaited || imported || isOnKeepList(keep, image.Reference) {
			protected[image.Digest] = true
		}
	}

	var candidates []imageUse
	latest := map[string]time.Time{} // when each digest was last needed, under any name
	for _, image := range images {
		if protected[image.Digest] {
			continue
		}
		candidates = append(candidates, image)
		if image.lastNeeded().After(latest[image.Digest]) {
			latest[image.Digest] = image.lastNeeded()
		}
	}

	slices.SortFunc(candidates, func(a, b imageUse) int {
		if !full && a.Size != b.Size {
			return cmp.Compare(a.Size, b.Size)
		}
		return cmp.Or(
			latest[a.Digest].Compare(latest[b.Digest]),
			strings.Compare(a.Digest, b.Digest),
			strings.Compare(a.Reference, b.Reference),
		)
	})
	return candidates
}

// percent returns how full the disk is, from 0 to 100.
func percent(disk runtime.DiskUse) float64 {
	if disk.Total <= 0 {
		return 0
	}
	return 100 * float64(disk.Used) / float64(disk.Total)
}

// isOnKeepList reports whether any pattern in keep matches reference, either as given or in its fully qualified form.
func isOnKeepList(keep []string, reference string) bool {
	qualified := reference
	if parsed, err := oci.ParseReference(reference); err == nil {
		qualified = parsed.String()
	}

	return slices.ContainsFunc(keep, func(pattern string) bool {
		expr := strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*")
		re, err := regexp.Compile("^" + expr + "$")
		if err != nil {
			return false
		}
		return re.MatchString(reference) || re.MatchString(qualified)
	})
}

// ImageStore is the part of the runtime that manages images.
type ImageStore interface {
	Images(ctx context.Context) ([]runtime.Image, error)
	RemoveImage(ctx context.Context, reference string, needed ...string) error
	ImageDisk(ctx context.Context) (runtime.DiskUse, error)
	RemoveUnfinishedPulls(ctx context.Context) error
	DiscardLayers(ctx context.Context) error
}

// imageCollector removes unused images when the disk fills up. It tracks their use only in memory, so after a restart
// an image counts as last used when it was pulled. It isn't safe for concurrent use.
type imageCollector struct {
	Store  ImageStore
	Policy ImagePolicy

	lastUsed map[string]time.Time // keyed by digest
}

// RunOnce records which images are in use, and removes unused ones if the disk is too full. It returns the references
// that it removed. inUse reports whether a run assigned to this node needs an image. The runtime itself refuses to
// remove an image that a container is using.
func (c *imageCollector) RunOnce(
	ctx context.Context, now time.Time, inUse func(runtime.Image) bool,
) (removed []string, err error) {
	images, err := c.Store.Images(ctx)
	if err != nil {
		return nil, fmt.Errorf("list images: %w", err)
	}
	uses := c.recordUse(images, now, inUse)

	// Remove one image at a time, and measure the disk again after each.
	threshold := c.Policy.High // images are removed while the disk is fuller than this percentage
	full := false              // whether usage has exceeded Policy.High during this call
	var layersErr error        // reported at the end, so that images are still removed
	for {
		disk, err := c.Store.ImageDisk(ctx)
		if err != nil {
			return removed, fmt.Errorf("read image disk usage: %w", err)
		}

		if !full && threshold > 0 && percent(disk) > float64(threshold) {
			// From here on, keep going until usage is down to Policy.Low. A threshold of 0 would turn removal off.
			full = true
			threshold = max(min(c.Policy.Low, threshold), 1)

			// Delete unneeded layers first and measure again, since that may free enough space by itself.
			layersErr = c.removeUnneededLayers(ctx)
			continue
		}

		remove := imagesToRemove(uses, disk, c.Policy.Keep, threshold, c.Policy.Low)
		if len(remove) == 0 {
			return removed, layersErr
		}

		reference := remove[0]
		at := slices.IndexFunc(uses, func(u imageUse) bool { return u.Reference == reference })
		err = c.Store.RemoveImage(ctx, reference)
		if errors.Is(err, runtime.ErrInUse) { // a container has just started using it
			uses[at].InUse = true
			continue
		}
		if err != nil && !errors.Is(err, runtime.ErrNotFound) {
			return removed, fmt.Errorf("remove image %s: %w", reference, err)
		}

		if err == nil {
			removed = append(removed, reference)
		}
		uses = slices.Delete(uses, at, at+1) // the image was removed, or was already gone
	}
}

// removeUnneededLayers frees space without removing any image, by deleting unfinished pulls and compressed layers.
func (c *imageCollector) removeUnneededLayers(ctx context.Context) error {
	pullsErr := c.Store.RemoveUnfinishedPulls(ctx)
	discardErr := c.Store.DiscardLayers(ctx)
	if err := errors.Join(pullsErr, discardErr); err != nil {
		return fmt.Errorf("remove unused layers: %w", err)
	}
	return nil
}

// recordUse updates c.lastUsed, dropping the images that no longer exist. It returns an imageUse for each image.
func (c *imageCollector) recordUse(images []runtime.Image, now time.Time, inUse func(runtime.Image) bool) []imageUse {
	used := map[string]time.Time{}
	uses := make([]imageUse, len(images))
	for i, image := range images {
		uses[i] = imageUse{Image: image, InUse: inUse(image)}
		if last := c.lastUsed[image.Digest]; last.After(used[image.Digest]) {
			used[image.Digest] = last
		}
		if uses[i].InUse {
			used[image.Digest] = now
		}
	}

	// Several references can share a digest, so the times of last use are final only after the loop above.
	for i := range uses {
		use := &uses[i]
		use.LastUsed = used[use.Digest]
		use.Awaited = use.StaysUntilUsed && use.LastUsed.IsZero() && now.Sub(use.Pulled) < maxWaitForUse
	}

	c.lastUsed = used
	return uses
}
