package state

import (
	"time"

	"berth/model"
)

// CreateInstance creates an instance. If Start is set, the same log entry checks limits and budgets and queues the
// first run. If the start is rejected, or no node could ever run the instance, it isn't created.
type CreateInstance struct {
	ID             string                        `cbor:"1,keyasint"`
	Workspace      string                        `cbor:"2,keyasint"`
	Project        string                        `cbor:"3,keyasint,omitempty"`
	Name           string                        `cbor:"4,keyasint"`
	Description    string                        `cbor:"5,keyasint,omitempty"`
	Template       model.TemplateRef             `cbor:"6,keyasint"`
	Secrets        map[string]model.SealedSecret `cbor:"7,keyasint,omitempty"`
	Resources      model.Resources               `cbor:"8,keyasint"`
	Kind           model.RunKind                 `cbor:"9,keyasint"`
	Spec           model.RunSpec                 `cbor:"10,keyasint"`
	model.Policies `cbor:"22,keyasint,omitzero"` // the default restart mode depends on Kind
	ToBeDeletedAt  time.Time                     `cbor:"12,keyasint,omitzero"`
	Start          bool                          `cbor:"14,keyasint,omitempty"`
	Run            string                        `cbor:"15,keyasint,omitempty"` // ID for the first run
	// Volume is the ID of a detached volume to attach or a backup to restore, if any.
	Volume      string            `cbor:"18,keyasint,omitempty"`
	LocalFolder model.LocalFolder `cbor:"21,keyasint,omitzero"`
	Overrides   *model.Overrides  `cbor:"1094,keyasint,omitempty"`
	// Impossible explains why no node could ever satisfy the request. It is nil if some node could.
	Impossible *model.Error `cbor:"23,keyasint,omitempty"`
	// After lists the jobs to wait for, by name or ID.
	After []model.Dependency `cbor:"200,keyasint,omitempty"`
	// JobArray makes the instance an array of independent tasks. It requires Start.
	JobArray *model.ArraySpec `cbor:"180,keyasint,omitempty"`
	Budget   *int64           `cbor:"181,keyasint,omitempty"`
	WebUsers []string         `cbor:"310,keyasint,omitempty"`

	// SharesCollected is set if the caller chose Policies.ResultsAccess, rather than a default or a template. Only then
	// does sharing the results include the files that berth collects by itself.
	SharesCollected bool `cbor:"1300,keyasint,omitempty"`
	// HasDefaultFailover is set if the failover time in Policies is a default, and wasn't chosen by the user.
	HasDefaultFailover bool `cbor:"850,keyasint,omitempty"`
	// Ranks makes the job, or each of its tasks, a gang: several containers, called ranks, that start and stop
	// together. It holds the ID for each rank's first run. The tasks of an array derive their own run IDs.
	Ranks []string `cbor:"931,keyasint,omitempty"`
	// HasLauncher makes rank 0 the only rank that runs the job's command line.
	HasLauncher bool `cbor:"340,keyasint,omitempty"`

	// Setup holds the cache keys of a setup job, which builds an image from the setup commands in berth.yaml.
	Setup model.SetupBuild `cbor:"1210,keyasint,omitzero"`
	// StartingImage is the setup image that a setup job should update, if any.
	StartingImage string `cbor:"1211,keyasint,omitempty"`
}

func (c *CreateInstance) apply(t *entryTx) error {
	if err := c.create(t); err != nil {
		return err
	}

	// The new job may take over the dependents of an older job with its name. If it was submitted from inside another
	// instance, it also counts as activity there.
	inst := instances.Get(t, "id", c.ID)
	t.dependencies.followNewJob(inst)
	t.runs.resetIdleParent(inst)
	return nil
}

