package state

import (
	"cmp"
	"iter"
	"slices"
	"strings"
	"time"

	"berth/model"
	"berth/model/oci"
	"berth/state/memdb"
)

// A saved or imported image isn't in any registry, so its blobs are backed up for as long as an image name lists them.
// Each blob is a separate "subject", which is the term for anything that is backed up.

// BlobOf returns the subject for one of an image's blobs. A user's images in one workspace share their blobs, so layers
// that several saved images have in common are stored once. Nothing is shared between users, because that would reveal
// who has the same data.
func BlobOf(name *model.ImageName, digest string) model.Subject {
	user := strings.TrimPrefix(ownerOfImage(name), model.FormerUserPrefix) // removing the user must not change the ID
	return model.Subject{Kind: model.SubjectBlob, ID: model.UploaderID("", name.Workspace, user) + digest}
}

func ownerOfImage(name *model.ImageName) string { return cmp.Or(name.Owner, name.User) }

// blobLink maps a blob to an image that contains it.
type blobLink struct {
	Subject   string // the blob's subject ID, from BlobOf
	Reference string // the image's key in imageNames
	model.ImageBlob
}

// blobLinks is derived from imageNames and updated on every write to it. It isn't stored in snapshots.
var blobLinks = memdb.NewTable("blob_links", func(l *blobLink) []byte { return memdb.Key(l.Subject, l.Reference) })

// updateBlobLinks updates blobLinks after an image name is written. before is nil for a new row, and after is nil for a
// deleted one.
func updateBlobLinks(txn *memdb.Txn, before, after *model.ImageName) {
	for _, link := range linksOfImage(before) {
		blobLinks.Delete(txn, link)
	}
	for _, link := range linksOfImage(after) {
		blobLinks.Put(txn, link)
	}
}

func linksOfImage(name *model.ImageName) (links []*blobLink) {
	if name == nil {
		return nil
	}
	for _, blob := range name.Blobs {
		subject := BlobOf(name, blob.Digest)
		links = append(links, &blobLink{Subject: subject.ID, Reference: name.Reference, ImageBlob: blob})
	}
	return links
}

// BlobHolder is a node that stores an image containing a particular blob.
type BlobHolder struct {
	Node *model.Node
	oci.Blob
	Bytes int64
	// isOriginal is false if the node pulled the image from another node. Such a copy may be missing layers that were
	// already unpacked, and is deleted when the disk fills up.
	isOriginal bool
}

// BlobHolders returns the nodes that may have a blob, best first.
func BlobHolders(in memdb.Reader, blob model.Subject) (holders []BlobHolder) {
	for link := range blobLinks.Scan(in, "id", blob.ID) {
		name := imageNames.Get(in, "id", link.Reference)
		for node := range nodes.Scan(in, "id") {
			for _, image := range node.Images {
				if image.Digest == name.Digest && oci.WorkspaceOf(image.Reference) == name.Workspace {
					holders = append(holders, BlobHolder{
						Node:       node,
						Blob:       oci.Blob{Image: name.Digest, Digest: link.Digest},
						Bytes:      link.Bytes,
						isOriginal: !image.Pulled,
					})
				}
			}
		}
	}

	slices.SortStableFunc(holders, func(a, b BlobHolder) int { return a.rank() - b.rank() })
	return holders
}

// rank orders holders from best (0) to worst.
func (h BlobHolder) rank() int {
	switch {
	case h.isOriginal && h.Node.Reachable:
		return 0
	case h.isOriginal:
		return 1
	case h.Node.Reachable:
		return 2
	default:
		return 3
	}
}

// blobKind is the subjectKind for the blobs of saved and imported images.
type blobKind struct{}

func (blobKind) name() model.SubjectKind { return model.SubjectBlob }

