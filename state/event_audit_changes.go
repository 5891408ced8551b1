package state

import (
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state/billing"
)

// An audit record says which way a change went: a command that does the opposite of its name gets an action of its own,
// and a command that changes settings lists their old and requested values. This applies to entries with
// Caller.AuditsChanges.
//
// All of this is covered by the record's hash, so what an existing entry yields must never change. You can describe a
// new command or a new field, but describing more of an old one is a change of rule (docs/internals/formats.md).

// These keep a request from making its audit record arbitrarily large.
const (
	maxAuditChanges = 64
	maxAuditText    = 128 // bytes
)

// auditDetails is what an audit record says about a command, beyond its name and target.
type auditDetails struct {
	action  string // replaces the command's name, if set
	changes []model.AuditChange
}

// detailsForAudit describes what cmd asks for. Call it before applying the command, while the state has the old values.
// known is false for a command that nobody has made a decision about, which TestAuditCoversEveryCommand rejects.
func detailsForAudit(v View, cmd Command) (d auditDetails, known bool) {
	switch c := cmd.(type) {
	case *UpdateCluster:
		d.updateCluster(c, orZero(v.Cluster()))
	case *CreateWorkspace:
		d.updateWorkspace(orZero(c.With), &model.Workspace{})
		d.action = ""
	case *UpdateWorkspace:
		d.updateWorkspace(c, orZero(v.Workspace(c.ID)))
	case *DeleteWorkspace:
		d.option("lose_volumes", c.LoseVolumes)
	case *UpdateProject:
		old := orZero(projects.Get(v, "id", c.ID))
		d.change("title", old.Title, c.Title)
		d.change("status", old.Status, c.Status)
		d.change("lead_type", old.LeadType, c.LeadType)
		d.change("lead_id", old.LeadID, c.LeadID)
		d.mention("description", c.Description)
		d.mention("icon", c.Icon)
		d.mention("settings", c.Settings)

	// Users and their credentials.
	case *SetMember:
		d.option("user", c.User)
		d.change("role", orZero(v.Member(c.Workspace, c.User)).Role, c.Role)
	case *RemoveMember:
		d.option("user", c.User)
		d.change("role", orZero(v.Member(c.Workspace, c.User)).Role, new(""))
	case *SetProviderRole:
		if c.Workspace == "" {
			d.change("role", v.ProviderRole(c.User, ""), c.Role)
		} else {
			d.change("role", orZero(v.Member(c.Workspace, c.User)).Role, c.Role)
		}
	case *BlockUser:
		d.renameIf(!c.Blocked, "unblock_user")
		d.option("user", c.User)
	case *RemoveUser:
		d.option("keep_issued", c.KeepIssued)
	case *CreateKey:
		d.option("kind", c.Kind)
		d.option("user", c.User)
		d.option("read_only", c.ReadOnly)
		d.option("read_contents", c.ReadContents)
		d.option("service", c.Service)
		d.option("services_only", c.ServicesOnly)
	case *RevokeKey:
		d.option("keep_issued", c.KeepIssued)
	case *CreateToken:
		d.option("role", c.Role)
		d.option("no_runs", c.NoRuns)
	case *SetSecret:
		d.option("shared", c.Shared)
	case *RemoveSecret:
		d.option("shared", c.Shared)

	// Instances, volumes and images.
	case *CreateInstance:
		if c.Spec.WebAccess != model.WebOwner {
			d.option("web_access", c.Spec.WebAccess)
		}
		if c.ResultsAccess == model.ResultsMembers {
			d.option("results_access", c.ResultsAccess)
		}
		d.webUsers(nil, c.WebUsers)
	case *UpdateInstance:
		d.updateInstance(c, orZero(instances.Get(v, "id", c.ID)))
	case *StartInstance:
		d.option("fresh_volume", c.FreshVolume)
		d.option("fresh_root", c.FreshRoot)
	case *DeleteInstance:
		d.option("final", c.IsFinal)
		d.option("task", c.IsTask)
	case *KeepInstance:
		d.renameIf(c.Undo, "unkeep_instance")
		d.option("until", c.Until)
	case *TransferInstance:
		d.change("owner", orZero(instances.Get(v, "id", c.ID)).Owner, c.To)
		d.option("allow_secrets", c.AllowSecrets)
		d.option("delete_logins", c.DeleteLogins)
	case *TransferVolumeOwnership:
		d.change("owner", orZero(volumes.Get(v, "id", c.ID)).Owner, c.To)
		d.option("allow_secrets", c.AllowSecrets)
		d.option("delete_logins", c.DeleteLogins)
	case *KeepVolume:
		d.renameIf(c.Undo, "unkeep_volume")
		d.option("until", c.Until)
	case *RemoveVolume:
		d.option("purge", c.Purge)
	case *MoveVolume:
		d.change("node", orZero(volumes.Get(v, "id", c.ID)).Node, c.Node)
	case *RestoreVolume:
		d.option("backup", c.Backup)
	case *SetImageNames:
		d.imageNames(c.Images, "remove_image_names")
	case *SetWorkspaceImageNames:
		d.change("shared", nil, new(c.Owner == ""))
		d.imageNames(c.Images, "remove_workspace_image_names")
	case *EndExternal:
		d.option("phase", c.Phase)

	// Prices and reservations.
	case *SetPrice:
		d.price(v, c.Resource, c.GPUType, c.Node, &c.Amount)
	case *RemovePrice:
		d.price(v, c.Resource, c.GPUType, c.Node, nil)
	case *SetModelPrice:
		d.modelPrice(v, c.Model, &c.Input, &c.Output)
	case *RemoveModelPrice:
		d.modelPrice(v, c.Model, nil, nil)
	case *CreateReservation:
		d.option("user", c.User)
		d.option("gpu_count", c.GPUCount)
	case *UpdateReservation:
		old := orZero(reservations.Get(v, "id", c.ID))
		d.change("workspace", old.Workspace, c.Workspace)
		d.change("user", old.User, c.User)
		d.change("gpu_count", old.GPUCount, c.GPUCount)
		d.change("from", old.From, c.From)
		d.change("until", old.Until, c.Until)
		d.option("starts_now", c.StartsNow)
		d.option("duration_seconds", c.Seconds)

	// Nodes and GPUs.
	case *CordonNode:
		d.renameIf(!c.On, "uncordon_node")
	case *DrainNode:
		d.renameIf(c.Off, "undrain_node")
		d.option("volumes", c.Volumes)
	case *SetNodeRole:
		d.change("role", orZero(v.Node(c.Node)).Role, c.Role)
	case *UpdateNode:
		old := orZero(v.Node(c.Node))
		d.change("no_runs", old.NoRuns, c.NoRuns)
		for _, key := range slices.Sorted(maps.Keys(c.SetLabels)) {
			d.change("labels."+key, old.Labels[key], new(c.SetLabels[key]))
		}
		for _, key := range c.RemoveLabels {
			d.change("labels."+key, old.Labels[key], new(""))
		}
	case *RemoveNode:
		d.option("lose_volumes", c.LoseVolumes)
	case *RestoreNode:
		d.option("trust_backups", c.TrustBackups)
	case *EnableDevice:
		d.option("all", c.All)
	case *RepairDevice:
		d.option("reboot", c.Reboot)
	case *RecordDenial:
		d.recordDenial(c)

	// These can go only one way, which their names say.
	case *RestoreSnapshot, *ResetClock, *ArchiveWorkspace, *CreateProject, *DeleteProject, *PutTemplate, *DeleteTemplate,
		*ReinstateUser, *RotateKey, *RevokeToken, *AddAuthorizedKey, *RemoveAuthorizedKey, *SetRegistry, *RemoveRegistry,
		*AddTarget, *RemoveTarget, *TestTarget, *StoreAnswer, *DeleteReservation,
		*StopInstance, *RestartInstance, *EnterInstance, *WakeService, *SleepService, *PruneJobs, *ClearCaches,
		*StartExternal, *RenewExternal, *StartStep, *EndStep,
		*BackUpVolume, *RemoveBackup, *ShowBackup, *WithdrawImage, *ReinstateImage,
		*Report, *FenceNode, *AcceptNode, *ResetNodeKey, *ReapOrphan, *AdoptOrphan,
		*DrainDevice, *ClearDevice, *ForgetDevice, *CancelRepair:
	default:
		return d, false
	}
	return d, true
}

