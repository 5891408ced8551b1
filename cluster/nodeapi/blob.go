package nodeapi

import (
	"cmp"
	"context"
	"encoding/json"
	"hash/fnv"
	"slices"
	"time"

	"berth/cluster/link"
	"berth/cluster/transfer"
	"berth/internal/words"
	"berth/model"
	"berth/model/oci"
	"berth/state"
)

// Nodes copy container images from each other, one blob (such as a layer) at a time. This file is the server's side of
// that: it checks that the requesting node is allowed to read the image, and relays the data from a node that has it.

// maxBlobWait limits how long to wait for other nodes, which may hang, when the image is also in a registry.
const maxBlobWait = 10 * time.Second

// blobSource is another node that may be able to send a blob.
type blobSource struct {
	node       string
	fetching   bool // the node is still fetching the image, and may have the blob soon
	lastResort bool // there is no other source, so reads wait out a connection outage
}

// neededImage is an image that a node is allowed to copy from other nodes.
type neededImage struct {
	owner oci.Scope
	spec  *model.RunSpec // holds the image's name and digest

	// earlierFetchers lists the nodes that started fetching the image before the requesting node did. The requesting
	// node is allowed to wait for them.
	earlierFetchers []*model.Node
}

// ReadBlob returns part of an image blob. It reads from another node that has the image or is fetching it, and falls
// back to the image's backup. A node can read only the images of its own runs, and images for which it holds a pass
// (a model.ImagePass encrypted by a server).
//
// An empty part means that another node will have the next bytes later. CodeNotFound means that no node can send the
// blob, so the caller should ask the registry.
//
// Most images come from a registry, whose permission a node needs in order to use them. For those, other nodes are only
// a shortcut, and the part has NeedsRegistry set. For the others (see isUsableWithoutRegistry), there's no registry to
// fall back on, so ReadBlob is more patient with the other nodes.
func (s *Server) ReadBlob(ctx context.Context, request model.BlobRequest) (oci.BlobPart, error) {
	view := s.cluster.View()
	image, err := s.findNeededImage(view, &request)
	if err != nil {
		return oci.BlobPart{}, err
	}

	needsRegistry := !isUsableWithoutRegistry(view, image)
	sources := s.blobSources(view, image)

	// The node may ask for one particular source, counting from 1, but only if no registry is needed.
	acceptsAnySource := request.Source == 0
	if position := request.Source; position > 0 {
		if needsRegistry || position > len(sources) {
			sources = nil
		} else {
			sources = sources[position-1 : position]
		}
	}

	// If the node can turn to a registry, don't let other nodes hold it up for long.
	if needsRegistry {
		limited, cancel := context.WithTimeoutCause(ctx, maxBlobWait,
			model.Errorf(model.CodeConflict, "no data from other nodes for %s", words.Duration(maxBlobWait)))
		defer cancel()
		ctx = limited
	}

	// With neither a registry nor a backup to fall back on, the last source is worth waiting for.
	backedUp := view.FindBackedUpImage(image.owner, image.spec.ImageDigest)
	hasFallback := needsRegistry || backedUp != nil
	if len(sources) > 0 && !hasFallback {
		sources[len(sources)-1].lastResort = true
	}

	blob := oci.Blob{Image: image.spec.ImageDigest, Digest: request.Digest}
	part, err := s.readFrom(ctx, sources, blob, request.Offset)
	if backedUp != nil && len(part.Data) == 0 && ctx.Err() == nil {
		part, err = transfer.ReadBlobBackup(ctx, s.cluster, backedUp, request.Digest, request.Offset)
	}

	// If there's no registry to fall back on and a source may be about to reconnect, return an empty part so that the
	// node tries again later.
	canWait := !needsRegistry && acceptsAnySource
	if err != nil && canWait && s.isSourceInterrupted(view, image, request.Digest) {
		return oci.BlobPart{}, nil
	}

	part.NeedsRegistry = needsRegistry
	return part, err
}

// findNeededImage returns the image that a request refers to, or an error if the node isn't allowed to read it.
func (s *Server) findNeededImage(view state.View, request *model.BlobRequest) (*neededImage, error) {
	if request.Pass != nil {
		return s.openPass(view, request.Pass)
	}

	run := view.Run(request.Run)
	if run == nil || run.Node != s.node || run.Phase.IsTerminal() {
		return nil, model.Errorf(model.CodeNotFound, "run %.80q not found on this node", request.Run)
	}

	fetchers := view.NodesGettingImage(run)
	var earlier []*model.Node
	if i := slices.IndexFunc(fetchers, func(n *model.Node) bool { return n.ID == s.node }); i >= 0 {
		earlier = fetchers[:i]
	}
	return &neededImage{owner: view.RunOwner(run), spec: &run.Spec, earlierFetchers: earlier}, nil
}

// openPass decrypts and checks an image pass, and returns the image that it gives access to.
func (s *Server) openPass(view state.View, sealed *model.SealedSecret) (*neededImage, error) {
	text, err := s.cluster.Open(*sealed)
	if err != nil {
		return nil, model.Errorf(model.CodeDenied, "invalid image access token")
	}

	var pass model.ImagePass
	err = json.Unmarshal([]byte(text.Reveal()), &pass)
	if err != nil || pass.Node != s.node || !time.Now().Before(pass.ExpiresAt) {
		return nil, model.Errorf(model.CodeDenied, "image access token expired or was issued to another node")
	}

	image := &neededImage{owner: pass.Owner, spec: &model.RunSpec{Image: pass.Image, ImageDigest: pass.Digest}}
	for _, id := range pass.Before {
		if n := view.Node(id); n != nil && n.Reachable {
			image.earlierFetchers = append(image.earlierFetchers, n)
		}
	}
	return image, nil
}

