package native

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"
	"time"

	"berth/api"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// A volume holds an instance's files, and is named after the instance. It's detached once no instance uses it, for
// example because the instance was deleted. Names can be reused, so several volumes can have the same name.

type listVolumesInput struct {
	api.Scope
	api.Paging
	Instance string `query:"instance" doc:"filter by instance or array task ID; an array or gang includes its tasks or ranks"`
	Detached bool   `query:"detached" doc:"only volumes that belong to no instance or array task"`
}

// VolumeTarget identifies a volume in a request's path.
type VolumeTarget struct {
	ID string `path:"id" doc:"volume ID or instance name"`
	api.Scope
}

// Find returns the volume for a request that changes it. If several volumes have the name, it prefers a detached one,
// such as a deleted instance's.
func (t VolumeTarget) Find(v *api.View) (*model.Volume, error) {
	return findVolume(v, t.ID, t.Ref(), true /* prefersDetached */)
}

type volumeInput struct {
	VolumeTarget
	api.ReadOptions
}

type keepVolumeInput struct {
	VolumeTarget
	Body model.KeepRequest
}

type removeVolumeInput struct {
	VolumeTarget
	Purge bool `query:"purge" doc:"also delete the backups immediately (cluster admins only)"`
}

type moveVolumeInput struct {
	VolumeTarget
	Body model.MoveVolumeRequest
}

func registerVolumes(r *api.Router) {
	api.AddRoute(r, "GET /volumes", "list-volumes",
		"List volumes in a workspace (* for all), oldest first", listVolumes)
	api.AddObject(r, "GET /volumes/{id}", "get-volume", "Get a volume", getVolume)
	api.AddObject(r, "POST /volumes/{id}/keep", "keep-volume",
		"Postpone the automatic deletion of a detached volume", api.WithTarget(keepVolume), api.Conditional)
	api.AddObject(r, "POST /volumes/{id}/move", "move-volume",
		"Start moving an unused volume to another node. Poll the volume to track progress", moveVolume, api.Conditional)
	api.AddRoute(r, "DELETE /volumes/{id}", "delete-volume",
		"Delete a detached volume. Its backups and ID are kept for up to 7 days", removeVolume, api.Conditional)
}

func listVolumes(_ context.Context, v *api.View, in *listVolumesInput) (*api.PageResponse[model.Volume], error) {
	workspaces, err := findWorkspaces(v, in.Ref())
	if err != nil {
		return nil, err
	}

	candidates := v.Volumes
	if in.Detached {
		candidates = v.DetachedVolumes
	}
	if in.Instance != "" {
		candidates = func(workspaceID, from string) iter.Seq[*model.Volume] {
			volumes := slices.Values(v.VolumesOf(workspaceID, in.Instance))
			return api.Filter(volumes, func(volume *model.Volume) bool { return volume.ID >= from })
		}
	}

	matches := func(volume *model.Volume) bool { return isVolumeListed(v, in, volume) }

	list := api.LongList[model.Volume]{
		Name: "volumes",
		From: func(key string) iter.Seq[*model.Volume] {
			return api.Filter(rowsFrom(workspaces, key, candidates), matches)
		},
		Key:  func(volume *model.Volume) string { return rowKey(volume.Workspace, volume.ID) },
		Show: func(volume *model.Volume) *model.Volume { return presentVolume(v, volume) },
	}
	return list.Page(v, &in.Paging)
}

// isVolumeListed reports whether a volume belongs in the list that the caller asked for.
func isVolumeListed(v *api.View, in *listVolumesInput, volume *model.Volume) bool {
	insideContainer := v.Caller.Run != ""
	if insideContainer && v.CheckOwner(volume) != nil {
		return false // such a caller only sees the volumes that it controls
	}
	if in.Detached && !volume.Detached {
		return false
	}

	isTemporary := volume.ShowsBackup != "" // the volume only exists to browse a backup
	if in.Instance != "" {
		return !isTemporary // the candidates are the volumes of the instance and of its tasks or ranks
	}

	// A finished task's volume is only detached until the task runs again. Clients offer detached volumes for reuse and
	// prune them, which would take a sweep's results.
	return !in.Detached || volume.Array == "" || (!volume.BelongsToTask() && !isTemporary)
}