func (d *auditDetails) updateCluster(c *UpdateCluster, old *model.Cluster) {
	d.change("kill_switch", old.KillSwitch, c.KillSwitch)
	d.change("name", old.Name, c.Name)
	d.change("workspace_creation", old.Creation, c.Creation)
	d.change("auto_accept", old.AutoAccept, c.AutoAccept)
	d.change("server_addresses", old.ServerAddresses, c.ServerAddresses)
	d.change("hold_version", old.HoldsVersion, c.HoldsVersion)
	d.change("require_login", old.RequiresLogin, c.RequiresLogin)
	d.change("offline_limit_seconds", old.OfflineLimitSeconds, c.OfflineLimitSeconds)
	d.change("backup_interval_seconds", old.IntervalSeconds, c.BackupIntervalSeconds)
	d.change("trust_worker_volumes", old.TrustsWorkerDisks, c.TrustsWorkerDisks)
	d.change("key_saved", old.IsKeySaved, c.IsKeySaved)
	if c.Bucket != nil {
		// A URL that will be rejected may have a password or a signature in it.
		if strings.ContainsAny(c.Bucket.URL, "@?") {
			d.mention("bucket", c.Bucket)
		} else {
			d.change("bucket", orZero(old.Bucket).URL, &c.Bucket.URL)
		}
	}
	d.changeFields("", old.Limits, c.Limits)
	d.changeFields("new_workspace_defaults.", old.Defaults, c.Defaults)
	d.nameKillSwitch(c.KillSwitch)
}