// isSourceInterrupted reports whether a node with the image, or with the blob's backup, has just lost its connection.
func (s *Server) isSourceInterrupted(view state.View, image *neededImage, digest string) bool {
	var backup *model.Backup
	if backedUp := view.FindBackedUpImage(image.owner, image.spec.ImageDigest); backedUp != nil {
		backup = state.BackupToRead(view, state.BlobOf(backedUp, digest))
	}

	isImage := func(i model.NodeImage) bool {
		return i.CanBeCopied(image.owner, image.spec.Image, image.spec.ImageDigest)
	}

	for n := range view.Nodes() {
		hasImage := slices.ContainsFunc(n.Images, isImage)
		hasBackup := backup != nil && backup.Target == n.ID
		isSource := hasImage || hasBackup
		if !isSource || n.ID == s.node {
			continue
		}

		// The connection can be gone before the state marks the node as unreachable.
		_, err := s.cluster.Node(n.ID)
		justDisconnected := err != nil && n.Reachable
		if justDisconnected || state.IsBrieflyAway(n, time.Now()) {
			return true
		}
	}
	return false
}

// read reads part of a blob from the source's agent. Unless the source is the last resort, it fails as soon as the
// connection is interrupted.
func (b blobSource) read(
	ctx context.Context, agent model.NodeService, blob oci.Blob, offset int64,
) (oci.BlobPart, error) {
	if !b.lastResort {
		var cancel context.CancelFunc
		ctx, cancel = link.FailFast(ctx, agent)
		defer cancel()
	}
	return agent.ReadBlob(ctx, blob, offset)
}

// readFrom tries the sources in order and returns the first part that one of them sends. It returns an empty part if
// no source has the data yet but one may have it later.
func (s *Server) readFrom(
	ctx context.Context, sources []blobSource, blob oci.Blob, offset int64,
) (oci.BlobPart, error) {
	mayComeLater := false
	for _, source := range sources {
		agent, err := s.cluster.Node(source.node)
		if err != nil {
			continue
		}

		part, err := source.read(ctx, agent, blob, offset)
		if ctx.Err() != nil {
			return oci.BlobPart{}, context.Cause(ctx)
		}

		atEnd := offset > 0 && offset == part.Size // blobs are never empty
		if err == nil && (len(part.Data) > 0 || atEnd) {
			return part, nil
		}
		if part.IsSkipped {
			// That node already has the layer unpacked, so it will never fetch the blob.
			continue
		}

		// The data may still come if the node has none yet, is still fetching the image, or is briefly down
		// (CodeUnavailable).
		if err == nil || source.fetching || model.CodeOf(err) == model.CodeUnavailable {
			mayComeLater = true
		}
	}

	if mayComeLater {
		return oci.BlobPart{}, nil
	}
	return oci.BlobPart{}, model.Errorf(model.CodeNotFound,
		"no other node has the requested blob for image %.80q", blob.Image)
}

// isUsableWithoutRegistry reports whether a node may use an image without a registry's permission. That's the case if
// the image was imported for its owner, or if a tool other than berth stored it on a server. Images on workers don't
// count, because a worker's reports can't be trusted.
func isUsableWithoutRegistry(view state.View, image *neededImage) bool {
	digest := image.spec.ImageDigest
	if view.IsImportedImage(digest, image.owner.Workspace, image.owner.Owner) {
		return true
	}

	storedByOtherTool := func(i model.NodeImage) bool {
		return !i.Pulled && i.Digest == digest && oci.WorkspaceOf(i.Reference) == ""
	}
	for n := range view.Nodes() {
		if n.Role == model.NodeServer && slices.ContainsFunc(n.Images, storedByOtherTool) {
			return true
		}
	}
	return false
}

// blobSources returns the other reachable nodes that have an image, followed by those that are still fetching it. The
// latter count only if their run was placed before this node's runs. That way, nodes never wait for each other in a
// cycle, and only one at a time asks the registry.
func (s *Server) blobSources(view state.View, image *neededImage) (sources []blobSource) {
	var complete []*model.Node
	for n := range view.ImageSources(image.owner, image.spec) {
		if n.ID != s.node {
			complete = append(complete, n)
		}
	}

	for _, n := range s.selectSources(complete) {
		sources = append(sources, blobSource{node: n.ID})
	}

	for _, n := range s.selectSources(image.earlierFetchers) {
		if !slices.Contains(sources, blobSource{node: n.ID}) {
			sources = append(sources, blobSource{node: n.ID, fetching: true})
		}
	}
	return sources
}

// selectSources sorts nodes in place and returns at most oci.MaxBlobSources of them. Servers come first, because a
// worker may send bad data. Each requesting node gets a different order, to spread the load across the sources.
func (s *Server) selectSources(nodes []*model.Node) []*model.Node {
	hashRank := func(n *model.Node) uint64 {
		h := fnv.New64a()
		_, _ = h.Write([]byte(s.node + " " + n.ID)) // never fails
		return h.Sum64()
	}

	roleRank := func(n *model.Node) int {
		if n.Role == model.NodeServer {
			return 0
		}
		return 1
	}

	slices.SortFunc(nodes, func(a, b *model.Node) int {
		return cmp.Or(cmp.Compare(roleRank(a), roleRank(b)), cmp.Compare(hashRank(a), hashRank(b)))
	})
	return nodes[:min(len(nodes), oci.MaxBlobSources)]
}
