package images

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"berth/api"
	"berth/internal/words"
	"berth/model"
	"berth/model/oci"
)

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
		return source, fmt.Errorf("read password for registry %s: %w", registry.Host, err)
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
		return "", model.Errorf(model.CodeOf(err), "image %s isn't on any node, and the registry lookup failed: %s",
			source.Reference, api.ProblemOf(err).Detail).
			Advise("Try again later, or import it: `berth image import FILE`")
	}

	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()

	digest, err := agent.ResolveImage(ctx, source)
	switch {
	case err == nil && digest == "":
		return "", model.Errorf(model.CodeNotFound, "registry returned no digest for image %s", source.Reference)
	case errors.Is(err, context.DeadlineExceeded):
		return "", model.Errorf(model.CodeUnavailable, "can't resolve image %s: registry timed out after %s",
			source.Reference, words.Duration(resolveTimeout)).Advise("Check the network connection to the registry")
	case err == nil:
		v.Tags.Put(source.Reference, digest)
	}
	return digest, err
}

const (
	// maxNodesBefore limits model.ImagePass.Before. That list has nodes that began to fetch the image earlier: a node may
	// wait for them and copy the image from them.
	maxNodesBefore = 3
	// passLifetime is how long a model.ImagePass is valid: the encrypted permission to copy one image from other nodes.
	passLifetime = 24 * time.Hour
)

// SourceWithPass returns the source from which a node gets the image of a spec for an owner, without a run.
func SourceWithPass(v *api.View, node string, spec *model.RunSpec, owner oci.Scope) (model.ImageSource, error) {
	source, err := Source(v, spec.Image)
	if err != nil {
		return source, err
	}
	source.Digest, source.Scope = spec.ImageDigest, v.ImportScope(spec.ImageDigest, owner)
	source.Pass, err = NewPass(v, node, source, owner)
	return source, err
}

// NewPass lets a node copy an image from other nodes without a run. The nodes "before" are getting the image already.
func NewPass(v *api.View, node string, source model.ImageSource, owner oci.Scope, before ...*model.Node) (*model.SealedSecret, error) {
	pass := model.ImagePass{
		Node:      node,
		Image:     source.Reference,
		Digest:    source.Digest,
		Owner:     owner,
		ExpiresAt: time.Now().Add(passLifetime),
	}

	for _, i := range rand.Perm(len(before))[:min(len(before), maxNodesBefore)] {
		pass.Before = append(pass.Before, before[i].ID)
	}

	text, err := json.Marshal(pass)
	if err != nil {
		return nil, err
	}

	sealed, err := v.Service.Cluster.Seal(model.NewSecret(string(text)))
	return &sealed, err
}
