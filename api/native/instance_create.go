package native

import (
	"cmp"
	"context"
	"crypto/rand"

	"berth/api"
	"berth/api/images"
	"berth/model"
	"berth/model/oci"
	"berth/state"
)

type createInstanceInput struct {
	WorkspaceHeader string `header:"X-Berth-Workspace" doc:"workspace ID or slug, used if the body doesn't specify one"`
	Body            model.CreateInstanceRequest
}

func registerInstanceCreate(r *api.Router) {
	api.AddObject(r, "POST /instances", "create-instance",
		"Create and start an instance", createInstance, api.ReturnCreated)
}

func createInstance(ctx context.Context, v *api.View, in *createInstanceInput) (*model.Instance, error) {
	return CreateInstance(ctx, v, in.WorkspaceHeader, &in.Body)
}

// CreateInstance creates an instance. workspaceRef is the ID or slug of the workspace to use if the request doesn't
// name one. If both are empty, the caller's key determines the workspace.
func CreateInstance(
	ctx context.Context, v *api.View, workspaceRef string, b *model.CreateInstanceRequest,
) (*model.Instance, error) {
	// A retry with the same Idempotency-Key gets the instance from the first request.
	requested := &model.Instance{Name: b.Name, Kind: b.Kind, Template: model.TemplateRef{Name: b.Template.Name}}
	if replayed, err := replayedInstance(ctx, v, requested); replayed != nil || err != nil {
		return replayed, err
	}

	if b.HasLauncher && b.Ranks == 0 {
		return nil, model.InvalidField("launcher", "only applies to gangs; set the gang size or omit the launcher")
	}

	w, err := v.FindWorkspace(cmp.Or(b.Workspace, workspaceRef))
	if err != nil {
		return nil, err
	}

	cmd, err := createCommand(ctx, v, w, b)
	if err != nil {
		return nil, err
	}
	if b.DryRun {
		return planInstance(v, cmd, b.Replaces)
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

// createCommand builds the command that creates an instance. It renders the template, encrypts the secrets and resolves
// the image name to a digest.
func createCommand(
	ctx context.Context, v *api.View, w *model.Workspace, b *model.CreateInstanceRequest,
) (*state.CreateInstance, error) {
	t, err := findTemplate(v, b.Template.Name)
	if err != nil {
		return nil, err
	}

	t = t.ForKind(b.Kind)
	if len(ValidSSHKeys(v, w.ID)) > 0 {
		t = t.WithStoredKeys()
	}

	spec, public, secrets, err := b.Render(t, rand.Text)
	if err != nil {
		return nil, err
	}

	if err := w.CheckTimeLimits(&b.Spec, chooseResources(v, t, b).GPUCount); err != nil {
		return nil, err
	}
	if err := ChooseIdleTimeout(&spec, w, t, b); err != nil {
		return nil, err
	}
	if err := addUpload(ctx, v, &spec, w, b); err != nil {
		return nil, err
	}

	deleteAt, err := model.StoredTime("to_be_deleted_at", b.ToBeDeletedAt)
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

	project, err := findProjectID(v, w, b.Project)
	if err != nil {
		return nil, err
	}

	volume, err := findVolumeToAttach(v, w, b.Volume)
	if err != nil {
		return nil, err
	}

	skipRegistry := b.DryRun && b.SkipsRegistry
	if !skipRegistry {
		spec.ImageDigest, err = chooseImage(ctx, v, w, spec.Image, volume, b.Pull)
		if err != nil {
			return nil, err
		}
	}

	array, err := b.JobArray.WithoutRanges()
	if err != nil {
		return nil, err
	}

	return &state.CreateInstance{
		Workspace:          w.ID,
		Project:            project,
		Name:               b.Name,
		Description:        b.Description,
		Template:           model.TemplateRef{Name: t.Name, Variables: public, Description: t.Description},
		Secrets:            sealed,
		Resources:          chooseResources(v, t, b),
		Kind:               t.Kind,
		Spec:               spec,
		Policies:           choosePolicies(w, t, b),
		HasDefaultFailover: t.UsesGangFailover(b),
		Volume:             volume,
		ToBeDeletedAt:      deleteAt,
		LocalFolder:        b.LocalFolder,
		JobArray:           array,
		Ranks:              make([]string, b.Ranks),
		HasLauncher:        b.HasLauncher,
		Budget:             b.Budget,
		WebUsers:           b.WebUsers,
		Start:              b.Start == nil || *b.Start,
		After:              b.After,
		Overrides:          chooseOverrides(t, b),
	}, nil
}

// chooseOverrides returns the settings to keep if the instance is recreated. By default that's the whole request,
// because only `berth up` mixes the user's own choices with settings from other sources.
func chooseOverrides(t *model.Template, b *model.CreateInstanceRequest) *model.Overrides {
	if t.Kind == model.KindJob {
		return nil
	}

	overrides := b.Overrides
	if overrides == nil {
		overrides = b.AsOverrides()
	}
	return overrides.WithoutSecrets(t)
}

// chooseImage returns the image digest for a new instance. from is the ID of the volume or backup that it starts from,
// if any. If the image name is unchanged, the instance keeps the version that those files were used with. In the same
// way, a child instance gets its parent's version.
func chooseImage(ctx context.Context, v *api.View, w *model.Workspace, image, from string, pull bool) (string, error) {
	var earlier model.RunSpec
	if backup := v.Backup(from); backup != nil {
		earlier.Image = backup.Origin.Image
		earlier.ImageDigest = backup.Origin.ImageDigest
	} else if volume := v.Volume(from); volume != nil {
		run := lastRunOn(v, volume)
		if run == nil {
			run = runOfDetached(v, volume)
		}
		earlier = run.Spec
	} else if parent := v.Run(v.Caller.Run); parent != nil && !images.IsSavedByCaller(v, image) {
		earlier = parent.Spec
	}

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

// choosePolicies returns the policies for a new instance. A job's results get the workspace's default access, unless
// the job takes over a volume, which may hold another job's private results.
func choosePolicies(w *model.Workspace, t *model.Template, b *model.CreateInstanceRequest) model.Policies {
	p := t.PoliciesOfNew(b)
	if t.Kind == model.KindJob && b.ResultsAccess == "" && t.ResultsAccess == "" && b.Volume == "" {
		p.ResultsAccess = w.DefaultResultsAccess
	}
	return p
}

// chooseResources fills in defaults for the requested resources. An instance that starts from a backup defaults to the
// backup's storage size.
func chooseResources(v *api.View, t *model.Template, b *model.CreateInstanceRequest) model.Resources {
	r := b.Resources
	if backup := visibleBackup(v, b.Volume); backup != nil && r.StorageMiB == nil {
		r.StorageMiB = new(backup.SizeMiB)
	}
	return r.WithDefaults(t.Resources)
}

// ChooseIdleTimeout gives an instance or job with GPUs the workspace's idle timeout, unless the request or the template
// sets one. It returns an error if an instance without GPUs has an idle timeout.
func ChooseIdleTimeout(
	spec *model.RunSpec, w *model.Workspace, t *model.Template, b *model.CreateInstanceRequest,
) error {
	gpus := b.Resources.WithDefaults(t.Resources).GPUCount
	if b.IdleTimeout == nil && t.IdleTimeout == nil && spec.GetsDefaultIdleTimeout(t.Kind, gpus) {
		spec.IdleTimeout = w.DefaultIdleTimeout
	}
	return b.CheckIdleTimeout(spec, gpus)
}