func getVolume(_ context.Context, v *api.View, in *volumeInput) (*model.Volume, error) {
	return describeVolume(v, in.ID, in.Ref())
}

// describeVolume looks up a volume and presents it to the caller.
func describeVolume(v *api.View, ref, workspaceRef string) (*model.Volume, error) {
	volume, err := findVolume(v, ref, workspaceRef, false /* prefersDetached */)
	if err != nil {
		return nil, err
	}

	shown := presentVolume(v, volume)
	if volume.Detached && v.CheckOwner(volume) == nil {
		shown.StartDir = lastKnownRun(v, volume).Spec.StartDir()
	}
	return shown, nil
}

func moveVolume(ctx context.Context, v *api.View, in *moveVolumeInput) (*model.Volume, error) {
	volume, err := findVolume(v, in.ID, in.Ref(), false /* prefersDetached */)
	if err != nil {
		return nil, err
	}

	var target string
	if in.Body.Node != "" {
		n, err := v.FindNode(in.Body.Node)
		if err != nil {
			return nil, AsInvalidField("node", err)
		}
		target = n.ID
	}

	awaitUnmount(ctx, v, volume.ID)
	if _, err := v.Propose(ctx, &state.MoveVolume{ID: volume.ID, Node: target}); err != nil {
		return nil, err
	}

	// If the move has already failed, return an error. Clients would otherwise see no move in progress, and assume that
	// it succeeded.
	if after := v.Volume(volume.ID); after != nil && after.Incoming == nil {
		// A failure that was already there before the proposal belongs to an earlier move.
		if failure := after.MoveFailure; failure != nil && failure != volume.MoveFailure {
			return nil, model.Errorf(model.CodeConflict,
				"can't move the volume for %s: %s", after.Name, failure.Message)
		}
	}
	return describeVolume(v, volume.ID, "")
}

// unmountTimeout limits how long awaitUnmount waits.
const unmountTimeout = 15 * time.Second

// awaitUnmount waits until a node has released and measured the volume of a run that just finished. Until then, a move
// would be rejected, or would need enough space for the volume's full size.
func awaitUnmount(ctx context.Context, v *api.View, id string) {
	ctx, cancel := context.WithTimeout(ctx, unmountTimeout)
	defer cancel()

	view := v.View
	for isUnmounting(view, view.Volume(id)) {
		if err := view.Wait(ctx, state.TopicRuns, state.TopicVolumes); err != nil {
			return // try the move anyway
		}
		view = v.Service.Cluster.View()
	}
}

// isUnmounting reports whether a volume's run has finished, but its node hasn't released and measured it yet.
func isUnmounting(view state.View, volume *model.Volume) bool {
	if volume == nil || !volume.OnDisk || volume.Incoming != nil {
		return false
	}
	for run := range view.NodeRuns(volume.Node) {
		if run.Volume == volume.ID {
			return run.Phase.IsTerminal()
		}
	}
	measured := volume.IdleMiB != 0 // the node reports this size once the volume is unmounted
	return !measured
}

func keepVolume(ctx context.Context, v *api.View, volume *model.Volume, in *keepVolumeInput) (*model.Volume, error) {
	until, err := model.StoredTime("until", in.Body.Until)
	if err != nil {
		return nil, err
	}

	keep := &state.KeepVolume{ID: volume.ID, Until: until, Undo: in.Body.Undo, Protects: true}
	if _, err := v.Propose(ctx, keep); err != nil {
		return nil, err
	}
	return describeVolume(v, volume.ID, "")
}

func removeVolume(ctx context.Context, v *api.View, in *removeVolumeInput) (*struct{}, error) {
	// ProposeDeletion checks findErr, unless the request is a repeat of one that already deleted the volume.
	volume, findErr := in.Find(v)
	return nil, v.ProposeDeletion(ctx, findErr, func() state.Command {
		return &state.RemoveVolume{ID: volume.ID, Purge: in.Purge}
	})
}

