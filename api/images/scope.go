package images

import (
	"strings"

	"berth/api"
	"berth/model"
	"berth/model/oci"
)

// A scope is a namespace for image names: the cluster (the zero oci.Scope), a workspace, or one member of a workspace.
// A node keeps an image under its "stored name", which is the reference with a prefix for the scope.

// scopesOf returns the scopes to search for an instance's image, in order: the owner's, the workspace's and the
// cluster's. An image that one member imports therefore never shadows an image for other members.
func scopesOf(workspace, owner string) []oci.Scope {
	return []oci.Scope{{Workspace: workspace, Owner: owner}, {Workspace: workspace}, {}}
}

// importScope returns the scope that the caller imports images into. Cluster admins import for the whole cluster,
// workspace admins for the workspace, and members for their own instances.
func importScope(v *api.View, workspaceRef string) (oci.Scope, error) {
	if v.IsClusterAdmin() {
		return oci.Scope{}, nil
	}

	w, err := v.FindWorkspace(workspaceRef)
	if err != nil {
		return oci.Scope{}, err
	}
	if err := checkNotArchived(w); err != nil {
		return oci.Scope{}, err
	}

	if v.CanManage(w.ID) {
		return oci.Scope{Workspace: w.ID}, nil
	}
	return oci.Scope{Workspace: w.ID, Owner: v.Caller.User}, nil
}

func checkNotArchived(w *model.Workspace) error {
	if w.IsArchived() {
		return model.Errorf(model.CodeWorkspaceArchived, "workspace %s is archived", w.Slug)
	}
	return nil
}

// maxWorkspacesPerUser limits how many workspaces created by the same user can have imported images on one node. Each
// workspace has its own disk quota for images, so without this limit a user with many workspaces could fill the disk.
const maxWorkspacesPerUser = 4

// checkWorkspaceLimit rejects an import into a workspace if too many other workspaces with the same creator have
// images on the node. Workspaces created by a cluster admin are exempt.
func checkWorkspaceLimit(v *api.View, n *model.Node, workspace string) error {
	creator := v.Workspace(workspace).CreatedBy
	others := map[string]bool{}
	for _, image := range n.Images {
		if image.Pulled {
			continue // the node evicts pulled images when it needs the space
		}
		w := v.Workspace(oci.WorkspaceOf(image.Reference))
		if w != nil && w.ID != workspace && w.CreatedBy == creator {
			others[w.ID] = true
		}
	}

	createdByAdmin := creator == ""
	if createdByAdmin || len(others) < maxWorkspacesPerUser {
		return nil
	}

	return model.Errorf(model.CodeConflict,
		"limit reached: node %s already has images from %d other workspaces created by %s",
		n.Name, len(others), creator).
		Advise("Remove your images from one of those workspaces (`berth image rm IMAGE`), or ask a cluster admin to import this image")
}

// removalScope returns the scope of the image that the caller wants to remove, and checks that the caller can remove
// it. If the request names an owner, only that owner's scope is searched. Otherwise the search order is the cluster
// (for cluster admins only), the caller's own images, and the workspace's.
//
// It looks for a cluster-wide image on n only, and for other images on all of nodes.
func removalScope(v *api.View, n *model.Node, nodes []*model.Node, in *removeImageInput) (oci.Scope, error) {
	reference := in.Reference
	namesOwner := in.Owner != ""
	if v.IsClusterAdmin() && !namesOwner && hasReference(n, reference) {
		return oci.Scope{}, nil
	}

	w, err := v.FindWorkspace(in.Ref())
	if err != nil {
		return oci.Scope{}, err
	}

	scopes := []oci.Scope{{Workspace: w.ID, Owner: v.Caller.User}, {Workspace: w.ID}}
	if namesOwner {
		// A removed user's images are listed with FormerUserPrefix before the owner, but their scope has no prefix.
		scopes = []oci.Scope{{Workspace: w.ID, Owner: strings.TrimPrefix(in.Owner, model.FormerUserPrefix)}}
	}

	for _, scope := range scopes {
		stored, _ := findInScope(v, nodes, scope, reference)
		if stored == "" {
			continue
		}

		// The state records who owns the image. Without a record, go by the scope.
		record := v.ImageName(stored)
		if record == nil {
			record = &model.ImageName{Workspace: scope.Workspace, Owner: scope.Owner}
		}
		if !namesOwner && record.Owner != scope.Owner {
			continue // it belongs to a removed user who had the caller's name
		}

		// Members can remove the images that they published to the workspace.
		workspaceWide := scope.Owner == ""
		if workspaceWide && v.IsPublisherOf(v.Caller.User, w.ID, reference) {
			return scope, nil
		}
		return scope, v.CheckOwner(record)
	}

	// Nothing matched, so assume that a cluster admin means a cluster-wide image.
	if v.IsClusterAdmin() && !namesOwner {
		return oci.Scope{}, nil
	}

	if in.Node != "" {
		reference += " on node " + n.Name
	}
	return oci.Scope{}, model.Errorf(model.CodeNotFound, "image %[2]s not found in workspace %[1]s", w.Slug, reference).
		Advise("To list images and their owners: `berth image ls`")
}

