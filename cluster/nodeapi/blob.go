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

// maxBlobWait limits the wait for other nodes, which may hang, if the image can also be pulled from a registry.
const maxBlobWait = 10 * time.Second

type blobSource struct {
	node         string
	getting      bool // the node is getting the image itself, and may have the blob soon
	isLastResort bool // a read waits for the node during an outage
}

// neededImage is an image that a node may copy from other nodes.
type neededImage struct {
	owner  oci.Scope
	spec   *model.RunSpec // with the name and the digest of the image
	before []*model.Node  // nodes that began to get the image before this node, so that this node may wait for them
}

// ReadBlob returns a part of a blob of an image, from another node that has the image or is getting the
// image, or else from the image's backup. A node can read only the images of its own runs, and images for which the node has a pass (model.ImagePass, a
// permission that a server has encrypted). The part is empty if the other nodes will have the next bytes later. The
// error is CodeNotFound if no node can send the blob: then this node asks the registry.
func (s *Server) ReadBlob(ctx context.Context, request model.BlobRequest) (oci.BlobPart, error) {
	view := s.cluster.View()
	image, err := s.findNeededImage(view, &request)
	if err != nil {
		return oci.BlobPart{}, err
	}

	needsRegistry := !isUsableWithoutRegistry(view, image)
	sources := s.blobSources(view, image)
	if n := request.Source; n > 0 { // the node asks for the n-th source only
		sources = sources[min(n-1, len(sources)):min(n, len(sources))]
	}

	if needsRegistry {
		if request.Source > 0 { // a node may choose the source only for an image that needs no registry
			sources = nil
		}
		limited, cancel := context.WithTimeoutCause(ctx, maxBlobWait,
			model.Errorf(model.CodeConflict, "no data from other nodes for %s", words.Duration(maxBlobWait)))
		defer cancel()
		ctx = limited
	}

	name := view.FindBackedUpImage(image.owner, image.spec.ImageDigest)
	if len(sources) > 0 && !needsRegistry && name == nil {
		sources[len(sources)-1].isLastResort = true
	}

	part, err := s.readFrom(ctx, sources, oci.Blob{
		Image:  image.spec.ImageDigest,
		Digest: request.Digest,
	}, request.Offset)

	if name != nil && len(part.Data) == 0 && ctx.Err() == nil {
		part, err = transfer.ReadBlobBackup(ctx, s.cluster, name, request.Digest, request.Offset)
	}
	if err != nil && !needsRegistry && request.Source == 0 && s.isSourceInterrupted(view, image, request.Digest) {
		return oci.BlobPart{}, nil
	}

	part.NeedsRegistry = needsRegistry
	return part, err
}

func (s *Server) findNeededImage(view state.View, request *model.BlobRequest) (*neededImage, error) {
	if request.Pass != nil {
		return s.openPass(view, request.Pass)
	}
	run := view.Run(request.Run)
	if run == nil || run.Node != s.node || run.Phase.IsTerminal() {
		return nil, model.Errorf(model.CodeNotFound, "run %.80q not found on this node", request.Run)
	}
	getting := view.NodesGettingImage(run)
	before := max(0, slices.IndexFunc(getting, func(n *model.Node) bool { return n.ID == s.node }))
	return &neededImage{view.RunOwner(run), &run.Spec, getting[:before]}, nil
}

func (s *Server) openPass(view state.View, sealed *model.SealedSecret) (*neededImage, error) {
	text, err := s.cluster.Open(*sealed)
	if err != nil {
		return nil, model.Errorf(model.CodeDenied, "invalid image access token")
	}

	var pass model.ImagePass
	if err := json.Unmarshal([]byte(text.Reveal()), &pass); err != nil || pass.Node != s.node || !time.Now().Before(pass.ExpiresAt) {
		return nil, model.Errorf(model.CodeDenied, "image access token expired or was issued to another node")
	}

	image := &neededImage{owner: pass.Owner, spec: &model.RunSpec{Image: pass.Image, ImageDigest: pass.Digest}}
	for _, id := range pass.Before {
		if n := view.Node(id); n != nil && n.Reachable {
			image.before = append(image.before, n)
		}
	}
	return image, nil
}

