package state

import (
	"slices"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state/memdb"
)

// clusters holds a single row, with the cluster-wide settings.
var clusters = memdb.NewTable("cluster", func(*model.Cluster) []byte { return memdb.Key("cluster") })

func (t *entryTx) cluster() *model.Cluster { return clusters.Get(t, "id", "cluster") }

// epoch returns a value that identifies the current log entry, even across restores. It combines the entry's index with
// the cluster's incarnation, a counter that increases with each restore or recovery.
func (t *entryTx) epoch() gpu.Epoch {
	return gpu.Epoch{Incarnation: t.cluster().Incarnation, Index: t.index}
}

// InitCluster is the first entry in a cluster's log. It creates the cluster, its default workspace and the built-in
// templates. It does nothing if the cluster already exists, so a server can propose it on every start.
type InitCluster struct {
	ID        string           `cbor:"1,keyasint"`
	Name      string           `cbor:"2,keyasint"`
	Workspace string           `cbor:"3,keyasint"` // ID for the default workspace
	Templates []model.Template `cbor:"4,keyasint,omitempty"`

	AutoAccept model.AutoAccept `cbor:"5,keyasint,omitempty"`
	Version    uint64           `cbor:"480,keyasint,omitempty"` // initial cluster version, which defaults to 1

	// KeepsWork sets model.Cluster.KeepsWork. FitToVersion fills it in.
	KeepsWork bool `cbor:"216,keyasint,omitempty" since:"2,optional"`
}

func (c *InitCluster) apply(t *entryTx) error {
	if existing := t.cluster(); existing != nil {
		t.result.Object = existing.ID
		return nil
	}
	if err := t.requireSupport(c.Version, ""); err != nil {
		return err
	}

	clusters.Put(t, &model.Cluster{
		ID:          c.ID,
		Name:        c.Name,
		AutoAccept:  c.AutoAccept,
		Incarnation: 1,
		Version:     max(c.Version, 1),
		KeepsWork:   c.KeepsWork,
		CreatedAt:   t.at,
		ModifyIndex: t.index,
	})

	create := &CreateWorkspace{ID: c.Workspace, Name: new("default"), Plan: model.PlanScale}
	if err := create.apply(t); err != nil {
		return err
	}
	w := *t.workspace(c.Workspace)
	w.IsDefault = true
	workspaces.Put(t, &w)

	const builtIn = true
	for i := range c.Templates {
		t.putTemplate(&c.Templates[i], builtIn)
	}

	t.result.Object = c.ID
	return nil
}

// UpdateCluster changes the cluster's settings. Nil fields are left unchanged.
type UpdateCluster struct {
	Name       *string               `cbor:"1,keyasint,omitempty"`
	KillSwitch *bool                 `cbor:"2,keyasint,omitempty"`
	Creation   *model.CreationPolicy `cbor:"7,keyasint,omitempty"`
	Limits     model.LimitChanges    `cbor:"8,keyasint,omitzero"` // for all workspaces combined
	Defaults   model.DefaultsChange  `cbor:"9,keyasint,omitzero"`
	AutoAccept *model.AutoAccept     `cbor:"20,keyasint,omitempty"`

	ServerAddresses *[]string `cbor:"500,keyasint,omitempty"`
	HoldsVersion    *bool     `cbor:"480,keyasint,omitempty"`
	RequiresLogin   *bool     `cbor:"640,keyasint,omitempty"`

	OfflineLimitSeconds *int64 `cbor:"850,keyasint,omitempty"`

	BackupIntervalSeconds *int64        `cbor:"650,keyasint,omitempty"`
	Bucket                *model.Bucket `cbor:"651,keyasint,omitempty"` // an empty URL removes the bucket
	TrustsWorkerDisks     *bool         `cbor:"652,keyasint,omitempty"`
	IsKeySaved            *bool         `cbor:"710,keyasint,omitempty"`
}

func (c *UpdateCluster) apply(t *entryTx) error {
	old := t.cluster()
	updated := *old
	if err := c.merge(&updated); err != nil {
		return err
	}
	if err := c.changeOfflineLimit(&updated); err != nil {
		return err
	}
	if err := c.changeBackupSettings(t, &updated.BackupSettings); err != nil {
		return err
	}

	if c.Bucket != nil {
		c.noteNewStore(t, &updated)
	}

	updated.ModifyIndex = t.index
	clusters.Put(t, &updated)
	t.result.Object = updated.ID
	t.addEventOf("cluster.updated", &updated, "", "cluster "+updated.Name+" updated")

	// With AutoAcceptAlways, new hardware on workers no longer has to wait for a cluster admin to accept it.
	for node := range nodes.Scan(t, "id") {
		if updated.AutoAccept == model.AutoAcceptAlways && node.HasWaitingHardware() {
			t.nodes.acceptOffers(node, "when "+t.env.Principal+" turned on auto-accept") // accepts the waiting hardware
		}
	}

	// Nodes close their published ports when they learn that a login is required, which an unreachable node can't.
	if c.RequiresLogin != nil && updated.RequiresLogin {
		t.result.Notice = t.runs.describeUnreachablePorts()
	}

	// Turning the kill switch on stops the runs of every workspace.
	t.addKillSwitchEvent(updated.ID, "", "the cluster", old.KillSwitch, updated.KillSwitch)
	if updated.KillSwitch && !old.KillSwitch {
		for w := range workspaces.Scan(t, "id") {
			t.workspaces.stopRuns(w.ID, model.ReasonKillSwitch, "cluster kill switch turned on by "+t.env.Principal)
		}
	}
	return nil
}

