package native

import (
	"context"
	"encoding/json"
	"maps"
	"slices"

	"berth/api"
	"berth/model"
	"berth/model/process"
	"berth/model/sealedenv"
	"berth/state"
)

type updateInstanceInput struct {
	InstanceTarget
	Body model.UpdateInstanceRequest
}

func registerInstanceUpdate(r *api.Router) {
	api.AddObject(r, "PATCH /instances/{id}", "update-instance",
		"Update an instance, or a job with all its tasks and ranks. "+
			"If the run is pending, all changes apply immediately. If it's active, next_start lists the changes that take effect on the next start",
		updateInstance, api.Conditional)
}

func updateInstance(ctx context.Context, v *api.View, in *updateInstanceInput) (*model.Instance, error) {
	update := func(ctx context.Context, v *api.View, inst *model.Instance) (state.Command, error) {
		if err := checkReadOnlyFields(ctx, PresentInstance(v, inst)); err != nil {
			return nil, err
		}
		if err := checkNoNull(api.RequestOf(ctx).Body); err != nil {
			return nil, err
		}
		if err := checkUnusedChanges(inst, &in.Body); err != nil {
			return nil, err
		}
		return updateCommand(v, inst, &in.Body)
	}
	return changeInstance(ctx, v, &in.InstanceTarget, update)
}

func updateCommand(v *api.View, inst *model.Instance, req *model.UpdateInstanceRequest) (*state.UpdateInstance, error) {
	// A client that sends back the mask of one of the instance's variables leaves that variable as it is.
	masked := sealedenv.Masked(inst.Spec.Env)
	changed := slices.DeleteFunc(slices.Clone(req.Env), func(sent process.EnvVar) bool {
		return sent.Value == sealedenv.Mask && slices.ContainsFunc(masked, func(shown process.EnvVar) bool {
			return shown.Name == sent.Name && shown.Secret
		})
	})

	env, err := v.OpenRequestEnv(inst.Workspace, changed)
	if err != nil {
		return nil, err
	}
	req.Env = env

	spec, err := inst.EscapeChange(req.Spec)
	if err != nil {
		return nil, err
	}
	spec.Env = v.SealEnv(sealedenv.OwnerOf(inst), spec.Env)

	ports, err := inst.PortsWithAccess(req.PortAccess)
	if err != nil {
		return nil, err
	}
	spec.Ports = append(spec.Ports, ports...)

	cmd := &state.UpdateInstance{
		ID:            inst.ID,
		Name:          req.Name,
		ToBeDeletedAt: req.ToBeDeletedAt,
		Resources:     req.Resources,
		Spec:          spec,
		Policies:      req.PolicyRequest,
		After:         req.After,
		Budget:        req.Budget,
		WebUsers:      req.WebUsers,
		Keep:          req.Keep,
		MaxParallel:   req.MaxParallel,

		RecordsEnvChange: len(spec.Env) > 0,
	}

	if req.Description.Set {
		cmd.Description = new(model.TextOf(req.Description.Value))
	}

	if req.Project.Set {
		id, err := findProjectID(v, v.Workspace(inst.Workspace), model.TextOf(req.Project.Value))
		if err != nil {
			return nil, err
		}
		cmd.Project = &id
	}

	if at := req.ToBeDeletedAt.Value; at != nil {
		stored, err := model.StoredTime("to_be_deleted_at", *at)
		if err != nil {
			return nil, err
		}
		cmd.ToBeDeletedAt.Value = &stored
	}
	return cmd, nil
}

// checkReadOnlyFields rejects a request that tries to change a read-only field, and tells the user what to do instead.
// shown is the instance as clients currently see it.
func checkReadOnlyFields(ctx context.Context, shown *model.Instance) error {
	// RefuseChanges takes the advice to give, followed by the JSON fields that it applies to.
	if err := api.RefuseChanges(ctx, shown, "start, stop or delete the instance", "desired"); err != nil {
		return err
	}
	if err := api.RefuseChanges(ctx, shown, "use berth transfer NAME --to USER", "owner"); err != nil {
		return err
	}
	fixed := []string{"id", "workspace", "kind", "template", "local_folder", "array"}
	if err := api.RefuseChanges(ctx, shown, "create a new instance", fixed...); err != nil {
		return err
	}

	// A client may read an instance and send the whole object back. If its modify_index is old, the cluster may have
	// changed the status and the volume in the meantime, so a difference there isn't the client's doing.
	var sent struct {
		ModifyIndex uint64 `json:"modify_index"`
	}
	err := json.Unmarshal(api.RequestOf(ctx).Body, &sent)
	isStale := err == nil && sent.ModifyIndex != 0 && sent.ModifyIndex != shown.ModifyIndex
	if isStale {
		return nil
	}

	// A client that sets a deadline must not believe that its work is safe until then.
	const postpone = "use POST /instances/{id}/keep, or set keep or to_be_deleted_at"
	if err := api.RefuseChanges(ctx, shown, postpone, "expires_at", "kept_until"); err != nil {
		return err
	}

	// These can differ while the instance stays the same, so they're only checked if the client isn't sending it back.
	if sent.ModifyIndex == 0 {
		if err := api.RefuseChanges(ctx, shown, "set max_duration or idle_timeout", "ends_at"); err != nil {
			return err
		}
		if err := api.RefuseChanges(ctx, shown, "create a new instance", "pinned_image", "start_dir"); err != nil {
			return err
		}
	}

	if err := api.RefuseChanges(ctx, shown, "start, stop or delete the instance", "status"); err != nil {
		return err
	}
	return api.RefuseChanges(ctx, shown, "create a new instance with this volume", "volume")
}

// checkNoNull rejects null for any setting that can't be removed. In a JSON merge patch, null means "remove this".
func checkNoNull(body []byte) error {
	var sent map[string]any
	if err := json.Unmarshal(body, &sent); err != nil {
		return err
	}

	removable := []string{"description", "project", "to_be_deleted_at", "budget_micro_usd"}
	for _, field := range model.InstanceFields {
		value, ok := sent[field.Name]
		if !ok || slices.Contains(removable, field.Name) {
			continue
		}
		if path := findNull(field.Name, value); path != "" {
			return model.InvalidField(path, "can't be null; send a value or omit the field")
		}
	}
	return nil
}

// findNull returns the dotted path of the first null in a JSON value, or an empty string if there is none. The path
// parameter is the location of value in the request.
func findNull(path string, value any) string {
	if value == nil {
		return path
	}
	object, ok := value.(map[string]any)
	if !ok {
		return ""
	}

	for _, name := range slices.Sorted(maps.Keys(object)) {
		if found := findNull(path+"."+name, object[name]); found != "" {
			return found
		}
	}
	return ""
}
