package model

import (
	"cmp"
	"strconv"
	"strings"
	"time"
)

// Volume is an instance's persistent storage, which lives on one node's disk. Its ID is the ID of the first run (one
// start of an instance) that used it.
//
// A volume can outlive its instance. It's then called detached, and its storage policy decides when it's purged, which
// means deleted from the disk.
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
	Message        string    `json:"message,omitempty" cbor:"12,keyasint,omitempty" text:"prose" doc:"why the node can't delete the volume yet"`
	PurgeAt        time.Time `json:"purge_at,omitzero" cbor:"13,keyasint,omitzero" doc:"when the detached volume will be deleted, if ever"`
	PurgeAnnounced bool      `json:"-" cbor:"14,keyasint,omitempty"` // the deletion has been announced in an event
	CreatedAt      time.Time `json:"created_at" cbor:"15,keyasint"`
	UpdatedAt      time.Time `json:"updated_at" cbor:"16,keyasint"`

	ModifyIndex uint64 `json:"modify_index" cbor:"17,keyasint"`
	// IdleMiB is the disk space that the volume takes up, as reported by the node after its last run finished. It's 0 if
	// a run may be using the volume, or if the node hasn't reported the size yet.
	IdleMiB int64 `json:"idle_mib,omitempty" cbor:"18,keyasint,omitempty" doc:"disk space used on the node; omitted if the volume may be in use"`
	// Scope is the repository that Name is private to, if any. It's the Instance.JobScope of the current or last
	// instance.
	Scope string `json:"-" cbor:"963,keyasint,omitempty"`
	// Owner is the owner of the current or last instance.
	Owner string `json:"owner,omitempty" cbor:"19,keyasint,omitempty" doc:"user who can attach, keep and delete the volume, in addition to workspace owners and admins"`
	// Job is the ID of the job, or array of jobs, that the volume was created for. The volume expires along with that
	// job. Job is empty for an interactive instance's volume, and is cleared when a user attaches, keeps or transfers
	// the volume.
	Job   string `json:"job,omitempty" cbor:"600,keyasint,omitempty" doc:"ID of the job or array whose deletion also deletes the volume"`
	Array string `json:"array,omitempty" cbor:"180,keyasint,omitempty" doc:"ID of the instance's array"`
	// TrimIndex identifies the pending TrimInstruction, which asks the node to free space on the volume. It's 0 if none
	// is pending.
	TrimIndex uint64 `json:"-" cbor:"602,keyasint,omitempty"`
	// AwaitsMember is set while the volume is detached because its task (one member of an array of jobs) has finished.
	// The volume is waiting for that task: if the task is started again, it gets the volume back.
	AwaitsMember bool    `json:"-" cbor:"601,keyasint,omitempty"`
	Outputs      Outputs `json:"-" cbor:"1300,keyasint,omitzero"`

	// File is the name that the volume's latest move gave to its file on the node. If the volume has no such name, the
	// file is named after ID.
	File        string           `json:"-" cbor:"20,keyasint,omitempty"`
	Incoming    *Move            `json:"incoming,omitempty" cbor:"21,keyasint,omitempty" doc:"move or restore in progress"`
	MoveFailure *TransferFailure `json:"move_failure,omitempty" cbor:"22,keyasint,omitempty"`
	IdleSince   time.Time        `json:"-" cbor:"24,keyasint,omitzero"` // when the node reported IdleMiB
	ShowsBackup string           `json:"shows_backup,omitempty" cbor:"25,keyasint,omitempty" doc:"for a temporary volume, the ID of the backup it was restored from"`
	AwaitsNode  bool             `json:"awaits_node,omitempty" cbor:"26,keyasint,omitempty" doc:"whether the instance failed over while the volume's node was unreachable; the storage policy applies once the node is back"`
	// RestoredFrom is the ID of the backup that the volume's files were restored from.
	RestoredFrom     string    `json:"-" cbor:"27,keyasint,omitempty"`
	BackupsKeptUntil time.Time `json:"backups_kept_until,omitzero" cbor:"720,keyasint,omitzero" doc:"time until which backups are kept, even if the volume is deleted first"`
	// KeptUntil is set if a user has kept the volume for a limited time. Keeping it for good sets Policy to "retain".
	KeptUntil time.Time `json:"kept_until,omitzero" cbor:"28,keyasint,omitzero" since:"2" doc:"time until which a user has protected the detached volume from pruning"`

	// The remaining fields aren't stored. The API fills them in for responses.
	BackupFailure     *TransferFailure `json:"backup_failure,omitempty" cbor:"-"`
	LastBackupAt      time.Time        `json:"last_backup_at,omitzero" cbor:"-" doc:"time of the newest usable backup, if any"`
	IsBackupCurrent   bool             `json:"is_backup_current,omitempty" cbor:"-" doc:"whether the volume is unchanged since last_backup_at"`
	ResultsBackupAt   time.Time        `json:"results_backup_at,omitzero" cbor:"-" doc:"when the job's results were backed up; omitted if the latest results have no backup"`
	LeftOut           string           `json:"left_out,omitempty" cbor:"-" doc:"the largest files that the job wrote but that aren't among its results"`
	NotBackedUp       string           `json:"not_backed_up,omitempty" cbor:"-" doc:"the largest results that were too large for the backup"`
	HasPrivateResults bool             `json:"has_private_results,omitempty" cbor:"-" doc:"whether the results include files from the working directory that the caller can't read"`
	BackupProblem     string           `json:"backup_problem,omitempty" cbor:"-" doc:"why the volume's backup is overdue"`
	StartDir          string           `json:"start_dir,omitempty" cbor:"-" doc:"for a detached volume, the base directory for relative paths; omitted in lists"`
}

