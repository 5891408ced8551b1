package exalsius

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/google/uuid"

	"berth/api"
	"berth/internal/words"
	"berth/model"
)

// Node is a node as it appears in responses. The specification requires Username and SSHKey, because exalsius logs
// in to its nodes. berth doesn't, so Username is empty and SSHKey is the nil UUID.
type Node struct {
	ID         string    `json:"id" format:"uuid"`
	Type       string    `json:"node_type" doc:"always SELF_MANAGED"`
	Hostname   string    `json:"hostname"`
	Status     string    `json:"node_status" enum:"DEPLOYED,FAILED" doc:"FAILED means the node isn't accepting work"`
	Warning    string    `json:"warning_message,omitempty"`
	ImportTime time.Time `json:"import_time"`
	// Price is a json.Number, since a float64 can't represent all amounts.
	Price    json.Number `json:"price_per_hour" doc:"hourly price in USD for all of the node's GPUs, CPUs and memory"`
	Endpoint string      `json:"endpoint"`
	Username string      `json:"username" doc:"always empty"`
	SSHKey   string      `json:"ssh_key_id" format:"uuid" doc:"always the nil UUID"`
	Hardware             // early API versions have these fields at the top level
	Nested   Hardware    `json:"hardware"`
	Software Software    `json:"software"`
	System   System      `json:"system"`
}

// Software is what is installed on a node.
type Software struct {
	NVIDIA string `json:"nvidia,omitempty" doc:"NVIDIA driver version"`
}

// System is the operating system of a node.
type System struct {
	Kernel string `json:"kernel,omitempty"`
}

type nodesInput struct {
	Type      string `query:"node_type" enum:"CLOUD,SELF_MANAGED" doc:"filter by node type; all nodes are SELF_MANAGED"`
	Provider  string `query:"provider" doc:"filter by cloud provider; never matches, since all nodes are self-managed"`
	SortField string `query:"sort_field" enum:"CREATED_AT,HOSTNAME" doc:"field to sort by (default: ID)"`
	OrderBy   string `query:"order_by" enum:"ASC,DESC" default:"ASC"`
}

type nodeInput struct {
	ID string `path:"node_id"`
}

// nodes is the response to listNodes.
type nodes struct {
	Total int `header:"X-Total-Count"`
	Body  struct {
		Nodes []Node `json:"nodes"`
		Total int    `json:"total" format:"int32"`
	}
}

func listNodes(_ context.Context, v *api.View, in *nodesInput) (*nodes, error) {
	out := &nodes{}
	out.Body.Nodes = []Node{}
	if in.Provider == "" && in.Type != "CLOUD" {
		out.Body.Nodes = nodesOf(v)
	}
	in.sort(out.Body.Nodes)

	out.Total = len(out.Body.Nodes)
	out.Body.Total = out.Total
	return out, nil
}

// sort sorts the nodes in the requested order.
func (in *nodesInput) sort(items []Node) {
	switch in.SortField {
	case "CREATED_AT":
		slices.SortStableFunc(items, func(a, b Node) int { return a.ImportTime.Compare(b.ImportTime) })
	case "HOSTNAME":
		slices.SortStableFunc(items, func(a, b Node) int { return cmp.Compare(a.Hostname, b.Hostname) })
	}
	if in.OrderBy == "DESC" {
		slices.Reverse(items)
	}
}

func getNode(_ context.Context, v *api.View, in *nodeInput) (*api.Response[Node], error) {
	n := v.Node(in.ID)
	if n == nil {
		return nil, model.Errorf(model.CodeNotFound, "node %q not found. To list nodes: GET /v1/nodes", in.ID)
	}
	return &api.Response[Node]{Body: nodeOf(v, n)}, nil
}

func nodesOf(v *api.View) []Node {
	items := []Node{}
	for n := range v.Nodes() {
		items = append(items, nodeOf(v, n))
	}
	return items
}

func nodeOf(v *api.View, n *model.Node) Node {
	free, used := usableGPUs(v, n)
	devices := append(free, used...)
	h := gpuHardware(devices)
	h.CPUCores = int32Ptr(n.Facts.CPUMilli / milliPerCore)
	h.MemoryGB = int32Ptr(n.Facts.MemoryMiB / mibPerGB)
	h.StorageGB = int32Ptr(n.Facts.StorageMiB / mibPerGB)

	price := v.Costs(v.At()).NodePrice(n, devices)
	out := Node{
		ID:         n.ID,
		Type:       "SELF_MANAGED",
		Hostname:   n.Name,
		Status:     "DEPLOYED",
		ImportTime: n.CreatedAt,
		Endpoint:   n.Address,
		SSHKey:     uuid.Nil.String(),
		Price:      json.Number(words.DecimalMoney(price)),
		Hardware:   h,
		Nested:     h,
		Software:   Software{NVIDIA: n.Facts.DriverVersion},
		System:     System{Kernel: n.Facts.Kernel},
	}

	if !n.Ready || !n.Reachable {
		out.Status = "FAILED"
		out.Warning = n.Message
	}
	return out
}