// isSourceInterrupted reports whether a node with the image, or with the blob's backup, has just lost its connection.
func (s *Server) isSourceInterrupted(view state.View, image *neededImage, digest string) bool {
	var saved *model.Backup
	if name := view.FindBackedUpImage(image.owner, image.spec.ImageDigest); name != nil {
		saved = state.BackupToRead(view, state.BlobOf(name, digest))
	}

	isImage := func(i model.NodeImage) bool {
		return i.CanBeCopied(image.owner, image.spec.Image, image.spec.ImageDigest)
	}

	for n := range view.Nodes() {
		if isSource := slices.ContainsFunc(n.Images, isImage) || saved != nil && saved.Target == n.ID; !isSource || n.ID == s.node {
			continue
		}
		if _, err := s.cluster.Node(n.ID); err != nil && n.Reachable || state.IsBrieflyAway(n, time.Now()) {
			return true
		}
	}
	return false
}

func (b blobSource) read(ctx context.Context, agent model.NodeService, blob oci.Blob, offset int64) (oci.BlobPart, error) {
	if !b.isLastResort {
		var cancel context.CancelFunc
		ctx, cancel = link.FailFast(ctx, agent)
		defer cancel()
	}
	return agent.ReadBlob(ctx, blob, offset)
}

// readFrom returns the first part that a node can send.
func (s *Server) readFrom(ctx context.Context, sources []blobSource, blob oci.Blob, offset int64) (oci.BlobPart, error) {
	mayComeLater := false
	for _, source := range sources {
		agent, err := s.cluster.Node(source.node)
		if err != nil {
			continue
		}

		part, err := source.read(ctx, agent, blob, offset)
		switch {
		case ctx.Err() != nil:
			return oci.BlobPart{}, context.Cause(ctx)
		case err == nil && (len(part.Data) > 0 || offset > 0 && offset == part.Size): // no blob is empty
			return part, nil
		case part.IsSkipped: // that node has the layer unpacked already, and will never fetch the blob
		case err == nil, source.getting, model.CodeOf(err) == model.CodeUnavailable: // Unavailable: the node is sending other parts
			mayComeLater = true
		}
	}

	if mayComeLater {
		return oci.BlobPart{}, nil
	}
	return oci.BlobPart{}, model.Errorf(model.CodeNotFound, "no other node has the requested blob for image %.80q", blob.Image)
}

// isUsableWithoutRegistry reports whether a node may use an image without the permission of a registry: because the
// image was imported for the owner, or because another program has stored the image on a server. Images on workers
// don't count, because a worker may send false reports.
func isUsableWithoutRegistry(view state.View, image *neededImage) bool {
	digest := image.spec.ImageDigest
	if view.IsImportedImage(digest, image.owner.Workspace, image.owner.Owner) {
		return true
	}

	for n := range view.Nodes() {
		if n.Role == model.NodeServer && slices.ContainsFunc(n.Images, func(i model.NodeImage) bool {
			return !i.Pulled && i.Digest == digest && oci.WorkspaceOf(i.Reference) == ""
		}) {
			return true
		}
	}
	return false
}

// blobSources returns other reachable nodes that have an image, and then nodes that are getting the image.
// A node that is getting the image counts only if its run was placed before the runs of this node. So no nodes
// wait for each other, and one node at a time asks the registry.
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

	for _, n := range s.selectSources(image.before) {
		if !slices.Contains(sources, blobSource{node: n.ID}) {
			sources = append(sources, blobSource{node: n.ID, getting: true})
		}
	}
	return sources
}

// selectSources returns at most oci.MaxBlobSources nodes. Servers come first, because a worker may send
// wrong content. Each node gets another order, so that many nodes don't ask the same source.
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