// noteNewStore schedules the work that follows from setting c.Bucket, the cluster's backup store. The store is either
// an object storage bucket or a directory.
func (c *UpdateCluster) noteNewStore(t *entryTx, cluster *model.Cluster) {
	// A new store has no snapshot of the state yet, so ask for one right away.
	t.position.UrgentIndex = t.index

	// Schedule a read of the store's backup list if that list may differ from the one in the state. If another cluster
	// owned the store, it may have created and deleted backups there. If the store is a directory, it may be on a new
	// disk or contain older backups.
	takesOver := c.Bucket.Claim.Replaces != ""
	if takesOver || c.Bucket.IsDirectory() {
		const bucketTarget = "" // the Backup.Target that stands for the bucket
		otherStores := withoutTarget(cluster.Recovery.UnreadStores, bucketTarget)
		cluster.Recovery.UnreadStores = append(otherStores, bucketTarget)
	}
}

// merge validates the command's general settings and limits, and applies them to cluster.
func (c *UpdateCluster) merge(cluster *model.Cluster) error {
	if c.Name != nil {
		if err := model.ValidateLabel("name", *c.Name, model.MaxSlug); err != nil {
			return err
		}
		cluster.Name = *c.Name
	}

	if c.KillSwitch != nil {
		cluster.KillSwitch = *c.KillSwitch
	}
	if c.HoldsVersion != nil {
		cluster.HoldsVersion = *c.HoldsVersion
	}
	if c.RequiresLogin != nil {
		cluster.RequiresLogin = *c.RequiresLogin
	}

	if c.Creation != nil {
		if *c.Creation != model.CreationByAdmins && *c.Creation != model.CreationByAnyone {
			return model.InvalidField("workspace_creation", "must be admin or anyone (got %.40q)", *c.Creation)
		}
		cluster.Creation = *c.Creation
	}

	if c.AutoAccept != nil {
		valid := []model.AutoAccept{model.AutoAcceptJoining, model.AutoAcceptAlways, model.AutoAcceptNever}
		if !slices.Contains(valid, *c.AutoAccept) {
			return model.InvalidField("auto_accept", "must be joining, always or never (got %.40q)", *c.AutoAccept)
		}
		cluster.AutoAccept = *c.AutoAccept
	}

	if c.ServerAddresses != nil {
		addresses, err := model.NormalizeServerAddresses("server_addresses", *c.ServerAddresses)
		if err != nil {
			return err
		}
		cluster.ServerAddresses = addresses
	}

	if plan := c.Defaults.Plan; plan != nil {
		if err := plan.Validate("new_workspace_defaults.plan"); err != nil {
			return err
		}
		cluster.Defaults.Plan = *plan
	}

	// Apply the cluster-wide limits, and then the default limits and ceilings for new workspaces.
	if err := model.ChangeLimits(&cluster.Limits, &c.Limits, "", checkClusterLimit); err != nil {
		return err
	}
	err := model.ChangeLimits(&cluster.Defaults.LimitTable, &c.Defaults.LimitTable,
		"new_workspace_defaults.", checkDefaultLimit)
	if err != nil {
		return err
	}
	return model.ChangeLimits(&cluster.Defaults.Ceilings, &c.Defaults.Ceilings.LimitTable,
		"new_workspace_defaults.ceilings.", checkCeiling)
}

// changeOfflineLimit applies the command's offline limit to cluster, and returns an error if it's out of range.
func (c *UpdateCluster) changeOfflineLimit(cluster *model.Cluster) error {
	if c.OfflineLimitSeconds == nil {
		return nil
	}
	cluster.OfflineLimitSeconds = *c.OfflineLimitSeconds
	return model.ValidateRange("offline_limit_seconds", cluster.OfflineLimitSeconds,
		int64(model.DefaultLeaseDuration/time.Second), int64(model.MaxOfflineLimit/time.Second))
}

// checkClusterLimit rejects a limit that can't apply to the cluster as a whole.
func checkClusterLimit(l *model.Limit, value *int64) error {
	if l.IsForCluster {
		return nil
	}

	// The error below suggests setting a default instead, so first rule out limits that can't have a default.
	if err := checkDefaultLimit(l, value); err != nil {
		return err
	}
	return model.InvalidField(l.Name, "can't be set cluster-wide").
		Advise("Set it on a workspace, or as a default for new workspaces")
}

// checkDefaultLimit rejects a default for a setting that grants something to a workspace, such as guaranteed GPUs.
func checkDefaultLimit(l *model.Limit, _ *int64) error {
	if l.IsGrant {
		return model.InvalidField(l.Name, "can only be set per workspace").
			Advise("To set it: `berth workspace set SLUG --%s NUMBER`", l.Flag)
	}
	return nil
}

// Cluster returns the cluster's settings, or nil before the first entry.
func (v View) Cluster() *model.Cluster { return clusters.Get(v.txn, "id", "cluster") }
