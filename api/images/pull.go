package images

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"berth/api"
	"berth/internal/stream"
	"berth/internal/words"
	"berth/model"
	"berth/model/oci"
)

type pullInput struct {
	api.Scope
	Body model.PullImageRequest
	api.RawConnection
}

// progressInterval is the shortest time between two progress messages.
const progressInterval = 200 * time.Millisecond

// pullImage makes a node pull an image until the client disconnects. The node keeps complete
// layers for the next pull.
func pullImage(ctx context.Context, v *api.View, in *pullInput) (*huma.StreamResponse, error) {
	scope, err := importScope(v, in.Ref())
	if err != nil {
		return nil, err
	}
	node, agent, err := findImageAgent(v, in.Body.Node)
	if err != nil {
		return nil, err
	}
	source, err := Source(v, in.Body.Reference)
	if err != nil {
		return nil, err
	}
	source.Workspace, source.User = scope.Workspace, v.Caller.User
	if source.Digest, err = resolveDigest(ctx, v, source); err != nil {
		return nil, err
	}
	if err := v.CheckNotWithdrawn(source.Reference, source.Digest); err != nil {
		return nil, err
	}
	return v.Stream(ctx, &in.RawConnection, api.NDJSON, "", true, func(ctx context.Context, d *stream.Response) error {
		lines := json.NewEncoder(d)
		image, err := pullAndAwait(ctx, v, node, agent, source,
			func(e model.PullEvent) { _ = lines.Encode(e) }) // ctx ends when the client is gone
		switch {
		case err == nil:
			return lines.Encode(model.PullEvent{Image: &image})
		case d.HasBegun():
			return lines.Encode(model.PullEvent{Error: model.ErrorOf(v.ShutdownError(err))})
		}
		return err
	})
}

// pullAndAwait returns when instances can use the image. write gets the progress.
func pullAndAwait(ctx context.Context, v *api.View, node *model.Node, agent model.NodeService,
	source model.ImageSource, write func(model.PullEvent)) (model.NodeImage, error) {
	var last time.Time
	image, err := agent.PullImage(ctx, source, func(p oci.PullProgress) {
		if now := time.Now(); now.Sub(last) >= progressInterval {
			last = now
			write(model.PullEvent{Progress: &p})
		}
	})
	if err != nil {
		return image, err
	}
	image.Reference, image.Digest = source.Reference, source.Digest // don't trust the values from the node
	return image, awaitImages(ctx, v, node.ID, []model.NodeImage{{Digest: image.Digest}})
}

// Source returns the source of an image, with the stored login of its registry.
func Source(v *api.View, image string) (model.ImageSource, error) {
	source := model.ImageSource{Reference: image}
	reference, err := oci.ParseReference(image)
	if err != nil {
		return source, model.InvalidField("reference", "%v", err)
	}
	registry := v.Registry(reference.Registry())
	if registry == nil {
		return source, nil
	}
	password, err := v.Service.Cluster.Open(registry.Password)
	if err != nil {
		return source, fmt.Errorf("the password for registry %s: %w", registry.Host, err)
	}
	source.Login = &model.RegistryLogin{Host: registry.Host, Username: registry.Username, Password: password}
	return source, nil
}

// resolveTimeout limits how long a request waits for a registry.
const resolveTimeout = 20 * time.Second

// resolveDigest asks the registry of an image for the current digest. The agent of a server sends the
// request, because a worker must not decide what other nodes run.
func resolveDigest(ctx context.Context, v *api.View, source model.ImageSource) (string, error) {
	agent, err := v.ServerAgent()
	if err != nil {
		return "", model.Errorf(model.CodeOf(err), "image %s is on no node, and its registry can't be asked: %s",
			source.Reference, api.ProblemOf(err).Detail).
			Advise("import the image (`berth image import FILE`), or try again later")
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	digest, err := agent.ResolveImage(ctx, source)
	switch {
	case err == nil && digest == "":
		return "", model.Errorf(model.CodeNotFound, "image %s: the registry gives no digest", source.Reference)
	case errors.Is(err, context.DeadlineExceeded):
		return "", model.Errorf(model.CodeUnavailable, "image %s: the registry doesn't answer within %s; check the network",
			source.Reference, words.Duration(resolveTimeout))
	case err == nil:
		v.Service.Tags.Put(source.Reference, digest)
	}
	return digest, err
}