// Outputs says what became of a job's outputs, the files that it wrote to its working directory.
type Outputs struct {
	// HasCollected is set if the results include outputs that berth chose by itself.
	HasCollected bool `json:"has_collected,omitempty" cbor:"1,keyasint,omitempty"`
	// LeftOut names the largest outputs that aren't among the results, or is empty if there are none.
	LeftOut string `json:"left_out,omitempty" cbor:"2,keyasint,omitempty" max:"message"`
	// IsIncomplete is set if the user may want the outputs in LeftOut, and hasn't given them up by choosing other
	// results.
	IsIncomplete bool `json:"is_incomplete,omitempty" cbor:"3,keyasint,omitempty"`
	// HasNoFiles is set if the node has searched the whole volume, and found no file that the job made.
	HasNoFiles bool `json:"has_no_files,omitempty" cbor:"216,keyasint,omitempty" since:"2"`
	// Shortfall says why the results may lack files that the user declared as results. It's empty if they have them all.
	Shortfall string `json:"shortfall,omitempty" cbor:"1140,keyasint,omitempty" since:"2" max:"message"`
	// HasAllChosen is set along with IsIncomplete if the results have everything that the user chose, and no model is
	// among the outputs in LeftOut. A download of such results is complete.
	HasAllChosen bool `json:"has_all_chosen,omitempty" cbor:"20,keyasint,omitempty" since:"2"`
}

// FileID returns the ID by which the node knows the volume. It changes with each move.
func (v *Volume) FileID() string { return cmp.Or(v.File, v.ID) }

// BelongsToTask reports whether the volume holds the files of an array's task. That's still so after the task has
// finished, although the volume is detached then.
func (v *Volume) BelongsToTask() bool {
	return v.Array != "" && v.Instance != "" && v.ShowsBackup == ""
}

// IsMoving reports whether the volume is being moved to another node, as opposed to being restored from a backup.
func (v *Volume) IsMoving() bool { return v.Incoming != nil && v.Incoming.Backup == "" }

// PromisedMiB returns how much of the node's storage is set aside for the volume. That's its full size while a run may
// be using it, and otherwise only the space that it actually takes up.
func (v *Volume) PromisedMiB() int64 {
	maybeInUse := v.IdleMiB == 0
	if maybeInUse {
		return v.SizeMiB
	}
	return min(v.IdleMiB, v.SizeMiB)
}

// DefaultStoragePolicy keeps a volume for 45 days after its instance is deleted, which outlasts a vacation.
const DefaultStoragePolicy = "retain:45"

// PolicyWithJob is the policy of a detached volume that's kept until its job is deleted. Users can't choose it.
const PolicyWithJob = "with-job"

// PurgeWarning is how far in advance the deletion of a volume is announced.
const PurgeWarning = 24 * time.Hour

// ReasonVolumeLost means that a volume is missing from its node's disk. It's set on the volume and on any run that's
// waiting for it.
const ReasonVolumeLost = "volume_lost"

// IsLost reports whether the volume has disappeared from its node's disk.
func (v *Volume) IsLost() bool { return v.Reason == ReasonVolumeLost }

// KeepsBackups reports whether the volume has been deleted but its backups are being kept.
func (v *Volume) KeepsBackups() bool { return v.Purging && !v.BackupsKeptUntil.IsZero() }

// IsErased reports whether the volume is being deleted together with its backups.
func (v *Volume) IsErased() bool { return v.Purging && v.BackupsKeptUntil.IsZero() }

// MayHaveData reports whether the volume exists on a disk, or once did.
func (v *Volume) MayHaveData() bool { return v.OnDisk || v.IsLost() }

// ResultsDirName returns the name of the directory for the results of a job's earlier attempt that used a different
// volume. attempt is the job's last attempt on that volume, or 0 if it's unknown.
func ResultsDirName(volume string, attempt int) string {
	if attempt == 0 {
		return "volume-" + volume
	}
	return "attempt-" + strconv.Itoa(attempt)
}

// PurgeTime returns when the storage policy deletes a volume that's detached at detachedAt. atOnce is true if the
// volume should be deleted immediately. Otherwise, a zero time means that it's never deleted.
func PurgeTime(policy string, detachedAt time.Time) (when time.Time, atOnce bool) {
	if policy == "delete" {
		return time.Time{}, true
	}

	suffix, hasDays := strings.CutPrefix(policy, "retain:")
	days, err := strconv.Atoi(suffix)
	if !hasDays || err != nil {
		// The policy sets no deadline, or it's invalid. Data is only deleted if the policy clearly asks for that.
		return time.Time{}, false
	}
	return detachedAt.AddDate(0, 0, days), false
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
	if policy == "" || policy == "retain" || policy == "delete" {
		return nil
	}

	suffix, hasDays := strings.CutPrefix(policy, "retain:")
	days, err := strconv.Atoi(suffix)
	wellFormed := hasDays && err == nil && strconv.Itoa(days) == suffix // no sign or leading zeros
	if !wellFormed || days < 1 || days > MaxRetentionDays {
		return InvalidField("storage_policy",
			"must be retain, delete or retain:DAYS with 1 to %d days (got %.40q)", MaxRetentionDays, policy)
	}
	return nil
}