// visibleVolume returns the volume with the given ID, or nil if there is none or the caller can't see it.
func visibleVolume(v *api.View, id string) *model.Volume {
	if volume := v.Volume(id); volume != nil && v.CanSee(volume.Workspace) {
		return volume
	}
	return nil
}

// findVolume finds a volume by its ID, or by the name or ID of its instance in a workspace. If an existing instance and
// a deleted one have the same name, prefersDetached selects the deleted one's volume.
func findVolume(v *api.View, ref, workspaceRef string, prefersDetached bool) (*model.Volume, error) {
	found, err := api.Find(v, func() *model.Volume { return visibleVolume(v, ref) })
	if found != nil || err != nil {
		return found, err
	}

	w, err := v.FindWorkspaceOfName("volume", ref, workspaceRef)
	if err != nil {
		return nil, err
	}

	named, err := volumesOfOneOwner(v, w, ref)
	if err != nil {
		return nil, err
	}

	attached, detached := splitVolumesByAttachment(named)
	if attached != nil && !prefersDetached {
		return attached, nil
	}
	if len(detached) > 1 {
		return nil, ambiguousVolumeError(ref, detached)
	}
	if len(detached) == 1 {
		return detached[0], nil
	}
	if attached != nil {
		return attached, nil
	}

	// No volume has the name. Explain that if it's the name of an array or a gang, whose volumes belong to its parts.
	if job, err := v.FindInstance(ref, workspaceRef); err == nil && job.HasParts() {
		return nil, job.NoVolumeError()
	}

	return nil, model.Errorf(model.CodeNotFound, "volume %q not found in workspace %s", ref, w.Slug).
		Advise("To list volumes: `berth volume ls`")
}

// splitVolumesByAttachment divides volumes that share a name into the attached one, if any, and the detached ones. It
// leaves out those that the name shouldn't find.
func splitVolumesByAttachment(named []*model.Volume) (attached *model.Volume, detached []*model.Volume) {
	var deleted []*model.Volume // these linger while their backups are kept
	for _, volume := range named {
		if volume.ShowsBackup != "" {
			continue // a temporary volume for browsing a backup is only found by ID
		}
		switch {
		case !volume.Detached:
			attached = volume
		case volume.KeepsBackups():
			deleted = append(deleted, volume)
		default:
			detached = append(detached, volume)
		}
	}

	// Deleted volumes count only if no other volume has the name.
	if attached == nil && len(detached) == 0 {
		return nil, deleted
	}
	return attached, detached
}

// ambiguousVolumeError returns an error that lists the detached volumes sharing a name. They must be sorted oldest
// first.
func ambiguousVolumeError(name string, detached []*model.Volume) error {
	const maxListed = 5
	omitted := max(0, len(detached)-maxListed)

	var choices []string
	for _, volume := range detached[omitted:] {
		details := "created " + words.Time(volume.CreatedAt)
		if volume.IdleMiB > 0 {
			details += ", " + words.Size(volume.IdleMiB) + " on disk"
		}
		choices = append(choices, volume.ID+" ("+details+")")
	}
	if omitted > 0 {
		choices = append(choices, words.Count(omitted, "older volume"))
	}

	return model.Errorf(model.CodeConflict, "%d deleted instances were named %s", len(detached), name).
		Advise("Specify the volume by ID: %s. To list volumes with their IDs: `berth volume ls -o wide`",
			strings.Join(choices, " or "))
}

