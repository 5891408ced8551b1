package model

import (
	"cmp"
	"strconv"
	"strings"
	"time"
)

// Volume is a persistent directory of an instance on the disk of one node. The id is the id of
// the first run that used the volume.
type Volume struct {
	ID             string    `json:"id" cbor:"1,keyasint"`
	Workspace      string    `json:"workspace" cbor:"2,keyasint"`
	Instance       string    `json:"instance" cbor:"3,keyasint" doc:"ID of the current or last instance"`
	Name           string    `json:"instance_name" cbor:"4,keyasint" doc:"name of the current or last instance"`
	Node           string    `json:"node" cbor:"5,keyasint"`
	SizeMiB        int64     `json:"size_mib" cbor:"6,keyasint"`
	Policy         string    `json:"storage_policy" cbor:"7,keyasint" doc:"retain, delete, retain:DAYS, or with-job (kept until its job is deleted)"`
	OnDisk         bool      `json:"on_disk" cbor:"8,keyasint" doc:"whether the volume exists on its node's disk"`
	Detached       bool      `json:"detached" cbor:"9,keyasint" doc:"whether the instance was deleted or now uses a different volume"`
	Purging        bool      `json:"purging" cbor:"10,keyasint" doc:"whether deletion is awaiting confirmation from the node, or only backups remain"`
	Reason         string    `json:"reason,omitempty" cbor:"11,keyasint,omitempty"`
	Message        string    `json:"message,omitempty" cbor:"12,keyasint,omitempty" doc:"why the node can't delete the volume yet"`
	PurgeAt        time.Time `json:"purge_at,omitzero" cbor:"13,keyasint,omitzero" doc:"when the detached volume will be deleted, if ever"`
	PurgeAnnounced bool      `json:"-" cbor:"14,keyasint,omitempty"` // an event has announced the deletion
	CreatedAt      time.Time `json:"created_at" cbor:"15,keyasint"`
	UpdatedAt      time.Time `json:"updated_at" cbor:"16,keyasint"`

	ModifyIndex uint64 `json:"modify_index" cbor:"17,keyasint"`
	// IdleMiB is the space that the volume occupies on the disk of its node since its latest run
	// has ended. 0 means that a run may use the volume, or that the node hasn't reported the space.
	IdleMiB int64 `json:"idle_mib,omitempty" cbor:"18,keyasint,omitempty" doc:"disk space used on the node; omitted if the volume may be in use"`
	// Scope is the JobScope of the current or last instance.
	Scope string `json:"-" cbor:"963,keyasint,omitempty"`
	// Owner is the owner of the current or last instance.
	Owner string `json:"owner,omitempty" cbor:"19,keyasint,omitempty" doc:"user who can attach, keep and delete the volume, in addition to workspace owners and admins"`
	// Job is the id of the job or array that the volume was created for, and with which the volume expires. It is empty
	// for the volume of an interactive instance, and after a user has attached, kept or transferred the volume.
	Job       string `json:"job,omitempty" cbor:"600,keyasint,omitempty" doc:"ID of the job or array whose deletion also deletes the volume"`
	Array     string `json:"array,omitempty" cbor:"180,keyasint,omitempty" doc:"ID of the instance's array; array volumes are omitted from lists"`
	TrimIndex uint64 `json:"-" cbor:"602,keyasint,omitempty"` // of the node's open order to free space (TrimOrder); 0: none
	// AwaitsMember is set if an array's member has ended, and gets this volume back if it is started again.
	AwaitsMember bool `json:"-" cbor:"601,keyasint,omitempty"`

	File             string           `json:"-" cbor:"20,keyasint,omitempty"` // name of the volume's file on its node after a move; absent: the id
	Incoming         *Move            `json:"incoming,omitempty" cbor:"21,keyasint,omitempty" doc:"move or restore in progress"`
	MoveFailure      *TransferFailure `json:"move_failure,omitempty" cbor:"22,keyasint,omitempty"`
	IdleSince        time.Time        `json:"-" cbor:"24,keyasint,omitzero"` // when the node has reported IdleMiB
	ShowsBackup      string           `json:"shows_backup,omitempty" cbor:"25,keyasint,omitempty" doc:"for a temporary volume, the ID of the backup it was restored from"`
	AwaitsNode       bool             `json:"awaits_node,omitempty" cbor:"26,keyasint,omitempty" doc:"whether the instance failed over while the volume's node was unreachable; the storage policy applies once the node is back"`
	RestoredFrom     string           `json:"-" cbor:"27,keyasint,omitempty"` // id of the backup whose files the volume has got
	BackupsKeptUntil time.Time        `json:"backups_kept_until,omitzero" cbor:"720,keyasint,omitzero" doc:"time until which backups are kept, even if the volume is deleted first"`
	// The API fills these fields in answers:
	BackupFailure   *TransferFailure `json:"backup_failure,omitempty" cbor:"-"`
	LastBackupAt    time.Time        `json:"last_backup_at,omitzero" cbor:"-" doc:"time of the newest usable backup, if any"`
	IsBackupCurrent bool             `json:"is_backup_current,omitempty" cbor:"-" doc:"whether the volume is unchanged since last_backup_at"`
	ResultsBackupAt time.Time        `json:"results_backup_at,omitzero" cbor:"-" doc:"when the job's results were backed up; omitted if the latest results have no backup"`
	BackupProblem   string           `json:"backup_problem,omitempty" cbor:"-" doc:"why the volume's backup is overdue"`
	StartDir        string           `json:"start_dir,omitempty" cbor:"-" doc:"for a detached volume, the base directory for relative paths; omitted in lists"`
}

