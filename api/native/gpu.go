package native

import (
	"context"
	"slices"
	"strings"

	"berth/api"
	"berth/gpu"
	"berth/model"
	"berth/state"
)

type listDevicesInput struct {
	api.NodePaging
	State string `query:"state" enum:"free,reserved,held,releasing,stuck,unavailable" doc:"filter by state"`
}

// DeviceTarget identifies a GPU in a request's path.
type DeviceTarget struct {
	Ref string `path:"uuid" doc:"GPU UUID, NODE/INDEX or NODE/PCI_ADDRESS, e.g. gpu-1/3 or gpu-1/0000:3b:00.0; escaping the slash is optional"`
}

// Find returns the GPU.
func (t DeviceTarget) Find(v *api.View) (*gpu.Device, error) {
	lookUp := func() *gpu.Device { return v.Device(t.Ref) }
	listCommand := "berth admin device ls"

	// If the reference isn't a UUID, try it as NODE/INDEX or NODE/PCI_ADDRESS.
	node, indexOrAddress, hasNode := strings.Cut(t.Ref, "/")
	if hasNode && lookUp() == nil {
		n, err := v.FindNode(node)
		if err != nil {
			return nil, err
		}
		lookUp = func() *gpu.Device { return gpu.FindOnNode(indexOrAddress, slices.Collect(v.NodeDevices(n.ID))) }
		listCommand += " --node " + n.Name
	}

	if d, err := api.Find(v, lookUp); d != nil || err != nil {
		return d, err
	}
	return nil, model.Errorf(model.CodeNotFound, "GPU %.100q not found", t.Ref).
		Advise("Use NODE/INDEX or a UUID. To list GPUs: `%s`", listCommand)
}

type deviceInput struct {
	DeviceTarget
	api.ReadOptions
}

func registerDevices(r *api.Router) {
	api.AddRoute(r, "GET /devices", "list-devices", "List GPUs, sorted by UUID", listDevices)
	api.AddObject(r, "GET /devices/{uuid}", "get-device", "Get a GPU", api.WithTarget(getDevice))
	api.AddObject(r, "POST /devices/{uuid}/clear", "clear-device",
		"Clear GPU faults raised by driver events", api.WithTarget(clearDevice))
	api.AddObject(r, "POST /devices/{uuid}/drain", "drain-device",
		"Drain a GPU and its MIG slices. No new runs start on it, and existing runs are stopped at the deadline",
		api.WithTarget(drainDevice))
	api.AddObject(r, "POST /devices/{uuid}/enable", "enable-device",
		"Remove your drain from a GPU. Drains set by others remain", api.WithTarget(enableDevice))
	api.AddObject(r, "POST /devices/{uuid}/repair", "repair-device",
		"Repair a GPU. Resets it after its runs finish (or reboots its node), then runs a health check. Progress is reported in repair_order",
		api.WithTarget(repairDevice))
	api.AddObject(r, "POST /devices/{uuid}/cancel-repair", "cancel-device-repair",
		"Cancel a GPU repair, or return a GPU to service after a failed repair", api.WithTarget(cancelRepair))
	api.AddRoute(r, "DELETE /devices/{uuid}", "forget-device",
		"Forget a GPU that was physically removed from its node", forgetDevice)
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

// presentDevice returns a copy of a GPU with its name, its reservation, and any reason that runs can't start on it. It
// hides the IDs of runs on the GPU that the caller can't see.
func presentDevice(v *api.View, d *gpu.Device) *gpu.Device {
	shown := *state.WithReservation(v.View, d)
	problem := d.MultiGPUProblem() // any problem, including one that only rules out multi-GPU runs
	shown.Reason = problem.Reason
	shown.Text = problem.Map(v.WithHardwareNames) // replaces IDs with names in suggested commands
	shown.CanClear = problem.CanClear

	shown.Notices = slices.Clone(d.Notices)
	for i, notice := range d.Notices {
		shown.Notices[i].Text = notice.Map(v.WithHardwareNames)
	}

	shown.Name = d.UUID
	if n := v.Node(d.Node); n != nil {
		shown.Name = gpu.ShortName(d, n.Name, slices.Collect(v.NodeDevices(n.ID)))
	}
	if v.IsClusterAdmin() {
		return &shown
	}

	// Other callers don't get the IDs of runs in workspaces that they can't see. Holders are the runs using the GPU.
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

func clearDevice(ctx context.Context, v *api.View, d *gpu.Device, _ *DeviceTarget) (*gpu.Device, error) {
	return changeDevice(ctx, v, d, &state.ClearDevice{UUID: d.UUID})
}

func forgetDevice(ctx context.Context, v *api.View, in *DeviceTarget) (*struct{}, error) {
	// Leave findErr to ProposeDeletion, which only builds the command if the GPU was found.
	d, findErr := in.Find(v)
	return nil, v.ProposeDeletion(ctx, findErr, func() state.Command { return &state.ForgetDevice{UUID: d.UUID} })
}

type drainDeviceInput struct {
	DeviceTarget
	Body model.DrainDeviceRequest
}

type enableDeviceInput struct {
	DeviceTarget
	Body model.EnableDeviceRequest
}

// changeDevice proposes a command for a GPU and returns the updated GPU.
func changeDevice(ctx context.Context, v *api.View, d *gpu.Device, command state.Command) (*gpu.Device, error) {
	if _, err := v.Propose(ctx, command); err != nil {
		return nil, err
	}

	// Return the updated GPU, or the old copy if another request has removed the GPU in the meantime.
	if updated := v.Device(d.UUID); updated != nil {
		d = updated
	}
	return presentDevice(v, d), nil
}

func drainDevice(ctx context.Context, v *api.View, d *gpu.Device, in *drainDeviceInput) (*gpu.Device, error) {
	req := &in.Body
	until, err := model.StoredTime("until", req.Until)
	if err != nil {
		return nil, err
	}

	deadlineSeconds := int64(model.DefaultDrainTimeout.Seconds())
	if req.DeadlineSeconds != nil {
		deadlineSeconds = *req.DeadlineSeconds
	}

	return changeDevice(ctx, v, d, &state.DrainDevice{
		UUID:            d.UUID,
		Source:          req.Source,
		Reason:          req.Reason,
		DurationSeconds: req.DurationSeconds,
		Until:           until,
		DeadlineSeconds: deadlineSeconds,
	})
}

func enableDevice(ctx context.Context, v *api.View, d *gpu.Device, in *enableDeviceInput) (*gpu.Device, error) {
	return changeDevice(ctx, v, d, &state.EnableDevice{UUID: d.UUID, Source: in.Body.Source, All: in.Body.All})
}

type repairDeviceInput struct {
	DeviceTarget
	Body model.RepairDeviceRequest
}

func repairDevice(ctx context.Context, v *api.View, d *gpu.Device, in *repairDeviceInput) (*gpu.Device, error) {
	return changeDevice(ctx, v, d, &state.RepairDevice{
		UUID:            d.UUID,
		Reboot:          in.Body.Reboot,
		StopServices:    in.Body.StopServices,
		DeadlineSeconds: in.Body.DeadlineSeconds,
	})
}

func cancelRepair(ctx context.Context, v *api.View, d *gpu.Device, _ *DeviceTarget) (*gpu.Device, error) {
	return changeDevice(ctx, v, d, &state.CancelRepair{UUID: d.UUID})
}
