package native

import (
	"context"
	"slices"

	"berth/api"
	"berth/api/images"
	"berth/gpu"
	"berth/model"
	"berth/state"
)

// NodeTarget is a node in the path of a request.
type NodeTarget struct{ api.Target }

// Find returns the node.
func (t NodeTarget) Find(v *api.View) (*model.Node, error) { return v.FindNode(t.ID) }

type nodeInput struct {
	NodeTarget
	api.ReadOptions
}

type listDevicesInput struct {
	api.NodePaging
	State string `query:"state" enum:"free,reserved,held,releasing,stuck,unavailable" doc:"only GPUs in this state"`
}

// DeviceTarget is a GPU in the path of a request.
type DeviceTarget struct {
	UUID string `path:"uuid"`
}

// Find returns the GPU.
func (t DeviceTarget) Find(v *api.View) (*gpu.Device, error) {
	if d := v.Device(t.UUID); d != nil {
		return d, nil
	}
	return nil, model.Errorf(model.CodeNotFound, "there is no GPU %q: berth device ls shows them", t.UUID)
}

type deviceInput struct {
	DeviceTarget
	api.ReadOptions
}

func registerNodes(r *api.Router) {
	api.AddRoute(r, "GET /nodes", "list-nodes", "List the nodes in order of id", listNodes)
	api.AddObject(r, "GET /nodes/{id}", "get-node", "Get a node", api.WithTarget(getNode))
	api.AddRoute(r, "GET /devices", "list-devices", "List the GPUs in order of UUID", listDevices)
	api.AddRoute(r, "GET /devices/readings", "list-device-readings", "List what the GPUs measure now, in order of UUID", listReadings)
	api.AddObject(r, "GET /devices/{uuid}", "get-device", "Get a GPU", api.WithTarget(getDevice))
	api.AddObject(r, "GET /devices/{uuid}/readings", "get-device-readings", "Get what a GPU has measured in the last hour", api.WithTarget(getDeviceReadings))
	api.AddObject(r, "POST /devices/{uuid}/clear", "clear-device", "End the faults of a GPU that the driver has reported as events", clearDevice)
	api.AddRoute(r, "DELETE /devices/{uuid}", "forget-device", "Remove a GPU that was taken out of its host from the list", forgetDevice)
}

func listNodes(_ context.Context, v *api.View, in *api.Paging) (*api.PageResponse[model.Node], error) {
	return api.Paginate(v, "nodes", in, v.Nodes(), func(n *model.Node) string { return n.ID },
		func(n *model.Node) *model.Node { return presentNode(v, n) })
}

// presentNode adds the node's runs. Names and ids of runs that the caller may not see are
// removed, and so are the ids of quarantined containers, about which only cluster admins decide.
func presentNode(v *api.View, n *model.Node) *model.Node {
	shown := v.DescribeNode(n)
	for i := range shown.Runs {
		if run := &shown.Runs[i]; !v.CanSee(run.Workspace) {
			*run = model.NodeRun{Phase: run.Phase, EndsAt: run.EndsAt}
		}
	}
	shown.Images = []model.NodeImage{}
	for _, image := range images.Visible(v, n) {
		shown.Images = append(shown.Images, image.NodeImage)
	}
	if shown.Waiting != nil && !v.IsClusterAdmin() { // the items name shares of other workspaces
		shown.Waiting.Items = nil
	}
	for i := range shown.Orphans {
		if o := &shown.Orphans[i]; !v.IsClusterAdmin() {
			o.Container, o.Instance, o.Volume, o.Cluster = "", "", "", ""
		}
	}
	return shown
}

func getNode(_ context.Context, v *api.View, n *model.Node, _ *nodeInput) (*model.Node, error) {
	return presentNode(v, n), nil
}

func listDevices(_ context.Context, v *api.View, in *listDevicesInput) (*api.PageResponse[gpu.Device], error) {
	rows := v.Devices()
	if in.Node != "" {
		n, err := v.FindNode(in.Node)
		if err != nil {
			return nil, err
		}
		rows = v.NodeDevices(n.ID)
	}
	rows = api.Filter(rows, func(d *gpu.Device) bool {
		return in.State == "" || string(state.WithReservation(v.View, d).State) == in.State
	})
	return api.Paginate(v, "devices", &in.Paging, rows, func(d *gpu.Device) string { return d.UUID },
		func(d *gpu.Device) *gpu.Device { return presentDevice(v, d) })
}

// presentDevice adds the reservation, and the reason why no run can start on the GPU. In Holders (the runs that use the
// GPU), presentDevice clears the ids of runs that the caller may not see.
func presentDevice(v *api.View, d *gpu.Device) *gpu.Device {
	shown, problem := *state.WithReservation(v.View, d), d.Problem()
	shown.Reason, shown.Message = problem.Reason, problem.Message
	if v.IsClusterAdmin() {
		return &shown
	}
	shown.Holders = slices.Clone(d.Holders)
	for i := range shown.Holders {
		if run := v.Run(shown.Holders[i].Run); run == nil || !v.CanSee(run.Workspace) {
			shown.Holders[i].Run = ""
		}
	}
	return &shown
}

func getDevice(_ context.Context, v *api.View, d *gpu.Device, _ *deviceInput) (*gpu.Device, error) {
	return presentDevice(v, d), nil
}

func clearDevice(ctx context.Context, v *api.View, in *DeviceTarget) (*gpu.Device, error) {
	if _, err := v.Propose(ctx, &state.ClearDevice{UUID: in.UUID}); err != nil {
		return nil, err
	}
	return api.WithTarget(getDevice)(ctx, v, &deviceInput{DeviceTarget: *in})
}

func forgetDevice(ctx context.Context, v *api.View, in *DeviceTarget) (*struct{}, error) {
	_, err := v.Propose(ctx, &state.ForgetDevice{UUID: in.UUID})
	return nil, err
}
