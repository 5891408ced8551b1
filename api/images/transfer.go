package images

import (
	"context"
	"strings"

	"berth/api"
	"berth/internal/secretscan"
	"berth/model"
	"berth/model/oci"
	"berth/state"
)

// Transfer hands the private image of an instance or volume to a new owner. Call NewTransfer, optionally
// CheckForSecrets, and then Store. Those only do the work on the nodes. The Raft command that transfers the instance or
// volume then records the image's new name in the state.
type Transfer struct {
	plan state.ImageTransfer
	to   oci.Scope

	// These are set by locate.
	node   *model.Node
	agent  model.NodeService
	stored string // the image's name on the node, which has a prefix for the previous owner
}

// NewTransfer prepares to transfer an image from owner to another user. It returns nil if that user can already use the
// image.
func NewTransfer(v *api.View, owner oci.Scope, digest, to string) *Transfer {
	plan := v.PlanImageTransfer(owner, digest, to)
	if plan.From == nil {
		return nil
	}
	return &Transfer{plan: plan, to: oci.Scope{Workspace: owner.Workspace, Owner: to}}
}

// CheckForSecrets returns an error if the image contains one of values, or if a secret was found in the image when it
// was saved. Once the owner and their secrets have been deleted, those earlier findings are the only evidence left.
func (t *Transfer) CheckForSecrets(ctx context.Context, v *api.View, values map[string][]string) error {
	if err := t.locate(ctx, v); err != nil {
		return err
	}

	search := model.SecretSearch{Image: t.stored, Digest: t.plan.From.Digest, Search: secretscan.NewSearch(values)}
	search.Search.Logins = &secretscan.Logins{}
	found, err := t.agent.FindSecrets(ctx, search)
	if err != nil {
		return api.SearchError("image "+t.name(), v.ShutdownError(err))
	}
	if len(found) > 0 {
		return model.Errorf(model.CodeConflict,
			"can't transfer image %s: found %s", t.name(), api.DescribeFindings(found)).
			Advise("To transfer it anyway, add --allow-secrets")
	}
	return nil
}

// Store stores the image on a node under the new owner's name. Call Discard if the transfer then fails.
func (t *Transfer) Store(ctx context.Context, v *api.View) error {
	if err := t.locate(ctx, v); err != nil {
		return err
	}

	image := model.NodeImage{Reference: t.to.StoredName(t.plan.Name), Digest: t.plan.From.Digest}
	needed := state.NeededImages(v, t.node, t.to)
	if _, err := t.agent.PublishImage(ctx, t.stored, image.Reference, needed...); err != nil {
		return v.ShutdownError(err)
	}
	return awaitImages(ctx, v, t.node.ID, []model.NodeImage{image})
}

// Discard undoes Store after the transfer failed with the error cause. It keeps the image if the state has recorded the
// new name, or might have, because the new owner would then depend on the image.
func (t *Transfer) Discard(ctx context.Context, v *api.View, cause error) {
	name := t.to.StoredName(t.plan.Name)
	outcomeUnknown := ctx.Err() != nil || model.CodeOf(cause) == model.CodeUnavailable
	wasLocated := t.agent != nil // otherwise Store never reached a node
	if !wasLocated || outcomeUnknown || v.Service.Cluster.View().ImageName(name) != nil {
		return
	}
	_ = t.agent.RemoveImage(ctx, name) // the node may never have stored it
}

// name returns the previous owner's name for the image, for use in messages.
func (t *Transfer) name() string {
	_, name := oci.CutScope(t.plan.From.Reference)
	return name
}

// locate sets t.node, t.agent and t.stored to a reachable node that has the image, unless they're already set. If no
// such node exists, it restores the image from its backup.
func (t *Transfer) locate(ctx context.Context, v *api.View) (err error) {
	if t.agent != nil {
		return nil
	}

	// Nodes still store a removed user's images under the original username.
	from := t.plan.From
	scope := oci.Scope{Workspace: from.Workspace, Owner: strings.TrimPrefix(from.Owner, model.FormerUserPrefix)}
	t.node, t.stored = findHolder(v.View, scope, from.Digest)
	if t.node == nil && state.IsImageBackedUp(v, from) {
		if err := t.restore(ctx, v, scope); err != nil {
			return err
		}
		t.node, t.stored = findHolder(v.Service.Cluster.View(), scope, from.Digest)
	}
	if t.node == nil {
		return model.Errorf(model.CodeConflict,
			"can't transfer image %s: no reachable node or backup has it", t.name()).
			Advise("Try again when its node is back. To see which node that is: `berth image ls`")
	}

	t.agent, err = v.Service.Cluster.Node(t.node.ID)
	return err
}

// restore copies the image from its backup to a node, and stores it there in the given scope.
func (t *Transfer) restore(ctx context.Context, v *api.View, scope oci.Scope) error {
	nodes, err := chooseNodes(v, nil) // all schedulable nodes, servers first
	if err != nil {
		return err
	}

	from := t.plan.From
	source := model.ImageSource{
		Reference: t.name(),
		Digest:    from.Digest,
		Scope:     scope,
		Workspace: from.Workspace,
		User:      v.Caller.User,
	}
	owner := oci.Scope{Workspace: from.Workspace, Owner: from.Owner}
	ignoreProgress := func(model.PullEvent) {}
	_, err = pullOnNode(ctx, v, nodes[0], nil /* earlierNodes */, source, owner, ignoreProgress)
	return v.ShutdownError(err)
}

// findHolder returns a reachable node that has an image in a scope, and the image's stored name there. It prefers the
// original image over a pulled copy, because a copy may be missing layers. The node is nil if there is none.
func findHolder(view state.View, scope oci.Scope, digest string) (holder *model.Node, stored string) {
	for node := range view.Nodes() {
		for _, image := range node.Images {
			if !node.Reachable || image.Digest != digest || !scope.Has(image.Reference) {
				continue
			}
			if !image.Pulled {
				return node, image.Reference
			}
			holder = node
			stored = image.Reference
		}
	}
	return holder, stored
}