// FileID returns the id under which the node knows the volume. It changes with each move.
func (v *Volume) FileID() string { return cmp.Or(v.File, v.ID) }

// IsMoving reports whether the volume is on its way from its node to another node.
func (v *Volume) IsMoving() bool { return v.Incoming != nil && v.Incoming.Backup == "" }

// PromisedMiB returns how much of the node's storage counts as used by the volume: the full size while a run may use
// the volume, otherwise only the space that it occupies on the disk.
func (v *Volume) PromisedMiB() int64 {
	if v.IdleMiB == 0 {
		return v.SizeMiB
	}
	return min(v.IdleMiB, v.SizeMiB)
}

// DefaultStoragePolicy keeps a volume for 45 days after its instance was deleted, which is longer than a holiday.
const DefaultStoragePolicy = "retain:45"

// PolicyWithJob is the policy of a detached volume that stays until its job is deleted. Users can't choose this policy.
const PolicyWithJob = "with-job"

// PurgeWarning is the time between the announcement and the deletion of a volume.
const PurgeWarning = 24 * time.Hour

// ReasonVolumeLost is the reason of a volume that is missing on the disk of its node, and of a
// run that waits for such a volume.
const ReasonVolumeLost = "volume_lost"

// IsLost reports whether the volume has disappeared from the disk of its node.
func (v *Volume) IsLost() bool { return v.Reason == ReasonVolumeLost }

// KeepsBackups reports whether the volume was deleted, and its backups still stay.
func (v *Volume) KeepsBackups() bool { return v.Purging && !v.BackupsKeptUntil.IsZero() }

// IsErased reports whether the volume is being deleted together with its backups.
func (v *Volume) IsErased() bool { return v.Purging && v.BackupsKeptUntil.IsZero() }

// MayHaveData reports whether the volume exists or has existed on a disk.
func (v *Volume) MayHaveData() bool { return v.OnDisk || v.IsLost() }

// ResultsFolder returns the name of the folder for the results on an earlier volume of a job. attempt is the last
// attempt of the job on the volume; 0: unknown.
func ResultsFolder(volume string, attempt int) string {
	if attempt == 0 {
		return "volume-" + volume
	}
	return "attempt-" + strconv.Itoa(attempt)
}

// PurgeTime returns the time at which the storage policy deletes a volume that is detached at
// the given time. A zero time with atOnce false means never.
func PurgeTime(policy string, at time.Time) (when time.Time, atOnce bool) {
	days, limited := strings.CutPrefix(policy, "retain:")
	n, err := strconv.Atoi(days)
	if !limited || err != nil { // an invalid policy deletes nothing
		return time.Time{}, policy == "delete"
	}
	return at.AddDate(0, 0, n), false
}

// Validate checks the storage policy, which is required.
func (v *Volume) Validate() error {
	if v.Policy == "" {
		return InvalidField("storage_policy", "is required (retain, delete or retain:DAYS)")
	}
	return validateStoragePolicy(v.Policy)
}

// validateStoragePolicy accepts retain, delete, retain:<days>, and "" for the default.
func validateStoragePolicy(policy string) error {
	days, limited := strings.CutPrefix(policy, "retain:")
	n, err := strconv.Atoi(days)
	switch {
	case policy == "", policy == "retain", policy == "delete":
	case limited && err == nil && n >= 1 && n <= MaxRetentionDays && strconv.Itoa(n) == days:
	default:
		return InvalidField("storage_policy", "must be retain, delete or retain:DAYS with 1 to %d days (got %.40q)", MaxRetentionDays, policy)
	}
	return nil
}
