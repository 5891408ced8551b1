package native

import (
	"context"

	"berth/api"
	"berth/api/images"
	"berth/model"
	"berth/model/sealedenv"
	"berth/state"
)

// An instance is a container with its settings, and can be stopped and started again. Two kinds of jobs look like a
// single instance but have several parts: an array (one job repeated with different values) and a gang (containers that
// start together). Functions whose names start with "present" add computed fields to an instance and hide what the
// caller can't see.

// InstanceTarget identifies an instance in a request's path.
type InstanceTarget struct {
	api.Target
	api.Scope
}

// Find returns the instance.
func (t InstanceTarget) Find(v *api.View) (*model.Instance, error) {
	return v.FindInstance(t.ID, t.Ref())
}

type instanceInput struct {
	InstanceTarget
	api.ReadOptions
}

func registerInstances(r *api.Router) {
	api.AddRoute(r, "GET /instances", "list-instances",
		"List instances in a workspace (* for all), oldest first", listInstances)
	api.AddObject(r, "GET /instance-counts", "get-instance-counts",
		"Count instances in a workspace (* for all) by owner, kind and status", getInstanceCounts)
	api.AddObject(r, "GET /instances/{id}", "get-instance",
		"Get an instance, array or gang", api.WithTarget(getInstance))
	api.AddObject(r, "GET /instances/{id}/overrides", "get-instance-overrides",
		"Get the settings that berth up --recreate keeps", api.WithTarget(getOverrides))
}

// getOverrides returns the settings that the user chose explicitly, which are kept when the instance is recreated.
func getOverrides(_ context.Context, v *api.View, inst *model.Instance, _ *instanceInput) (*model.Overrides, error) {
	if err := v.CheckOwner(inst); err != nil {
		return nil, err
	}
	if inst.Overrides == nil {
		return nil, model.Errorf(model.CodeNotFound,
			"%s has no overrides: it's a job, or it was transferred", inst.Name)
	}

	// A masked variable comes with its sealed text, which the owner can put in the request for the new instance.
	sealed := sealedenv.Seal(v.Service.Cluster, sealedenv.OwnerOf(inst), inst.Overrides.Spec.Env)
	shown := *inst.Overrides
	shown.Spec.Env = sealedenv.Masked(sealed)
	for i := range sealed {
		shown.Spec.Env[i].Sealed = sealed[i].Sealed
	}
	return &shown, nil
}

func getInstance(_ context.Context, v *api.View, inst *model.Instance, _ *instanceInput) (*model.Instance, error) {
	shown := presentWithPrice(v, inst)
	addTaskWarnings(v, shown)
	addChangesSinceLastRun(v, inst, shown)
	if v.CheckOwner(inst) == nil {
		shown.PinnedImage = images.DescribePin(v, inst)
		shown.StartDir = startDirOf(v, inst)
		shown.Provenance = state.JobOf(v, inst).Spec.Provenance
	}
	return shown, nil
}
