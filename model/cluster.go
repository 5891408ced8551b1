package model

import "time"

// Cluster holds the identity and the settings of the whole cluster.
type Cluster struct {
	ID          string `json:"id" cbor:"1,keyasint"`
	Name        string `json:"name" cbor:"2,keyasint"`
	Incarnation uint64 `json:"-" cbor:"3,keyasint"` // incremented by each restore or recovery
	// IncarnationSince is the time of the latest restore or recovery, or zero if there hasn't been one.
	IncarnationSince time.Time `json:"-" cbor:"390,keyasint,omitzero"`
	Version          uint64    `json:"cluster_version" cbor:"4,keyasint" doc:"format and feature version supported by all nodes; older berthd releases can't run in the cluster"`
	KillSwitch       bool      `json:"kill_switch" cbor:"5,keyasint" doc:"whether the kill switch is on, which blocks new runs in every workspace"`
	// Limits apply to all workspaces together.
	Limits      LimitValues       `json:"limits" cbor:"12,keyasint,omitzero" doc:"limits for all workspaces combined; an omitted field means no limit"`
	Defaults    WorkspaceDefaults `json:"new_workspace_defaults" cbor:"7,keyasint"`
	Creation    CreationPolicy    `json:"workspace_creation,omitempty" cbor:"8,keyasint,omitempty" doc:"who can create workspaces (default: admin)"`
	AutoAccept  AutoAccept        `json:"auto_accept,omitempty" cbor:"50,keyasint,omitempty" doc:"when to accept worker hardware without a cluster admin's approval (default: never)"`
	CreatedAt   time.Time         `json:"created_at" cbor:"9,keyasint"`
	ModifyIndex uint64            `json:"modify_index" cbor:"10,keyasint"`

	// ServerAddresses are in host:port form. Each node keeps a copy of the list on disk.
	ServerAddresses []string `json:"server_addresses,omitempty" cbor:"500,keyasint,omitempty" doc:"DNS names or IP addresses that nodes use to find servers after an address change"`

	// RaftGroup identifies the set of servers that share one Raft log. `berthd recover` starts a new group and stores
	// it here. Until then the field is zero, and each server keeps track of its group outside the replicated state.
	RaftGroup RaftGroup `json:"-" cbor:"11,keyasint,omitzero"`

	// VNICounter counts the VXLAN network identifiers that have been assigned or skipped while scheduling gangs (jobs
	// with several containers on a shared network). It isn't a setting, so changing it doesn't update ModifyIndex.
	VNICounter uint64 `json:"-" cbor:"330,keyasint,omitempty"`

	HoldsVersion bool `json:"hold_version,omitempty" cbor:"480,keyasint,omitempty" doc:"whether cluster_version stays unchanged after all nodes are upgraded, to allow a rollback"`

	RequiresLogin bool `json:"require_login,omitempty" cbor:"640,keyasint,omitempty" doc:"whether all access requires a login, which disables published ports (including SSH) and public web apps"`

	OfflineLimitSeconds int64 `json:"offline_limit_seconds,omitempty" cbor:"850,keyasint,omitempty" doc:"how long a job whose cost is set aside in a budget keeps running on an unreachable node, where the kill switch can't stop it (default: 24h)"`

	// KeepsWork is set if the cluster no longer deletes users' files by default. A new cluster has it from the start,
	// and an older one gets it from state.LiftRetention.
	KeepsWork bool `json:"-" cbor:"216,keyasint,omitempty" since:"2"`

	BackupSettings `cbor:"650,keyasint,omitzero"`
	Recovery       Recovery `json:"-" cbor:"710,keyasint,omitzero"`
}

// CreationPolicy says which users may create workspaces.
type CreationPolicy string

const (
	CreationByAdmins CreationPolicy = "admin" // only cluster admins
	CreationByAnyone CreationPolicy = "anyone"
)

// ClockReset is the result of resetting the cluster's clock, which had run ahead, to the leader's clock.
type ClockReset struct {
	Reset  bool      `json:"reset" doc:"whether the cluster clock was reset; false if it wasn't ahead of the leader's clock"`
	Before time.Time `json:"before"`
	Now    time.Time `json:"now"`
}

// UpdateClusterRequest changes cluster settings. Omitted fields are left unchanged.
type UpdateClusterRequest struct {
	HoldsVersion  *bool `json:"hold_version,omitempty" doc:"keep cluster_version unchanged after all nodes are upgraded, to allow a rollback"`
	RequiresLogin *bool `json:"require_login,omitempty" doc:"require a login for all access, which disables published ports (including SSH) and public web apps"`

	OfflineLimitSeconds *int64 `json:"offline_limit_seconds,omitempty" doc:"how long a job whose cost is set aside in a budget keeps running on an unreachable node, where the kill switch can't stop it (default: 24h)"`

	BackupIntervalSeconds *int64         `json:"backup_interval_seconds,omitempty" doc:"backup interval for volumes in use; 0 to disable automatic backups"`
	Bucket                *BucketRequest `json:"bucket,omitempty"`
	TrustsWorkerDisks     *bool          `json:"trust_worker_volumes,omitempty" doc:"let servers mount volumes that come from workers"`
	TakesOverBucket       bool           `json:"take_over_bucket,omitempty" writeOnly:"true" doc:"take over a bucket owned by another copy of this cluster; that copy stops making backups"`
	IsKeySaved            *bool          `json:"key_saved,omitempty" doc:"confirm that secret.key is saved outside the cluster"`

	Name                        *string         `json:"name,omitempty"`
	KillSwitch                  *bool           `json:"kill_switch,omitempty"`
	Defaults                    DefaultsChange  `json:"new_workspace_defaults,omitzero"`
	Creation                    *CreationPolicy `json:"workspace_creation,omitempty" enum:"admin,anyone" doc:"who can create workspaces"`
	AutoAccept                  *AutoAccept     `json:"auto_accept,omitempty" enum:"joining,always,never" doc:"when to accept worker hardware without a cluster admin's approval"`
	ServerAddresses             *[]string       `json:"server_addresses,omitempty" doc:"DNS names or IP addresses (port optional) that nodes use to find servers; replaces the current list"`
	LimitTable[Optional[int64]] `json:"limits,omitzero" doc:"limits across all workspaces; omit a limit to keep it, or set it to null to remove it"`
}
