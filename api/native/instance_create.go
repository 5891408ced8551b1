package native

import (
	"cmp"
	"context"
	"crypto/rand"

	"berth/api"
	"berth/api/images"
	"berth/model"
	"berth/model/oci"
	"berth/model/sealedenv"
	"berth/state"
)

type createInstanceInput struct {
	WorkspaceHeader string `header:"X-Berth-Workspace" doc:"workspace ID or slug, used if the body doesn't specify one"`
	Body            model.CreateInstanceRequest
}

// IsDryRun keeps a denied dry run out of the audit log.
func (in *createInstanceInput) IsDryRun() bool { return in.Body.DryRun }

func registerInstanceCreate(r *api.Router) {
	api.AddObject(r, "POST /instances", "create-instance",
		"Create and start an instance", createInstance, api.ReturnCreated)
}

func createInstance(ctx context.Context, v *api.View, in *createInstanceInput) (*model.Instance, error) {
	if err := checkUnusedOptions(v, &in.Body); err != nil {
		return nil, err
	}
	return CreateInstance(ctx, v, in.WorkspaceHeader, &in.Body)
}

// CreateInstance creates an instance. workspaceRef is the ID or slug of the workspace to use if the request doesn't
// name one. If both are empty, the caller's key determines the workspace.
func CreateInstance(
	ctx context.Context, v *api.View, workspaceRef string, req *model.CreateInstanceRequest,
) (*model.Instance, error) {
	// For a retry with the same Idempotency-Key, return the instance from the first request.
	requested := &model.Instance{Name: req.Name, Kind: req.Kind, Template: model.TemplateRef{Name: req.Template.Name}}
	if replayed, err := replayedInstance(ctx, v, requested); replayed != nil || err != nil {
		return replayed, err
	}

	// A gang is a job with several containers, called ranks.
	if req.HasLauncher && req.Ranks == 0 {
		return nil, model.InvalidField("launcher", "only applies to gangs; set the gang size or omit the launcher")
	}

	w, err := v.FindWorkspace(cmp.Or(req.Workspace, workspaceRef))
	if err != nil {
		return nil, err
	}

	cmd, err := createCommand(ctx, v, w, req)
	if err != nil {
		return nil, err
	}
	images.PlanSetup(v, cmd, req.Incremental)

	if req.DryRun {
		planned, err := planInstance(ctx, v, cmd, req.Replaces)
		if err != nil {
			return nil, err
		}
		if err := addSecretChanges(v, planned.Plan, cmd, req); err != nil {
			return nil, err
		}
		return planned, nil
	}
	return proposeInstance(ctx, v, cmd)
}

func proposeInstance(ctx context.Context, v *api.View, cmd *state.CreateInstance) (*model.Instance, error) {
	res, err := v.Propose(ctx, cmd)
	if err != nil {
		return nil, err
	}

	// The result of a replayed request may name an instance that has been deleted since.
	return instanceOrDeleted(v, res.Object, &model.Instance{
		ID:        res.Object,
		Workspace: cmd.Workspace,
		Name:      cmd.Name,
		Template:  cmd.Template,
		Resources: cmd.Resources,
		Kind:      cmd.Kind,
		Run:       res.Run,
	}), nil
}

