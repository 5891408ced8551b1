package native

import (
	"context"
	"slices"
	"strings"

	"berth/api"
	"berth/internal/message"
	"berth/model"
	"berth/state"
)

// A share is a directory on a node that many instances can mount.

type shareInput struct {
	Name string `path:"name"`
	Node string `query:"node" doc:"node ID or name (default: the first node that has the share)"`
	api.ReadOptions
}

func registerShares(r *api.Router) {
	api.AddRoute(r, "GET /shares", "list-shares",
		"List the shares available to you on each node", listShares)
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
// shares that they can use, without the paths and the lists of who else can.
func sharesOn(v *api.View, nodes []*model.Node) (shares []*model.ShareOnNode) {
	workspaces := slices.Collect(v.VisibleWorkspaces())
	user := state.NameInShares(v, v.Caller.User)
	for _, n := range nodes {
		for _, s := range n.Shares {
			denied := !s.AllowsUser(user)
			if !v.IsClusterAdmin() {
				restricted := len(s.Workspaces) > 0 // otherwise, every workspace can use the share
				if denied || (restricted && !slices.ContainsFunc(workspaces, s.AllowsWorkspace)) {
					continue
				}
				s.Path = ""
				s.Workspaces = nil
				s.Users = nil
			}
			shares = append(shares, &model.ShareOnNode{Node: n.ID, NodeName: n.Name, IsDenied: denied, Share: s})
		}
	}

	slices.SortFunc(shares, func(x, y *model.ShareOnNode) int { return strings.Compare(shareKey(x), shareKey(y)) })
	return shares
}

// warnAboutShares adds a warning for each share that no run can use, and for each listed name that grants nothing.
func warnAboutShares(v *api.View, s *model.Overview) {
	for _, share := range sharesOn(v, slices.Collect(v.Nodes())) {
		warnAboutShareUsers(v, s, share)
		if share.Problem == "" {
			continue
		}

		place := share.NodeName
		if share.Path != "" {
			place += " (" + share.Path + ")"
		}
		warn(s, aboutShare(share, model.SeverityError, "share_unavailable"),
			message.New("share %s is unavailable on node %s: %s", share.Name, place, share.Problem))
	}
}

// warnAboutShareUsers reports the names in a share's list that are misspelled or left over from a removed user.
func warnAboutShareUsers(v *api.View, s *model.Overview, share *model.ShareOnNode) {
	var removed, unknown []string
	for _, user := range share.Users {
		meansRemovedUser := state.NameInShares(v, user) == ""
		if meansRemovedUser {
			removed = append(removed, user)
		} else if !v.IsUser(user) {
			unknown = append(unknown, user)
		}
	}

	if len(removed) > 0 {
		warn(s, aboutShare(share, model.SeverityWarning, "share_user_removed"),
			message.New("share %s on node %s lists removed users: %s",
				share.Name, share.NodeName, strings.Join(removed, ", ")).
				Advise("Delete them from berthd.toml on every node and reload berthd. "+
					"Only then can you list a new user with the same name"))
	}
	if len(unknown) > 0 {
		warn(s, aboutShare(share, model.SeverityWarning, "share_user_unknown"),
			message.New("share %s on node %s lists users who don't exist: %s",
				share.Name, share.NodeName, strings.Join(unknown, ", ")).
				Advise("Whoever gets such a name can use the share. To check the spelling: `berth admin user ls`"))
	}
}

// aboutShare returns a warning about a share, without a message.
func aboutShare(share *model.ShareOnNode, severity model.Severity, code string) model.StatusWarning {
	return model.StatusWarning{
		Severity: severity,
		Code:     code,
		Reason:   share.Name,
		Nodes:    []string{share.NodeName},
		Kind:     "share",
		ID:       share.Name,
		Name:     share.Name,
		More:     "berth share ls",
	}
}