func (blobKind) source(in memdb.Reader, id string, _ time.Time) *Source {
	link := memdb.First(blobLinks.Scan(in, "id", id))
	if link == nil {
		return nil
	}

	name := imageNames.Get(in, "id", link.Reference)
	mib := link.Bytes >> 20
	_, unscopedName := oci.CutScope(name.Reference)
	s := &Source{
		Workspace: name.Workspace,
		Owner:     ownerOfImage(name),
		Name:      unscopedName,
		SizeMiB:   mib + 1, // an upper bound, because mib was rounded down
		slots:     1 + mib/mibPerSlot,
		changedAt: name.UpdatedAt,
	}

	// If no node has the original, s.Node stays empty, and FindSource reports the blob as lost.
	holders := BlobHolders(in, BlobOf(name, link.Digest))
	if len(holders) > 0 && holders[0].isOriginal {
		s.Node = holders[0].Node.ID
	}
	return s
}

func (blobKind) dueAt(in memdb.Reader, s *Source, last *model.Backup) time.Time {
	return dueOnce(in, s, last)
}

func (blobKind) all(in memdb.Reader, isWanted func(string) bool) iter.Seq[string] {
	wanted := memdb.Filter(blobLinks.Scan(in, "id"), func(l *blobLink) bool { return isWanted(l.Subject) })
	return mapToIDs(wanted, linkedBlob)
}

func (blobKind) changed(v, since View) iter.Seq[string] {
	return mapToIDs(memdb.WrittenSince(blobLinks, v, since), linkedBlob)
}

// overdue returns the blobs that have no intact, reachable backup.
func (k blobKind) overdue(in memdb.Reader) iter.Seq[string] {
	return k.all(in, func(id string) bool {
		return !hasReadableBlobBackup(in, model.Subject{Kind: model.SubjectBlob, ID: id})
	})
}

func linkedBlob(l *blobLink) string { return l.Subject }

func hasReadableBlobBackup(in memdb.Reader, blob model.Subject) bool {
	b := BackupToRead(in, blob)
	return b != nil && isIntact(b) && isStoreReachable(in, b.Target)
}

// IsImageBackedUp reports whether an image can be fetched from backups, even if no node has it.
func IsImageBackedUp(in memdb.Reader, name *model.ImageName) bool {
	for _, blob := range name.Blobs {
		if !hasReadableBlobBackup(in, BlobOf(name, blob.Digest)) {
			return false
		}
	}
	return len(name.Blobs) > 0
}

// ImageBlobs returns the blobs of the saved or imported image with the given digest, or nil if it has no name.
func (v View) ImageBlobs(digest string) []model.ImageBlob {
	name := memdb.First(imageNames.Scan(v, "digest", digest))
	if name == nil {
		return nil
	}
	return name.Blobs
}

// FindBackedUpImage returns a fully backed-up image with the given digest that owner can use, or nil.
func (v View) FindBackedUpImage(owner oci.Scope, digest string) *model.ImageName {
	return memdb.First(memdb.Filter(imageNames.Scan(v, "digest", digest), func(name *model.ImageName) bool {
		return isImageFor(name, owner.Workspace, owner.Owner) && IsImageBackedUp(v, name)
	}))
}

// ImagesOnlyInBackups returns the images that are fully backed up, but aren't on any reachable node.
func (v View) ImagesOnlyInBackups() iter.Seq[*model.ImageName] {
	type imageKey struct{ reference, digest string }
	keyOf := func(reference, digest string) imageKey {
		// A node may store a cluster-wide image under a short name, so those are matched by digest alone.
		if oci.WorkspaceOf(reference) == "" {
			return imageKey{digest: digest}
		}
		return imageKey{reference, digest}
	}

	onNode := map[imageKey]bool{}
	for node := range v.Nodes() {
		if !node.Reachable {
			continue
		}
		for _, image := range node.Images {
			onNode[keyOf(image.Reference, image.Digest)] = true
		}
	}

	return memdb.Filter(imageNames.Scan(v, "id"), func(name *model.ImageName) bool {
		return !onNode[keyOf(name.Reference, name.Digest)] && IsImageBackedUp(v, name)
	})
}