// volumesOfOneOwner returns the volumes of the instances that ref names, by ID or by name. Names follow the same rules
// as in api.View.FindInstance.
func volumesOfOneOwner(v *api.View, w *model.Workspace, ref string) ([]*model.Volume, error) {
	owner, name := model.SplitOwnedRef(ref)
	named := v.VolumesNamed(w.ID, name, model.CanonicalID(name))

	// A name means the caller's own volumes, unless ref specifies an owner. An instance ID matches any owner.
	wantedOwner := cmp.Or(owner, v.Caller.User)
	wanted := slices.DeleteFunc(slices.Clone(named), func(volume *model.Volume) bool {
		return volume.Name == name && volume.Owner != wantedOwner
	})
	onlyOthersHaveName := len(wanted) == 0 && len(named) > 0
	if owner != "" || !onlyOthersHaveName {
		return volumesOfOneScope(v, ref, wanted)
	}

	// ref has no owner, and only other users have volumes with this name. Root can use those, if one user owns them all.
	severalOwners := slices.ContainsFunc(named, func(volume *model.Volume) bool {
		return volume.Owner != named[0].Owner
	})
	if v.CanOmitOwner() && !severalOwners {
		return volumesOfOneScope(v, ref, named)
	}

	return nil, model.Errorf(model.CodeNotFound, "you don't have a volume named %q", name).
		Advise("For someone else's volume, include the owner, e.g. %s", model.OwnedRef(named[0].Owner, name))
}

// volumesOfOneScope narrows volumes, which have the same owner and name, down to a single scope. A scope is the
// repository that a job was submitted from. The choice follows the rules of state.Lookup, but also works for deleted
// jobs. If ref is an instance ID, there's nothing to narrow.
func volumesOfOneScope(v *api.View, ref string, volumes []*model.Volume) ([]*model.Volume, error) {
	if len(volumes) == 0 || volumes[0].Instance == model.CanonicalID(ref) {
		return volumes, nil
	}

	first := volumes[0] // provides the workspace, owner and name, which all of the volumes share
	inScope := func(scope string) []*model.Volume {
		return slices.DeleteFunc(slices.Clone(volumes), func(volume *model.Volume) bool {
			return scopeOfVolume(v, volume) != scope
		})
	}

	// If the name resolves to an existing job, use that job's scope.
	inst, lookupErr := v.Lookup(first.Workspace).Find(v.View, model.OwnedRef(first.Owner, first.Name))
	if inst != nil {
		return inScope(inst.JobScope()), nil
	}

	// Next, try the repository that the caller is in. That takes precedence over an error from the lookup.
	if callerScope := v.NameScope; callerScope != "" {
		if local := inScope(callerScope); len(local) > 0 {
			return local, nil
		}
		if first.Owner == v.Caller.User {
			return inScope(""), nil // fall back to the caller's volumes that belong to no repository
		}
	}
	if lookupErr != nil {
		return nil, lookupErr
	}

	// Nothing selects a scope, so the volumes must all be in the same one.
	if sameScope := inScope(scopeOfVolume(v, first)); len(sameScope) < len(volumes) {
		return nil, model.Errorf(model.CodeConflict,
			"%s is ambiguous: several repositories had a job with that name", ref).
			Advise("Change to the job's directory, or specify the volume by ID. To list volumes: `berth volume ls`")
	}
	return volumes, nil
}

// scopeOfVolume returns the name scope that a volume belongs to. It prefers the instance's scope, because a volume that
// was rediscovered after a cluster restore has none.
func scopeOfVolume(v *api.View, volume *model.Volume) string {
	if inst := v.Instance(volume.Instance); inst != nil {
		return inst.JobScope()
	}
	return volume.Scope
}

// findVolumeToAttach returns the ID of the volume or backup that a new instance should start from. It returns an empty
// ID if ref is empty.
func findVolumeToAttach(v *api.View, w *model.Workspace, ref string) (id string, err error) {
	if ref == "" {
		return "", nil
	}

	// A backup takes precedence over a volume. Still, call findVolume first, because it refreshes a stale view.
	volume, err := findVolume(v, ref, w.ID, true /* prefersDetached */)
	if backup := visibleBackup(v, ref); backup != nil {
		return backup.ID, nil
	}
	if err != nil {
		return "", AsInvalidField("volume", err)
	}
	return volume.ID, nil
}