func (d *auditDetails) updateWorkspace(c *UpdateWorkspace, old *model.Workspace) {
	d.change("kill_switch", old.KillSwitch, c.KillSwitch)
	d.change("name", old.Name, c.Name)
	if c.ClearName {
		d.change("name", old.Name, new(""))
	}
	d.change("slug", old.Slug, c.Slug)
	d.change("slug_unconfirmed", old.SlugUnconfirmed, c.SlugUnconfirmed)
	d.change("plan", old.Plan, c.Plan)
	d.change("is_default", old.IsDefault, c.IsDefault)
	d.change("default_idle_timeout_seconds", old.DefaultIdleTimeout, c.DefaultIdleTimeout)
	d.change("default_results_access", old.DefaultResultsAccess, c.DefaultResultsAccess)
	d.change("on_fault", old.OnFault, c.OnFault)
	d.change("pools", old.Pools, c.Pools)
	d.change("data_retention", old.Retention, c.Retention)
	d.change("keeps_job_files", old.KeepsJobFiles, c.KeepsJobFiles)
	d.mention("description", c.Description)
	d.mention("settings", c.Settings)
	d.changeFields("", old.Limits, c.Limits)
	d.changeFields("ceilings.", old.Limits.Ceilings, c.Ceilings)
	d.nameKillSwitch(c.KillSwitch)
}

// nameKillSwitch gives an update its own action if it does nothing but set the kill switch.
func (d *auditDetails) nameKillSwitch(on *bool) {
	if on != nil && len(d.changes) == 1 {
		d.renameIf(*on, "turn_on_kill_switch")
		d.renameIf(!*on, "turn_off_kill_switch")
	}
}

func (d *auditDetails) updateInstance(c *UpdateInstance, old *model.Instance) {
	d.change("name", old.Name, c.Name)
	d.change("project", old.Project, c.Project)
	d.change("keep", old.Keep, c.Keep)
	d.change("max_parallel", old.JobArray.MaxParallel(), c.MaxParallel)
	d.change("budget_micro_usd", old.Budget, c.Budget)
	d.change("to_be_deleted_at", old.ToBeDeletedAt, c.ToBeDeletedAt)
	d.mention("description", c.Description)
	d.mention("after", c.After)
	d.changeFields("", old.Resources, c.Resources)
	d.changeFields("", old.Spec, c.Spec)
	d.changeFields("", old.Policies, c.Policies)
	if c.WebUsers != nil {
		d.webUsers(old.WebUsers, *c.WebUsers)
	}
}

// webUsers adds a change for each user who loses or gains access to an instance's web apps.
func (d *auditDetails) webUsers(old, requested []string) {
	for _, user := range old {
		if !slices.Contains(requested, user) {
			d.change("web_user", user, new(""))
		}
	}
	for _, user := range requested {
		if !slices.Contains(old, user) {
			d.change("web_user", "", user)
		}
	}
}

// imageNames lists the names that are set and removed. removalAction is the action if all of them are removed.
func (d *auditDetails) imageNames(images []NamedImage, removalAction string) {
	onlyRemoves := len(images) > 0
	for _, image := range images {
		if image.Digest == "" {
			d.change("image", image.Reference, new(""))
		} else {
			d.option("image", image.Reference)
			onlyRemoves = false
		}
	}
	d.renameIf(onlyRemoves, removalAction)
}

// price describes a new price, or its removal if amount is nil.
func (d *auditDetails) price(v View, resource, gpuType, node string, amount *int64) {
	var oldAmount *int64
	if old := billing.Prices.Get(v, "id", resource, node, gpu.TypeKey(gpuType)); old != nil {
		oldAmount = &old.Amount
	}

	d.option("gpu_type", gpuType)
	d.option("node", node)
	d.change("amount_micro_usd_per_hour", oldAmount, &amount)
}

