package model

import (
	"time"

	"berth/internal/words"
)

// Failover records that a service left a dead node and continued from a backup.
type Failover struct {
	At         time.Time `json:"at" cbor:"1,keyasint" doc:"when the service moved"`
	From       string    `json:"from" cbor:"2,keyasint" doc:"name of the node that it left"`
	BackupAt   time.Time `json:"backup_at" cbor:"3,keyasint" doc:"when the backup that it continued from was taken"`
	OldVolume  string    `json:"old_volume" cbor:"4,keyasint" doc:"ID of the volume that it left behind"`
	IsComplete bool      `json:"complete,omitempty" cbor:"5,keyasint,omitempty" doc:"whether the old volume hadn't changed since the backup"`
}

// DescribeBackup says how old the backup was when the service moved, and whether that cost any changes.
func (f Failover) DescribeBackup() string {
	text := "a backup that was " + words.RoughDuration(f.At.Sub(f.BackupAt)) + " old"
	if f.IsComplete {
		return text + " (nothing had changed since)"
	}
	return text + " (changes after " + words.Time(f.BackupAt) + " aren't included)"
}
