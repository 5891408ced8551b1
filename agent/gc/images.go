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

// maxUnusedImages limits the number of unused pulled images, even if the disk has space, because each host reports the
// list of its images to the cluster.
const maxUnusedImages = 200

// maxWaitForUse is how long an image that was pulled in advance stays although no run uses the image.
const maxWaitForUse = 7 * 24 * time.Hour

// ImagePolicy says when unused pulled images are removed. High and Low are
// percentages of the images' disk.
type ImagePolicy struct {
	High, Low int      // above High images are removed until Low is reached; 0: never
	Keep      []string // references that are never removed; * matches any characters
}

// removeImages frees space on the disk of the images. A new run that needs a removed image pulls it again. The registry
// may have dropped a pinned image, so these go only if the lack of space holds up work (urgent) and no others are left.
func (c *Collector) removeImages(ctx context.Context, pinned []string, urgent bool) {
	c.images.Policy = c.limits.Load().images
	if c.images.Policy.High == 0 {
		return
	}

	removed, err := c.images.RunOnce(ctx, time.Now(), func(i runtime.Image) bool { return c.Runs.UsesImage(i) || slices.Contains(pinned, i.Digest) })
	if urgent && len(pinned) > 0 && len(removed) == 0 && err == nil {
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

// discardLayers deletes the compressed layers of pulled images on the only host of a cluster. In a larger cluster,
// other hosts get the layers from this host.
func (c *Collector) discardLayers(ctx context.Context) {
	if !c.IsOnlyHost() {
		return
	}
	if err := c.Runtime.DiscardLayers(ctx); err != nil {
		c.warn("failed to delete compressed image layers; will retry", err)
	}
}

// findNames returns the names that the images with these digests have now.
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

// deleteImages deletes the images that the cluster has ordered to delete. An image that a container still
// uses is deleted by a later call.
func (c *Collector) deleteImages(ctx context.Context, names []string) {
	deleted := false
	for _, name := range names {
		err := c.Runtime.RemoveImage(ctx, name)
		deleted = deleted || err == nil
		if err != nil && !errors.Is(err, runtime.ErrNotFound) && !errors.Is(err, runtime.ErrInUse) {
			c.warn("failed to delete unused image; will retry", err, "image", name)
		}
	}
	if deleted {
		c.ImagesChanged(ctx)
	}
}

// imageUse is a local image with its last use.
type imageUse struct {
	runtime.Image
	InUse     bool      // by a container, or by a run that is assigned to this host
	LastUsed  time.Time // zero: not since the pull, or unknown
	IsAwaited bool      // the image was pulled in advance for a run that hasn't come yet
}

// lastNeeded returns the time of the last use or of the pull, whichever is later.
func (u imageUse) lastNeeded() time.Time {
	if u.LastUsed.After(u.Pulled) {
		return u.LastUsed
	}
	return u.Pulled
}

// imagesToRemove returns the images to remove, in order, when the disk is fuller than high percent: the least recently
// used first, until the disk would be at low percent. Unused images beyond maxUnusedImages are removed too, the smallest
// first: many tiny images of one user must not displace the large images of other users. imagesToRemove never returns
// images in use, images with IsAwaited, imported images, which can't be pulled again, or images that match keep. Names
// with the same digest are removed together or not at all.
//
// An image frees more than its compressed size, on which the estimate is based, so
// the caller must check the disk after each removal.
func imagesToRemove(images []imageUse, disk runtime.DiskUse, keep []string, high, low int) []string {
	if high <= 0 {
		return nil
	}

	full := percent(disk) > float64(high)
	low = min(low, high)
	if !full {
		low = 100 // only the number of images counts
	}

	stays := map[string]bool{} // by digest
	var candidates []imageUse
	for _, image := range images {
		if image.InUse || image.IsAwaited || image.Pulled.IsZero() || isOnKeepList(keep, image.Reference) {
			stays[image.Digest] = true
		}
	}

	latest := map[string]time.Time{} // by digest
	for _, image := range images {
		if stays[image.Digest] {
			continue
		}
		candidates = append(candidates, image)
		if image.lastNeeded().After(latest[image.Digest]) {
			latest[image.Digest] = image.lastNeeded()
		}
	}

	slices.SortFunc(candidates, func(a, b imageUse) int {
		if order := cmp.Compare(a.Size, b.Size); order != 0 && !full {
			return order
		}
		return cmp.Or(latest[a.Digest].Compare(latest[b.Digest]), strings.Compare(a.Digest, b.Digest), strings.Compare(a.Reference, b.Reference))
	})

	var remove []string
	previous := "" // digest
	for i, image := range candidates {
		if image.Digest != previous && percent(disk) <= float64(low) && len(candidates)-i <= maxUnusedImages {
			break
		}
		remove = append(remove, image.Reference)
		if image.Digest != previous {
			disk.Used = max(disk.Used-image.Size, 0)
		}
		previous = image.Digest
	}
	return remove
}

func percent(disk runtime.DiskUse) float64 {
	if disk.Total <= 0 {
		return 0
	}
	return 100 * float64(disk.Used) / float64(disk.Total)
}

// isOnKeepList reports whether a pattern matches the reference as it is stored, or the
// complete reference.
func isOnKeepList(keep []string, reference string) bool {
	complete := reference
	if parsed, err := oci.ParseReference(reference); err == nil {
		complete = parsed.String()
	}
	return slices.ContainsFunc(keep, func(pattern string) bool {
		expression, err := regexp.Compile("^" + strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*") + "$")
		return err == nil && (expression.MatchString(reference) || expression.MatchString(complete))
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

// imageCollector removes unused images when the disk gets full. imageCollector
// isn't safe for concurrent use. imageCollector keeps the times of last use in
// memory only: after a restart an image counts as used when it was pulled.
type imageCollector struct {
	Store  ImageStore
	Policy ImagePolicy

	lastUsed map[string]time.Time // by digest
}

// RunOnce records which images are in use and removes images if the disk is too full. inUse reports whether a run that is
// assigned to this host needs an image; the runtime itself refuses to remove an image of a container.
func (c *imageCollector) RunOnce(ctx context.Context, now time.Time, inUse func(runtime.Image) bool) (removed []string, err error) {
	images, err := c.Store.Images(ctx)
	if err != nil {
		return nil, fmt.Errorf("list images: %w", err)
	}

	uses := c.recordUse(images, now, inUse)
	var layersErr error // images are removed nevertheless
	for high, full := c.Policy.High, false; ; {
		disk, err := c.Store.ImageDisk(ctx)
		if err != nil {
			return removed, fmt.Errorf("read image disk usage: %w", err)
		}

		if !full && high > 0 && percent(disk) > float64(high) {
			full, high = true, max(min(c.Policy.Low, high), 1) // remove down to Low
			if layersErr = errors.Join(c.Store.RemoveUnfinishedPulls(ctx), c.Store.DiscardLayers(ctx)); layersErr != nil {
				layersErr = fmt.Errorf("remove unused layers: %w", layersErr)
			}
			continue
		}

		remove := imagesToRemove(uses, disk, c.Policy.Keep, high, c.Policy.Low)
		if len(remove) == 0 {
			return removed, layersErr
		}

		at := slices.IndexFunc(uses, func(u imageUse) bool { return u.Reference == remove[0] })
		switch err := c.Store.RemoveImage(ctx, remove[0]); {
		case err == nil:
			removed = append(removed, remove[0])
		case errors.Is(err, runtime.ErrInUse): // a container has started to use it
			uses[at].InUse = true
			continue
		case !errors.Is(err, runtime.ErrNotFound):
			return removed, fmt.Errorf("remove image %s: %w", remove[0], err)
		}
		uses = slices.Delete(uses, at, at+1)
	}
}

// recordUse updates the last use of all images and drops removed images.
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

	for i := range uses {
		uses[i].LastUsed = used[uses[i].Digest]
		uses[i].IsAwaited = uses[i].StaysUntilUsed && uses[i].LastUsed.IsZero() && now.Sub(uses[i].Pulled) < maxWaitForUse
	}

	c.lastUsed = used
	return uses
}