// modelPrice describes the new prices of a language model, or their removal if they are nil.
func (d *auditDetails) modelPrice(v View, name string, input, output *int64) {
	var oldInput, oldOutput *int64
	if old := billing.ModelPrices.Get(v, "id", name); old != nil {
		oldInput = &old.Input
		oldOutput = &old.Output
	}

	d.change("input_micro_usd", oldInput, &input)
	d.change("output_micro_usd", oldOutput, &output)
}

func (d *auditDetails) renameIf(condition bool, action string) {
	if condition {
		d.action = action
	}
}

// change records a setting's old and requested values. It does nothing if requested is the zero value, which in a
// command means to leave the setting alone. old is nil for something that has no earlier value.
func (d *auditDetails) change(field string, old, requested any) {
	if reflect.ValueOf(requested).IsZero() {
		return
	}

	c := model.AuditChange{Field: field, To: auditValue(reflect.ValueOf(requested))}
	if old != nil {
		c.From = auditValue(reflect.ValueOf(old))
	}
	d.add(c)
}

// option records an argument of the command, unless it's the zero value.
func (d *auditDetails) option(field string, value any) { d.change(field, nil, value) }

// mention records that a setting is changed, but not its values, which may be private or long.
func (d *auditDetails) mention(field string, requested any) {
	if !reflect.ValueOf(requested).IsZero() {
		d.add(model.AuditChange{Field: field})
	}
}

// changeFields calls change for each field of the struct requested, under its name in the API. The old value is the
// field of the struct old that has the same name in Go.
func (d *auditDetails) changeFields(prefix string, old, requested any) {
	for field, value := range reflect.ValueOf(requested).Fields() {
		if value.IsZero() {
			continue
		}
		if field.Anonymous {
			d.changeFields(prefix, old, value.Interface())
			continue
		}

		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		oldValue := reflect.ValueOf(old).FieldByName(field.Name)
		private := field.Tag.Get("see") == "owner"
		switch {
		case private || !oldValue.IsValid():
			d.mention(prefix+name, value.Interface())
		case value.Kind() == reflect.Struct && oldValue.Kind() == reflect.Struct:
			d.changeFields(prefix+name+".", oldValue.Interface(), value.Interface())
		case oldValue.Kind() == reflect.String && oldValue.IsZero(): // the tag says what an unset value means
			d.change(prefix+name, field.Tag.Get("zero"), value.Interface())
		default:
			d.change(prefix+name, oldValue.Interface(), value.Interface())
		}
	}
}

func (d *auditDetails) add(c model.AuditChange) {
	if len(d.changes) == maxAuditChanges {
		d.changes = append(d.changes, model.AuditChange{Field: "more"})
	}
	if len(d.changes) > maxAuditChanges {
		return
	}

	// Cutting a text may split a UTF-8 sequence.
	cut := func(text string) string { return strings.ToValidUTF8(text[:min(len(text), maxAuditText)], "") }
	d.changes = append(d.changes, model.AuditChange{Field: cut(c.Field), From: cut(c.From), To: cut(c.To)})
}

// auditValue returns a value as a code: "none" if it's unset, and otherwise as JSON has it, without quotes. It returns
// "" for a kind of value that audit records leave out.
func auditValue(v reflect.Value) string {
	const none = "none"

	switch value := v.Interface().(type) {
	case time.Time:
		if value.IsZero() {
			return none
		}
		return value.UTC().Format(time.RFC3339)
	case []string:
		return auditValue(reflect.ValueOf(strings.Join(value, ",")))
	case model.Retention:
		if value.Unit == "" {
			return none
		}
		return strconv.Itoa(value.Value) + "_" + string(value.Unit)
	case model.Optional[int64]:
		return auditValue(reflect.ValueOf(value.Value))
	case model.Optional[time.Time]:
		return auditValue(reflect.ValueOf(value.Value))
	}

	switch {
	case v.Kind() == reflect.Pointer && v.IsNil(), v.Kind() == reflect.String && v.IsZero():
		return none
	case v.Kind() == reflect.Pointer:
		return auditValue(v.Elem())
	case v.Kind() == reflect.String:
		return v.String()
	case v.Kind() == reflect.Bool:
		return strconv.FormatBool(v.Bool())
	case v.CanInt():
		return strconv.FormatInt(v.Int(), 10)
	}
	return ""
}

// orZero returns row, or an empty row if it's nil.
func orZero[T any](row *T) *T {
	if row == nil {
		return new(T)
	}
	return row
}
