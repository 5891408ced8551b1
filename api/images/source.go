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

// Source returns where to pull an image from, including any stored credentials for its registry.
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

// resolveDigest asks an image's registry for its current digest, and caches the answer in v.Tags. The request goes
// through a server node's agent, because worker nodes aren't trusted to decide what other nodes run.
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
	if errors.Is(err, context.DeadlineExceeded) {
		return "", model.Errorf(model.CodeUnavailable, "can't resolve image %s: registry timed out after %s",
			source.Reference, words.Duration(resolveTimeout)).Advise("Check the network connection to the registry")
	}
	if err != nil {
		return digest, err
	}
	if digest == "" {
		return "", model.Errorf(model.CodeNotFound, "registry returned no digest for image %s", source.Reference)
	}

	v.Tags.Put(source.Reference, digest)
	return digest, nil
}

const (
	// maxNodesBefore limits the length of model.ImagePass.Before, which lists nodes that started fetching the image
	// earlier. A node can wait for them and then copy the image from them.
	maxNodesBefore = 3

	// passLifetime is how long a model.ImagePass is valid.
	passLifetime = 24 * time.Hour
)

// SourceWithPass returns a source that lets a node fetch a spec's image for an owner. A node can normally copy an image
// from other nodes only if one of its runs uses the image, so the source includes a pass (see NewPass).
func SourceWithPass(v *api.View, node string, spec *model.RunSpec, owner oci.Scope) (model.ImageSource, error) {
	source, err := Source(v, spec.Image)
	if err != nil {
		return source, err
	}

	source.Digest = spec.ImageDigest
	source.Scope = v.ImportScope(spec.ImageDigest, owner)
	source.Pass, err = NewPass(v, node, source, owner)
	return source, err
}

// NewPass returns a pass: an encrypted token that lets a node copy an image from other nodes even though none of its
// runs uses the image. before lists the nodes that are already fetching the image. The pass names a random few of them.
func NewPass(v *api.View, node string, source model.ImageSource, owner oci.Scope, before ...*model.Node) (
	*model.SealedSecret, error,
) {
	pass := model.ImagePass{
		Node:      node,
		Image:     source.Reference,
		Digest:    source.Digest,
		Owner:     owner,
		ExpiresAt: time.Now().Add(passLifetime),
	}

	shuffled := rand.Perm(len(before))
	for _, i := range shuffled[:min(len(before), maxNodesBefore)] {
		pass.Before = append(pass.Before, before[i].ID)
	}

	text, err := json.Marshal(pass)
	if err != nil {
		return nil, err
	}

	sealed, err := v.Service.Cluster.Seal(model.NewSecret(string(text)))
	return &sealed, err
}
