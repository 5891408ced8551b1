package native

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"

	"berth/api"
	"berth/model"
	"berth/state"
)

type updateInstanceInput struct {
	InstanceTarget
	Body model.UpdateInstanceRequest
}

func registerInstanceUpdate(r *api.Router) {
	api.AddObject(r, "PATCH /instances/{id}", "update-instance", "Update an instance, or a job with all its tasks and ranks. "+
		"If the run is pending, all changes apply immediately. If it's active, next_start lists the changes that take effect on the next start", updateInstance, api.Conditional)
}

func updateInstance(ctx context.Context, v *api.View, in *updateInstanceInput) (*model.Instance, error) {
	return changeInstance(ctx, v, &in.InstanceTarget, func(ctx context.Context, v *api.View, inst *model.Instance) (state.Command, error) {
		shown := PresentInstance(v, inst)
		err := cmp.Or(
			api.RefuseChanges(ctx, shown, "start, stop or delete the instance", "desired"),
			api.RefuseChanges(ctx, shown, "use berth transfer NAME --to USER", "owner"),
			api.RefuseChanges(ctx, shown, "create a new instance", "id", "workspace", "kind", "template", "local_folder", "array"),
			checkStatusAndVolume(ctx, shown), checkNoNull(api.RequestOf(ctx).Body))

		if err != nil {
			return nil, err
		}
		return updateCommand(v, inst, &in.Body)
	})
}

func updateCommand(v *api.View, inst *model.Instance, b *model.UpdateInstanceRequest) (*state.UpdateInstance, error) {
	spec, err := inst.RenderChange(b.Spec)
	if err != nil {
		return nil, err
	}

	ports, err := inst.PortsWithAccess(b.PortAccess)
	if err != nil {
		return nil, err
	}

	spec.Ports = append(spec.Ports, ports...)
	cmd := &state.UpdateInstance{
		ID:            inst.ID,
		Name:          b.Name,
		ToBeDeletedAt: b.ToBeDeletedAt,
		Resources:     b.Resources,
		Spec:          spec,
		Policies:      b.PolicyRequest,
		After:         b.After,
	}

	cmd.Budget = b.Budget
	cmd.WebUsers = b.WebUsers
	cmd.Keep = b.Keep
	cmd.MaxParallel = b.MaxParallel
	if b.Description.Set {
		cmd.Description = new(model.TextOf(b.Description.Value))
	}

	if b.Project.Set {
		id, err := findProjectID(v, v.Workspace(inst.Workspace), model.TextOf(b.Project.Value))
		if err != nil {
			return nil, err
		}
		cmd.Project = &id
	}

	if at := b.ToBeDeletedAt.Value; at != nil {
		stored, err := model.StoredTime("to_be_deleted_at", *at)
		if err != nil {
			return nil, err
		}
		cmd.ToBeDeletedAt.Value = &stored
	}
	return cmd, nil
}

// checkStatusAndVolume refuses a request that tries to set the status or the volume. A client may send back the whole
// instance as it has read it. The cluster may have changed both fields since then, so a body with an old modify_index
// isn't checked.
func checkStatusAndVolume(ctx context.Context, shown *model.Instance) error {
	var sent struct {
		ModifyIndex uint64 `json:"modify_index"`
	}
	if json.Unmarshal(api.RequestOf(ctx).Body, &sent) == nil && sent.ModifyIndex != 0 && sent.ModifyIndex != shown.ModifyIndex {
		return nil
	}
	return cmp.Or(api.RefuseChanges(ctx, shown, "start, stop or delete the instance", "status"),
		api.RefuseChanges(ctx, shown, "create a new instance with this volume", "volume"))
}

// checkNoNull rejects null for any setting that can't be removed. In a JSON merge patch, null means "remove this".
func checkNoNull(body []byte) error {
	var sent map[string]any
	if err := json.Unmarshal(body, &sent); err != nil {
		return err
	}

	removable := []string{"description", "project", "to_be_deleted_at", "budget_micro_usd"}
	for _, field := range model.InstanceFields {
		if value, isSent := sent[field.Name]; isSent && !slices.Contains(removable, field.Name) {
			if path := findNull(field.Name, value); path != "" {
				return model.InvalidField(path, "can't be null; send a value or omit the field")
			}
		}
	}
	return nil
}

// findNull returns the path of the first null in a JSON value, or an empty string if there is none. path is the path of
// value itself.
func findNull(path string, value any) (found string) {
	if value == nil {
		return path
	}
	object, _ := value.(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(object)) {
		found = cmp.Or(found, findNull(path+"."+name, object[name]))
	}
	return found
}