// createCommand builds the Raft command that creates an instance. It renders the template, encrypts the secrets and
// resolves the image name to a digest.
func createCommand(
	ctx context.Context, v *api.View, w *model.Workspace, req *model.CreateInstanceRequest,
) (*state.CreateInstance, error) {
	tmpl, err := findTemplate(v, req.Template.Name)
	if err != nil {
		return nil, err
	}

	tmpl = withSecretCredentials(tmpl).ForKind(req.Kind)
	if len(ValidSSHKeys(v, w.ID)) > 0 {
		tmpl = tmpl.WithStoredKeys()
	}

	req.Env, err = v.OpenRequestEnv(w.ID, req.Env)
	if err != nil {
		return nil, err
	}

	spec, publicVariables, secrets, err := req.Render(tmpl, rand.Text)
	if err != nil {
		return nil, err
	}

	owner := sealedenv.Owner{Workspace: w.ID, User: v.Caller.User}
	spec.Env = v.SealEnv(owner, spec.Env)

	overrides := chooseOverrides(tmpl, req)
	if overrides != nil {
		env, err := v.OpenRequestEnv(w.ID, overrides.Spec.Env)
		if err != nil {
			return nil, err
		}
		overrides.Spec.Env = v.SealEnv(owner, env)
	}

	if err := w.CheckTimeLimits(&req.Spec, chooseResources(v, tmpl, req).GPUCount); err != nil {
		return nil, err
	}
	if err := ChooseIdleTimeout(&spec, w, tmpl, req); err != nil {
		return nil, err
	}
	if err := addUpload(ctx, v, &spec, w, req); err != nil {
		return nil, err
	}

	deleteAt, err := model.StoredTime("to_be_deleted_at", req.ToBeDeletedAt)
	if err != nil {
		return nil, err
	}

	sealed := map[string]model.SealedSecret{}
	for name, secret := range secrets {
		sealed[name], err = v.Service.Cluster.Seal(secret)
		if err != nil {
			return nil, err
		}
	}

	project, err := findProjectID(v, w, req.Project)
	if err != nil {
		return nil, err
	}

	volume, err := findVolumeToAttach(v, w, req.Volume)
	if err != nil {
		return nil, err
	}

	// A volume takes on its instance's storage policy, and using it must not undo the decision to keep it.
	policies := choosePolicies(w, tmpl, req)
	if attached := v.Volume(volume); attached != nil && req.StoragePolicy == "" && isKept(v, attached) {
		policies.StoragePolicy = "retain"
		if overrides != nil {
			overrides.Policies.StoragePolicy = policies.StoragePolicy
		}
	}

	skipRegistry := req.DryRun && req.SkipsRegistry
	if !skipRegistry {
		spec.ImageDigest, err = chooseImage(ctx, v, w, spec.Image, volume, req.Pull)
		if err != nil {
			return nil, err
		}
	}

	array, err := req.JobArray.WithoutRanges()
	if err != nil {
		return nil, err
	}

	return &state.CreateInstance{
		Workspace:          w.ID,
		Project:            project,
		Name:               req.Name,
		Description:        req.Description,
		Template:           model.TemplateRef{Name: tmpl.Name, Variables: publicVariables, Description: tmpl.Description},
		Secrets:            sealed,
		Resources:          chooseResources(v, tmpl, req),
		Kind:               tmpl.Kind,
		Spec:               spec,
		Policies:           policies,
		SharesCollected:    req.ResultsAccess == model.ResultsMembers,
		HasDefaultFailover: tmpl.UsesGangFailover(req),
		Volume:             volume,
		ToBeDeletedAt:      deleteAt,
		LocalFolder:        req.LocalFolder,
		JobArray:           array,
		Ranks:              make([]string, req.Ranks), // one slot for the ID of each rank
		HasLauncher:        req.HasLauncher,
		Budget:             req.Budget,
		WebUsers:           req.WebUsers,
		Start:              req.Start == nil || *req.Start,
		After:              req.After,
		Overrides:          overrides,
	}, nil
}

// isKept reports whether a detached volume is exempt from the default storage policy.
func isKept(v *api.View, volume *model.Volume) bool {
	return volume.Detached && (volume.Policy == "retain" || volume.KeptUntil.After(v.Now()))
}

// chooseOverrides returns the settings that the user chose explicitly, which are kept if the instance is recreated.
// `berth up` lists them in req.Overrides, because its requests also contain settings from other sources. For other
// clients, every setting in the request counts as the user's choice.
func chooseOverrides(t *model.Template, req *model.CreateInstanceRequest) *model.Overrides {
	if t.Kind == model.KindJob {
		return nil
	}

	overrides := req.Overrides
	if overrides == nil {
		overrides = req.AsOverrides()
	}
	return overrides.WithoutSecrets(t)
}

