package native

import (
	"context"

	"berth/api"
	"berth/api/images"
	"berth/model"
)

// NodeTarget identifies a node in a request's path.
type NodeTarget struct{ api.Target }

// Find returns the node.
func (t NodeTarget) Find(v *api.View) (*model.Node, error) { return v.FindNode(t.ID) }

type nodeInput struct {
	NodeTarget
	api.ReadOptions
}

func registerNodes(r *api.Router) {
	api.AddRoute(r, "GET /nodes", "list-nodes", "List nodes, sorted by ID", listNodes)
	api.AddObject(r, "GET /nodes/{id}", "get-node", "Get a node", api.WithTarget(getNode))
}

func listNodes(_ context.Context, v *api.View, in *api.Paging) (*api.PageResponse[model.Node], error) {
	return api.Paginate(v, "nodes", in, v.Nodes(), func(n *model.Node) string { return n.ID },
		func(n *model.Node) *model.Node { return presentNode(v, n) })
}

// presentNode adds the node's runs. Names and ids of runs that the caller may not see are removed, and so are the ids of
// quarantined containers (those without a known run), about which only cluster admins decide.
func presentNode(v *api.View, n *model.Node) *model.Node {
	shown := v.DescribeNode(n)
	for i := range shown.Runs {
		if run := &shown.Runs[i]; !v.CanSee(run.Workspace) {
			*run = model.NodeRun{Phase: run.Phase, EndsAt: run.EndsAt}
		}
	}

	if n.Draining && v.IsClusterAdmin() {
		shown.Volumes = describeNodeVolumes(v, n)
		if n.DrainsVolumes {
			shown.BackupsLeft, shown.Stuck = v.DescribeDrain(n.ID, v.Now())
			shown.Stuck = shown.Stuck[:min(len(shown.Stuck), 20)]
		}
	}

	shown.Images = []model.NodeImage{}
	for _, image := range images.Visible(v, n) {
		shown.Images = append(shown.Images, image.NodeImage)
	}

	// Waiting lists what the node offers and no cluster admin has accepted yet. The list can name shared directories of
	// other workspaces.
	if shown.Waiting != nil && !v.IsClusterAdmin() {
		shown.Waiting.Items = nil
	}

	for i := range shown.Orphans {
		if o := &shown.Orphans[i]; !v.IsClusterAdmin() {
			o.Container = ""
			o.Instance = ""
			o.Volume = ""
			o.Cluster = ""
		}
	}
	return shown
}

func getNode(_ context.Context, v *api.View, n *model.Node, _ *nodeInput) (*model.Node, error) {
	return presentNode(v, n), nil
}