// create validates the request, stores the new instance, and starts it if c.Start is set.
func (c *CreateInstance) create(t *entryTx) error {
	w, err := t.requireMember(c.Workspace)
	if err != nil {
		return err
	}
	if denial := checkArchived(w); denial != nil {
		t.deniedWorkspace = w.ID
		return denial
	}
	if err := t.instances.checkProject(w, c.Project); err != nil {
		return err
	}

	if err := checkNewID("instance", c.ID, instances.Get(t, "id", c.ID)); err != nil {
		return err
	}
	if err := c.Overrides.Validate(); err != nil {
		return err
	}
	if err := c.Setup.Validate(); err != nil {
		return err
	}

	inst := &model.Instance{
		ID:                 c.ID,
		Workspace:          c.Workspace,
		Project:            c.Project,
		Name:               c.Name,
		Description:        c.Description,
		Owner:              t.env.Principal,
		ClusterID:          t.cluster().ID,
		Template:           c.Template,
		Secrets:            c.Secrets,
		Resources:          c.Resources,
		Kind:               c.Kind,
		Spec:               c.Spec,
		Desired:            model.DesiredStopped,
		Policies:           c.Policies,
		HasDefaultFailover: c.HasDefaultFailover,
		ToBeDeletedAt:      c.ToBeDeletedAt,
		Gang:               c.Gang(),
		LocalFolder:        c.LocalFolder,
		Overrides:          c.Overrides,
		JobArray:           model.NewArray(c.JobArray),
		Budget:             c.Budget,
		WebUsers:           model.SortedUsers(c.WebUsers),
		Setup:              c.Setup,
		CreatedAt:          t.at,
		UpdatedAt:          t.at,
	}

	inst.Parent = t.env.Instance // empty unless the request comes from inside a container
	inst.LocalFolder.Scope = t.view().NameScope(t.env.Run, c.LocalFolder.Scope)
	inst.RestartPolicy = inst.RestartPolicy.WithDefault(inst.Kind)
	inst.SharesCollected = c.SharesCollected && t.isSharedByOwner(inst)

	// bindSetup can set the image's digest, so it must run before checkNewChild checks the image.
	if err := t.instances.bindSetup(inst); err != nil {
		return err
	}

	// checkNewChild limits what a caller inside a container may create. It has to run after the dependencies are bound.
	// But its error must be returned before settingsErr and bindErr, or such a caller could probe which secrets exist.
	settingsErr := t.instances.prepareNewSettings(inst)
	bindErr := t.dependencies.bind(inst, c.After)
	if err := t.checkNewChild(inst, c.Volume); err != nil {
		return err
	}
	if settingsErr != nil {
		return settingsErr
	}
	if bindErr != nil {
		return bindErr
	}

	if err := t.view().CheckNotWithdrawn(inst.Spec.Image, inst.Spec.ImageDigest); err != nil {
		return err
	}
	// These two checks compare old and new settings. A new instance is compared with empty ones.
	if err := t.instances.checkLogin(&model.RunSpec{}, &inst.Spec); err != nil {
		return err
	}
	if err := t.instances.checkWebUsers(w, &model.Instance{}, inst); err != nil {
		return err
	}
	if err := t.instances.claimName(inst); err != nil {
		return err
	}
	if err := t.instances.claimServiceNames(nil, inst); err != nil {
		return err
	}

	// An instance that can never run would do nothing but take up its name.
	if c.Start && c.Impossible != nil {
		return c.Impossible
	}

	if c.Volume != "" {
		if inst.Size > 0 { // the number of ranks
			return model.InvalidField("volume", "can't be set for a gang; each rank gets its own volume")
		}
		if err := t.volumes.attachDetached(inst, c.Volume); err != nil {
			return err
		}
	}

	t.instances.useStartingImage(inst, c.StartingImage)
	t.instances.noteLimitedShare(inst)

	t.result.Object = inst.ID
	t.instances.put(inst)
	t.workspaces.acceptMembership(w) // creating work here can count as agreeing to be a member
	t.addEventOf("instance.created", inst, "", inst.KindAndName()+" created from template "+inst.Template.Name)
	return c.start(t, inst)
}

// prepareNewSettings validates the settings of a new instance, and gives its SSH keys the same restrictions as the
// caller's credential.
func (t instanceRules) prepareNewSettings(inst *model.Instance) error {
	if err := inst.Validate(); err != nil {
		return err
	}
	if err := t.checkLifetime(inst); err != nil {
		return err
	}
	if err := t.checkPriority(inst.Priority); err != nil {
		return err
	}
	if err := t.checkSecrets(inst); err != nil {
		return err
	}
	return t.confineSSHKeys(inst)
}

// Gang returns the gang settings of the new job.
func (c *CreateInstance) Gang() model.Gang {
	return model.Gang{Size: len(c.Ranks), HasLauncher: c.HasLauncher && len(c.Ranks) > 0}
}

// start queues the new instance's first run if c.Start is set. For a gang, it creates and starts every rank.
func (c *CreateInstance) start(t *entryTx, inst *model.Instance) error {
	switch {
	case !c.Start && inst.HasParts():
		return model.InvalidField("start", "can't create an array or a gang without starting it")
	case !c.Start:
		return nil
	case !inst.IsGang():
		return t.runs.start(inst, c.Run)
	}

	for _, rank := range newRanks(inst) {
		if err := checkNewID("instance", rank.ID, instances.Get(t, "id", rank.ID)); err != nil {
			return err
		}
		rank.IsNamesake = t.instances.isNamesake(rank) // a namesake doesn't get a URL based on its name
		t.instances.put(rank)
		if err := t.runs.start(rank, c.Ranks[rank.Rank]); err != nil {
			return err
		}
	}

	t.instances.updateGang(inst.ID)
	t.result.Run = c.Ranks[0]
	return nil
}
