package native

import (
	"context"
	"slices"
	"strings"

	"berth/api"
	"berth/internal/message"
	"berth/model"
)

// A share is a directory on a node that many instances can mount.

type shareInput struct {
	Name string `path:"name"`
	Node string `query:"node" doc:"node ID or name (default: the first node that has the share)"`
	api.ReadOptions
}

func registerShares(r *api.Router) {
	api.AddRoute(r, "GET /shares", "list-shares",
		"List the shares available to your workspaces on each node", listShares)
	api.AddObject(r, "GET /shares/{name}", "get-share", "Get a share on a node", getShare)
}

func getShare(_ context.Context, v *api.View, in *shareInput) (*model.ShareOnNode, error) {
	nodes, err := v.SelectNodes(in.Node)
	if err != nil {
		return nil, err
	}
	for _, s := range sharesOn(v, nodes) {
		if s.Name == in.Name {
			return s, nil
		}
	}
	return nil, model.Errorf(model.CodeNotFound, "share %q not found", in.Name).
		Advise("To list shares: `berth share ls`")
}

func listShares(_ context.Context, v *api.View, in *api.NodePaging) (*api.PageResponse[model.ShareOnNode], error) {
	nodes, err := v.SelectNodes(in.Node)
	if err != nil {
		return nil, err
	}
	return api.Paginate(v, "shares", &in.Paging, slices.Values(sharesOn(v, nodes)), shareKey)
}

func shareKey(s *model.ShareOnNode) string { return s.Node + " " + s.Name }

// sharesOn returns the shares on the given nodes, sorted by shareKey. Callers other than cluster admins only get the
// shares that their workspaces can use, without the paths.
func sharesOn(v *api.View, nodes []*model.Node) (shares []*model.ShareOnNode) {
	workspaces := slices.Collect(v.VisibleWorkspaces())
	for _, n := range nodes {
		for _, s := range n.Shares {
			if !v.IsClusterAdmin() {
				restricted := len(s.Workspaces) > 0 // otherwise, every workspace can use the share
				if restricted && !slices.ContainsFunc(workspaces, s.Allows) {
					continue
				}
				s.Path = ""
				s.Workspaces = nil
			}
			shares = append(shares, &model.ShareOnNode{Node: n.ID, NodeName: n.Name, Share: s})
		}
	}

	slices.SortFunc(shares, func(x, y *model.ShareOnNode) int { return strings.Compare(shareKey(x), shareKey(y)) })
	return shares
}

// warnAboutShares adds a warning for each share that no run can use.
func warnAboutShares(v *api.View, s *model.Overview) {
	for _, share := range sharesOn(v, slices.Collect(v.Nodes())) {
		if share.Problem == "" {
			continue
		}

		about := model.StatusWarning{
			Severity: model.SeverityError,
			Code:     "share_unavailable",
			Reason:   share.Name,
			Nodes:    []string{share.NodeName},
			Kind:     "share",
			ID:       share.Name,
			Name:     share.Name,
			More:     "berth share ls",
		}
		warn(s, about, message.New("share %s is unavailable on node %s: %s", share.Name, share.NodeName, share.Problem))
	}
}