// earlierImageSpec returns the image that a new instance continues from, in the Image and ImageDigest of a RunSpec. It
// returns the zero RunSpec if there is none. The arguments are those of chooseImage.
func earlierImageSpec(v *api.View, image, from string) model.RunSpec {
	// An instance that starts from existing files continues from the image that they were last used with.
	if backup := v.Backup(from); backup != nil {
		return model.RunSpec{Image: backup.Origin.Image, ImageDigest: backup.Origin.ImageDigest}
	}
	if volume := v.Volume(from); volume != nil {
		if run := lastRunOn(v, volume); run != nil {
			return run.Spec
		}
		return lastKnownRun(v, volume).Spec
	}

	// An instance that's created from inside another one continues from that parent's image, unless the parent has
	// itself saved an image under the requested name.
	if parent := v.Run(v.Caller.Run); parent != nil && !images.IsSavedByCaller(v, image) {
		return parent.Spec
	}
	return model.RunSpec{}
}

// chooseImage returns the image digest for a new instance. from is the ID of the volume or backup that the instance
// starts from, if any.
//
// If the instance continues from an earlier image with the same name, it gets that image's version where possible.
// Otherwise, or if pull is set, the name is resolved to its current digest.
func chooseImage(ctx context.Context, v *api.View, w *model.Workspace, image, from string, pull bool) (string, error) {
	earlier := earlierImageSpec(v, image, from)
	if pull || !oci.IsSameName(earlier.Image, image) {
		return images.Pin(ctx, v, w.ID, v.Caller.User, image)
	}

	digest, err := images.PinLike(ctx, v, w.ID, v.Caller.User, &earlier)
	if err != nil {
		return "", err
	}

	header := api.RequestOf(ctx).ResponseHeader
	if digest != earlier.ImageDigest && header != nil {
		header.Set(model.NoticeHeader,
			"using the current version of "+image+" because the one last used with this volume is unavailable")
	}
	return digest, nil
}

// choosePolicies returns the policies for a new instance. Access to a job's results defaults to the workspace's
// setting, unless the job takes over a volume, which may hold another job's private results.
func choosePolicies(w *model.Workspace, t *model.Template, req *model.CreateInstanceRequest) model.Policies {
	p := t.PoliciesForNew(req)
	accessUnset := req.ResultsAccess == "" && t.ResultsAccess == ""
	if t.Kind == model.KindJob && accessUnset && req.Volume == "" {
		p.ResultsAccess = w.DefaultResultsAccess
	}
	return p
}

// chooseResources fills in defaults for the requested resources. An instance that starts from a backup defaults to the
// backup's storage size.
func chooseResources(v *api.View, t *model.Template, req *model.CreateInstanceRequest) model.Resources {
	r := req.Resources
	if backup := visibleBackup(v, req.Volume); backup != nil && r.StorageMiB == nil {
		r.StorageMiB = new(backup.SizeMiB)
	}
	return r.WithDefaults(t.Resources)
}

// ChooseIdleTimeout gives an instance or job with GPUs the workspace's idle timeout, unless the request or the template
// sets one. It returns an error if an instance without GPUs has an idle timeout.
func ChooseIdleTimeout(
	spec *model.RunSpec, w *model.Workspace, t *model.Template, req *model.CreateInstanceRequest,
) error {
	gpus := req.Resources.WithDefaults(t.Resources).GPUCount
	if req.IdleTimeout == nil && t.IdleTimeout == nil && spec.GetsDefaultIdleTimeout(t.Kind, gpus) {
		spec.IdleTimeout = w.DefaultIdleTimeout
	}
	return req.CheckIdleTimeout(spec, gpus)
}