// findInScope returns the stored name of an image in a scope, and which of the nodes have it. The name is empty if
// there is no such image.
func findInScope(v *api.View, nodes []*model.Node, scope oci.Scope, reference string) (
	stored string, holders []*model.Node,
) {
	parsed, err := oci.ParseReference(reference)
	if err != nil {
		return "", nil
	}

	// An image that's on no node may still exist in a backup.
	name := scope.StoredName(parsed.String())
	if v.ImageName(name) != nil {
		stored = name
	}

	for _, n := range nodes {
		if hasReference(n, name) {
			stored = name
			holders = append(holders, n)
		}
	}
	return stored, holders
}

// listedNodes returns the nodes whose images a request should list. If ref is empty, that's all nodes, preceded by a
// placeholder node that holds the images that exist only in backups.
func listedNodes(v *api.View, ref string) ([]*model.Node, error) {
	nodes, err := v.SelectNodes(ref)
	if ref != "" || err != nil {
		return nodes, err
	}

	backups := &model.Node{Name: "(backup)", Reachable: true}
	for name := range v.ImagesOnlyInBackups() {
		image := model.NodeImage{Reference: name.Reference, Digest: name.Digest}
		for _, blob := range name.Blobs {
			image.Size += blob.Bytes
		}
		backups.Images = append(backups.Images, image)
	}
	return append([]*model.Node{backups}, nodes...), nil
}

// Visible returns the images on a node that the caller can see, with their owners.
//
// Other members' images are listed without their digests. A caller who knew a digest could run that image: they could
// make their own registry return the digest, and the node would then use the copy it already has.
func Visible(v *api.View, n *model.Node) []*model.ImageOnNode {
	rows := make([]*model.ImageOnNode, 0, len(n.Images))
	for _, image := range n.Images {
		row := &model.ImageOnNode{
			Node:      n.ID,
			NodeName:  n.Name,
			NodeImage: image,
			Workspace: oci.WorkspaceOf(image.Reference),
		}
		if !v.CanSee(row.Workspace) {
			continue
		}

		_, row.Reference = oci.CutScope(image.Reference)
		if row.Workspace != "" {
			row.Owner = importerOf(v, row.Workspace, image.Reference)
			if !v.CanManage(row.Workspace) && !isInScope(v, scopesOf(row.Workspace, v.Caller.User), image) {
				row.Digest = ""
				row.Reference, _, _ = strings.Cut(row.Reference, "@")
			}
		}
		rows = append(rows, row)
	}
	return rows
}

// importerOf returns the member who owns a stored image, or an empty string if it belongs to the whole workspace.
func importerOf(v *api.View, workspace, stored string) string {
	if name := v.ImageName(stored); name != nil {
		return name.Owner
	}

	// The state doesn't have the name if the import was interrupted, so try each member's scope.
	for m := range v.Members(workspace) {
		scope := oci.Scope{Workspace: workspace, Owner: m.User}
		if scope.Has(stored) {
			return m.User
		}
	}
	return ""
}
