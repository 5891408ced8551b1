package exalsius

import (
	"context"
	"strings"
	"time"

	"berth/api"
	"berth/model"
	"berth/state"
)

// This file serves the cluster endpoints, which the exalsius CLI reads before it creates a workspace (an instance, in
// berth's terms). exalsius renamed some fields between API versions, so responses include them under both names.

type clustersInput struct {
	Status string `query:"cluster_status" doc:"filter by cluster status"`
}

type clusterInput struct {
	ID string `path:"cluster_id"`
}

// Find returns the cluster, or an error if the ID in the path isn't the cluster's.
func (in clusterInput) Find(v *api.View) (*model.Cluster, error) {
	if !isCluster(v, in.ID) {
		return nil, clusterNotFound(in.ID)
	}
	return v.Cluster(), nil
}

// Cluster is berth's cluster. There is exactly one.
type Cluster struct {
	ID        string    `json:"id" format:"uuid"`
	Name      string    `json:"name"`
	Type      string    `json:"cluster_type" doc:"always REMOTE (self-managed nodes)"`
	Status    string    `json:"cluster_status" doc:"always READY"`
	CreatedAt time.Time `json:"created_at"`
	UpdatedAt time.Time `json:"updated_at" doc:"when the most recent node joined"`
	nodeIDs
}

type nodeIDs struct {
	Servers []string `json:"control_plane_node_ids"`
	Workers []string `json:"worker_node_ids"`
}

// clusterAnswer is the response to getCluster.
type clusterAnswer struct {
	Body struct {
		Cluster Cluster `json:"cluster"`
	}
}

// clusters is the response to listClusters.
type clusters struct {
	Total int `header:"X-Total-Count"`
	Body  struct {
		Clusters []Cluster `json:"clusters"`
		Total    int       `json:"total" format:"int32"`
	}
}

// clusterNodes is the response to getClusterNodes.
type clusterNodes struct {
	Body struct {
		ClusterID string `json:"cluster_id" format:"uuid"`
		nodeIDs
		Nodes      []Node `json:"nodes"`
		Total      int    `json:"total" format:"int32"`
		TotalNodes int    `json:"total_nodes" format:"int32"`
	}
}

// NodeResources describes how much of a node's hardware is free, and how much is in use.
type NodeResources struct {
	NodeID    string   `json:"node_id" format:"uuid"`
	NodeName  string   `json:"node_name"`
	Available Hardware `json:"available"`
	Occupied  Hardware `json:"occupied"`
}

// clusterResources is the response to getClusterResources.
type clusterResources struct {
	Body struct {
		Resources []NodeResources `json:"resources"`
		Total     int             `json:"total" format:"int32"`
	}
}

func clusterOf(v *api.View) Cluster {
	c := v.Cluster()
	updatedAt := c.CreatedAt
	for n := range v.Nodes() {
		if n.CreatedAt.After(updatedAt) {
			updatedAt = n.CreatedAt
		}
	}

	return Cluster{
		ID:        c.ID,
		Name:      c.Name,
		Type:      "REMOTE",
		Status:    "READY",
		CreatedAt: c.CreatedAt,
		UpdatedAt: updatedAt,
		nodeIDs:   nodeIDsOf(v),
	}
}

func nodeIDsOf(v *api.View) nodeIDs {
	ids := nodeIDs{Servers: []string{}, Workers: []string{}}
	for n := range v.Nodes() {
		if n.Role == model.NodeWorker {
			ids.Workers = append(ids.Workers, n.ID)
		} else {
			ids.Servers = append(ids.Servers, n.ID)
		}
	}
	return ids
}

func listClusters(_ context.Context, v *api.View, in *clustersInput) (*clusters, error) {
	cluster := clusterOf(v)

	out := &clusters{}
	out.Body.Clusters = []Cluster{}
	if in.Status == "" || strings.EqualFold(in.Status, cluster.Status) {
		out.Body.Clusters = append(out.Body.Clusters, cluster)
	}

	out.Total = len(out.Body.Clusters)
	out.Body.Total = out.Total
	return out, nil
}

func getCluster(_ context.Context, v *api.View, _ *model.Cluster, _ *clusterInput) (*clusterAnswer, error) {
	out := &clusterAnswer{}
	out.Body.Cluster = clusterOf(v)
	return out, nil
}

func getClusterNodes(_ context.Context, v *api.View, c *model.Cluster, _ *clusterInput) (*clusterNodes, error) {
	out := &clusterNodes{}
	b := &out.Body
	b.ClusterID = c.ID
	b.nodeIDs = nodeIDsOf(v)
	b.Nodes = nodesOf(v)
	b.Total = len(b.Nodes)
	b.TotalNodes = len(b.Nodes)
	return out, nil
}

func getClusterResources(_ context.Context, v *api.View, _ *model.Cluster, _ *clusterInput) (*clusterResources, error) {
	out := &clusterResources{}
	out.Body.Resources = []NodeResources{}

	// Report free hardware only on the nodes that the caller's default berth workspace is allowed to use. If the caller
	// has no default workspace, only the nodes that are open to all workspaces count.
	workspaceID := ""
	if w := v.VisibleWorkspace(""); w != nil { // an empty name selects the default
		workspaceID = w.ID
	}
	rule := state.NodeRuleOf(v.View, workspaceID, &model.Resources{})

	for n := range v.Nodes() {
		available, occupied := nodeHardware(v, n)
		if !rule.Allows(n) {
			zero := int32Ptr(0)
			available = Hardware{GPUCount: zero, CPUCores: zero, MemoryGB: zero, StorageGB: zero}
		}

		out.Body.Resources = append(out.Body.Resources, NodeResources{
			NodeID:    n.ID,
			NodeName:  n.Name,
			Available: available,
			Occupied:  occupied,
		})
	}

	out.Body.Total = len(out.Body.Resources)
	return out, nil
}

func isCluster(v *api.View, id string) bool { return strings.EqualFold(id, v.Cluster().ID) }

func clusterNotFound(id string) error {
	return model.Errorf(model.CodeNotFound, "cluster %q not found. To get the cluster ID: GET /v1/clusters", id)
}
