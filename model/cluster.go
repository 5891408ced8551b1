package model

import "time"

// Cluster holds the identity and the settings of the whole cluster.
type Cluster struct {
	ID          string `json:"id" cbor:"1,keyasint"`
	Name        string `json:"name" cbor:"2,keyasint"`
	Incarnation uint64 `json:"-" cbor:"3,keyasint"` // increased by each restore and recovery
	// IncarnationSince is the time of the latest restore or recovery; zero: there was none.
	IncarnationSince time.Time `json:"-" cbor:"390,keyasint,omitzero"`
	Version          uint64    `json:"cluster_version" cbor:"4,keyasint" doc:"version of the formats and features that all nodes support; an older berthd can't run in the cluster"`
	KillSwitch       bool      `json:"kill_switch" cbor:"5,keyasint" doc:"while the switch is on, no run starts in any workspace"`
	// Limits apply to all workspaces together.
	Limits      LimitValues       `json:"limits" cbor:"12,keyasint,omitzero" doc:"of all workspaces together; an absent limit means unlimited"`
	Defaults    WorkspaceDefaults `json:"new_workspace_defaults" cbor:"7,keyasint"`
	Creation    CreationPolicy    `json:"workspace_creation,omitempty" cbor:"8,keyasint,omitempty" doc:"who may create workspaces; absent: admin"`
	AutoAccept  AutoAccept        `json:"auto_accept,omitempty" cbor:"50,keyasint,omitempty" doc:"which hardware of workers gets runs without the acceptance of a cluster administrator; a new cluster has never"`
	CreatedAt   time.Time         `json:"created_at" cbor:"9,keyasint"`
	ModifyIndex uint64            `json:"modify_index" cbor:"10,keyasint"`
	// ServerAddresses are host:port. Each node keeps a backup on its disk.
	ServerAddresses []string `json:"server_addresses,omitempty" cbor:"500,keyasint,omitempty" doc:"DNS names or IP addresses at which nodes search for servers whose addresses have changed"`
	// RaftGroup identifies the set of servers that share one Raft log. `berthd recover` begins a new group and stores it
	// here. Without a recovery the field is zero, and each server knows its group only from outside the replicated
	// state.
	RaftGroup RaftGroup `json:"-" cbor:"11,keyasint,omitzero"`
	// VNICounter counts the VXLAN network identifiers that placements of gangs have assigned or skipped. The counter isn't a
	// setting, so ModifyIndex doesn't follow the counter.
	VNICounter uint64 `json:"-" cbor:"330,keyasint,omitempty"`

	HoldsVersion bool `json:"hold_version,omitempty" cbor:"480,keyasint,omitempty" doc:"cluster_version doesn't rise after an upgrade of all nodes, so a rollback stays possible"`

	RequiresLogin bool `json:"require_login,omitempty" cbor:"640,keyasint,omitempty" doc:"no port of an instance is published, not even for SSH, and no page is public"`

	BackupSettings `cbor:"650,keyasint,omitzero"`
	Recovery       Recovery `json:"-" cbor:"710,keyasint,omitzero"`
}

// CreationPolicy says which users may create workspaces.
type CreationPolicy string

const (
	CreationByAdmins CreationPolicy = "admin" // only administrators of the cluster
	CreationByAnyone CreationPolicy = "anyone"
)

// ClockReset is the result of setting the cluster time back to the clock of the leader.
type ClockReset struct {
	Reset  bool      `json:"reset" doc:"false if the cluster time was not ahead"`
	Before time.Time `json:"before"`
	Now    time.Time `json:"now"`
}

// UpdateClusterRequest changes the fields of the cluster that are present.
type UpdateClusterRequest struct {
	HoldsVersion  *bool `json:"hold_version,omitempty" doc:"keep cluster_version after an upgrade of all nodes, so that a rollback stays possible"`
	RequiresLogin *bool `json:"require_login,omitempty" doc:"no port of an instance is published, not even for SSH, and no page is public"`

	BackupIntervalSeconds *int64         `json:"backup_interval_seconds,omitempty" doc:"time between two backups of a volume in use; 0: no automatic backups"`
	Bucket                *BucketRequest `json:"bucket,omitempty"`
	TrustsWorkerDisks     *bool          `json:"trust_worker_volumes,omitempty" doc:"servers mount volumes that come from workers"`
	TakesOverBucket       bool           `json:"take_over_bucket,omitempty" writeOnly:"true" doc:"become the owner of a bucket that another copy of this cluster owns; that copy stops making backups"`
	IsKeySaved            *bool          `json:"key_saved,omitempty" doc:"secret.key is saved outside of the cluster"`

	Name                        *string         `json:"name,omitempty"`
	KillSwitch                  *bool           `json:"kill_switch,omitempty"`
	Defaults                    DefaultsChange  `json:"new_workspace_defaults,omitzero"`
	Creation                    *CreationPolicy `json:"workspace_creation,omitempty" enum:"admin,anyone" doc:"who may create workspaces"`
	AutoAccept                  *AutoAccept     `json:"auto_accept,omitempty" enum:"joining,always,never" doc:"which hardware of workers gets runs without the acceptance of a cluster administrator"`
	ServerAddresses             *[]string       `json:"server_addresses,omitempty" doc:"DNS names or IP addresses, with or without a port, at which nodes search for servers; replaces the list"`
	LimitTable[Optional[int64]] `json:"limits,omitzero" doc:"of all workspaces together; an absent limit stays; null removes the limit"`
}
