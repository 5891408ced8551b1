package native

import (
	"context"

	"berth/api"
	"berth/api/images"
	"berth/internal/words"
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

// maxStuckEntries limits the length of Node.Stuck, which lists what's keeping a draining node from being emptied.
const maxStuckEntries = 20

// presentNode returns a node with its runs and images, as the caller is allowed to see it. It hides the names and IDs
// of runs in other workspaces. It also hides the IDs of orphans (quarantined containers that belong to no known run)
// from everyone but cluster admins, who decide what happens to them.
func presentNode(v *api.View, n *model.Node) *model.Node {
	shown := v.DescribeNode(n)
	for i := range shown.Runs {
		run := &shown.Runs[i]
		if !v.CanSee(run.Workspace) {
			*run = model.NodeRun{Phase: run.Phase, EndsAt: run.EndsAt}
		}
	}

	if n.Draining && v.IsClusterAdmin() {
		shown.Volumes = describeNodeVolumes(v, n)
		if n.DrainsVolumes {
			shown.BackupsLeft, shown.Stuck = v.DescribeDrain(n.ID, v.Now())
			if len(shown.Stuck) > maxStuckEntries {
				const named = maxStuckEntries - 1
				shown.Stuck = append(shown.Stuck[:named], words.Count(len(shown.Stuck)-named, "more item"))
			}
		}
	}

	shown.Images = []model.NodeImage{}
	for _, image := range images.Visible(v, n) {
		shown.Images = append(shown.Images, image.NodeImage)
	}

	if v.IsClusterAdmin() {
		return shown
	}

	// Hide the changes that the node has reported but no cluster admin has accepted yet. They can include other
	// workspaces' shared directories.
	if shown.Waiting != nil {
		shown.Waiting.Items = nil
	}

	for i := range shown.Orphans {
		orphan := &shown.Orphans[i]
		orphan.Container = ""
		orphan.Instance = ""
		orphan.Volume = ""
		orphan.Cluster = ""
	}
	return shown
}

func getNode(_ context.Context, v *api.View, n *model.Node, _ *nodeInput) (*model.Node, error) {
	return presentNode(v, n), nil
}
