package model

import (
	"net/url"
	"strings"
	"time"
)

// Subject is something that must outlive its node.
type Subject struct {
	Kind SubjectKind `json:"kind" cbor:"1,keyasint"`
	ID   string      `json:"id" cbor:"2,keyasint"`
}

// SubjectKind says what a Subject is, and what its id names.
type SubjectKind string

const (
	SubjectVolume  SubjectKind = "volume"
	SubjectLog     SubjectKind = "log"     // of a job's finished run, with the summary of its metrics; the id is the run's
	SubjectResults SubjectKind = "results" // the directory $BERTH_RESULTS; the id is the volume's
	SubjectUpload  SubjectKind = "upload"
	SubjectBlob    SubjectKind = "blob" // of a saved or imported image; the id ends with the blob's digest
)

// VolumeSubject returns the subject for a whole volume.
func VolumeSubject(id string) Subject { return Subject{SubjectVolume, id} }

// Subject returns the subject for the whole volume.
func (v *Volume) Subject() Subject { return VolumeSubject(v.ID) }

// IsDisk reports whether the backups of a subject share chunks and form a history. All other subjects are streams, of
// which only the newest backup stays.
func (s Subject) IsDisk() bool { return s.Kind == SubjectVolume }

// Backup is the content of a subject at one moment, stored encrypted outside of the subject's node.
type Backup struct {
	ID        string      `json:"id" cbor:"1,keyasint"`
	Subject   Subject     `json:"subject" cbor:"2,keyasint"`
	Phase     BackupPhase `json:"phase" cbor:"3,keyasint"`
	CreatedAt time.Time   `json:"created_at" cbor:"4,keyasint" doc:"backup time; everything written before it is included"`
	Target    string      `json:"target,omitempty" cbor:"5,keyasint,omitempty" doc:"ID of the backup node; omitted if the backup is in the cluster's bucket"`
	SizeMiB   int64       `json:"size_mib" cbor:"6,keyasint,omitempty" doc:"volume size"`
	DataMiB   int64       `json:"data_mib" cbor:"7,keyasint,omitempty" doc:"disk space the volume uses once restored"`
	StoredMiB int64       `json:"stored_mib" cbor:"8,keyasint,omitempty" doc:"space used in the backup store, excluding data shared with older backups"`
	Problem   string      `json:"problem,omitempty" cbor:"9,keyasint,omitempty" doc:"corruption found by an integrity check"`
	// Number orders the backups of a subject, even if the clock was set back.
	Number uint64 `json:"-" cbor:"14,keyasint"`
	// Base is the id of the backup whose stored chunks an open backup may share; empty: none.
	Base string `json:"-" cbor:"10,keyasint,omitempty"`
	// From is the id of the backup in another target that an open backup copies; empty: the original is read.
	From string `json:"-" cbor:"16,keyasint,omitempty"`
	// CapturedAt is when the original had the content of the backup. A copy in another target has the same time.
	CapturedAt time.Time `json:"-" cbor:"21,keyasint,omitzero"`
	// CompletedAt is when the backup was stored. A copy in another target has the same time.
	CompletedAt time.Time `json:"-" cbor:"20,keyasint,omitzero"`
	// Owner is the person for whose quota the backup counts.
	Owner string `json:"-" cbor:"17,keyasint,omitempty"`
	// IsOutdated says that a run or a user may have changed the results since.
	IsOutdated bool `json:"-" cbor:"18,keyasint,omitempty"`
	// IsPeriodic says that only the backup interval caused this backup of an instance's volume, and no request or stop.
	IsPeriodic bool `json:"-" cbor:"41,keyasint,omitempty"`
	// HasMetrics says that the backup of a log has a summary of the run's metrics.
	HasMetrics bool `json:"-" cbor:"19,keyasint,omitempty"`
	// Head identifies the data of a complete backup in its store; empty: the node had nothing to back up.
	Head string `json:"-" cbor:"11,keyasint,omitempty"`
	// IsWithdrawn hides the backup from a new owner of the volume. A withdrawn backup of a whole volume belongs to Owner.
	IsWithdrawn bool `json:"-" cbor:"15,keyasint,omitempty"`
	// VolumeName is the name by which Owner finds a withdrawn backup: that of the volume before the transfer.
	VolumeName string `json:"-" cbor:"210,keyasint,omitempty"`
	// ExpiresAt is when a withdrawn backup is deleted. It's zero if the volume had no newer backup at the transfer.
	ExpiresAt time.Time `json:"-" cbor:"211,keyasint,omitzero"`
	// IsFromWorker says that the volume was on a worker: see BackupSettings.TrustsWorkerDisks.
	IsFromWorker bool         `json:"-" cbor:"12,keyasint,omitempty"`
	Origin       BackupOrigin `json:"-" cbor:"13,keyasint,omitzero"`
	// The API fills these fields in answers:
	IsUnreachable bool `json:"is_unreachable,omitempty" cbor:"-" doc:"whether the backup node is unreachable"`
	IsOfDetached  bool `json:"is_of_detached,omitempty" cbor:"-" doc:"whether the instance was deleted or now uses a different volume"`
}

// BackupOrigin has the settings of the instance that are needed to show the files of a backup, and to rank it when
// space is short.
type BackupOrigin struct {
	Kind        RunKind `json:"kind,omitempty" cbor:"1,keyasint,omitempty"`
	Image       string  `json:"image,omitempty" cbor:"2,keyasint,omitempty"`
	ImageDigest string  `json:"image_digest,omitempty" cbor:"3,keyasint,omitempty"`
	VolumePath  string  `json:"volume_path,omitempty" cbor:"4,keyasint,omitempty"`
	// ServesModels says that the instance was a service with Spec.Models.
	ServesModels bool `json:"serves_models,omitempty" cbor:"5,keyasint,omitempty"`
}

// BackupPhase is a stage in the life of a backup.
type BackupPhase string

const (
	BackupOpen     BackupPhase = "open" // the backup is being written
	BackupComplete BackupPhase = "complete"
	BackupDeleting BackupPhase = "deleting"
)

// IsUsable reports whether the backup is complete, not withdrawn, and without known damage.
func (c *Backup) IsUsable() bool {
	return c.Phase == BackupComplete && c.Problem == "" && !c.IsWithdrawn
}

// HasData reports whether the backup is complete and not empty.
func (c *Backup) HasData() bool { return c.Phase == BackupComplete && c.Head != "" }

// ReadsDisk reports whether an open backup reads a volume on its node.
func (c *Backup) ReadsDisk() bool { return c.Subject.IsDisk() && c.From == "" }

const (
	DefaultBackupInterval = time.Hour
	MinBackupInterval     = 10 * time.Minute
	// BackupRetention is how long a backup is kept after the next backup, or after the deletion of its volume.
	BackupRetention = 7 * 24 * time.Hour
)

// LatestBackup names the newest usable backup in requests.
const LatestBackup = "latest"

// RestoreVolumeRequest lets an instance go on from a backup.
type RestoreVolumeRequest struct {
	Backup string `json:"backup,omitempty" doc:"backup ID (default: the newest usable backup, preferring reachable ones)"`
}

// BackupCounts counts the volumes that have a backup or should get one.
type BackupCounts struct {
	Current  int       `json:"current" doc:"volumes with an up-to-date backup"`
	Changed  int       `json:"changed" doc:"volumes used since their last backup"`
	Missing  int       `json:"missing" doc:"volumes without a usable backup"`
	OldestAt time.Time `json:"oldest_at,omitzero" doc:"when the most out-of-date volume was last backed up"`
}

// BackupSettings are the settings of the cluster for backups and moves of volumes.
type BackupSettings struct {
	IntervalSeconds   *int64  `json:"backup_interval_seconds,omitempty" cbor:"1,keyasint,omitempty" doc:"backup interval for volumes in use; 0 to disable automatic backups (default: 1 hour)"`
	Bucket            *Bucket `json:"bucket,omitempty" cbor:"2,keyasint,omitempty" doc:"bucket for volume backups; if omitted, backups are stored on other nodes"`
	TrustsWorkerDisks bool    `json:"trust_worker_volumes,omitempty" cbor:"3,keyasint,omitempty" doc:"whether servers mount volumes that come from workers, which exposes a server's kernel to a compromised worker"`
	IsKeySaved        bool    `json:"key_saved,omitempty" cbor:"710,keyasint,omitempty" doc:"whether an admin has saved secret.key outside the cluster"`
	// LastClaim is the id of the cluster's latest BucketClaim, with which it can return to a bucket that it has left.
	LastClaim string `json:"-" cbor:"711,keyasint,omitempty"`
}

// Interval returns the time from the end of a backup of a volume in use to the start of the next. It returns
// 0 if automatic backups are off.
func (s *BackupSettings) Interval() time.Duration {
	if s.IntervalSeconds == nil {
		return DefaultBackupInterval
	}
	return time.Duration(*s.IntervalSeconds) * time.Second
}

// Bucket is the cluster's own backup store: an S3 bucket with its login, or the directory that backups.dir names on its servers.
type Bucket struct {
	URL        string       `json:"url" cbor:"1,keyasint" doc:"bucket URL (https://HOST/BUCKET[/PREFIX]), or the path of the backup directory"`
	AccessKey  string       `json:"-" cbor:"2,keyasint,omitempty"`
	SecretKey  SealedSecret `json:"-" cbor:"3,keyasint,omitzero"`
	Claim      BucketClaim  `json:"-" cbor:"710,keyasint,omitzero"`
	IsReadOnly bool         `json:"read_only,omitempty" cbor:"711,keyasint,omitempty" doc:"whether backups are paused because another copy of the cluster owns the bucket"`
}

// IsDirectory reports whether the store is a directory on the servers. URL is then its absolute path.
func (b *Bucket) IsDirectory() bool { return strings.HasPrefix(b.URL, "/") }

// Describe names the store in a message.
func (b *Bucket) Describe() string {
	if b.IsDirectory() {
		return "backup directory " + b.URL
	}
	return "bucket " + b.URL
}

// BucketRequest sets the bucket of the cluster.
type BucketRequest struct {
	URL       string `json:"url" doc:"https://HOST/BUCKET or https://HOST/BUCKET/PREFIX; empty to store backups on other nodes"`
	AccessKey string `json:"access_key,omitempty"`
	SecretKey string `json:"secret_key,omitempty"`
}

// ParseBucketURL returns the parts of Bucket.URL. prefix has no slash at its ends, and may be empty.
func ParseBucketURL(text string) (server *url.URL, bucket, prefix string, err error) {
	u, err := url.Parse(text)
	if err == nil && len(text) <= MaxText && (u.Scheme == "https" || u.Scheme == "http") && u.Host != "" && u.User == nil && u.RawQuery == "" {
		if bucket, prefix, _ = strings.Cut(strings.Trim(u.Path, "/"), "/"); bucket != "" {
			return &url.URL{Scheme: u.Scheme, Host: u.Host}, bucket, prefix, nil
		}
	}
	if strings.HasPrefix(text, "/") {
		return nil, "", "", InvalidField("bucket", "must be a URL. To back up to a directory, set backups.dir in berthd.toml")
	}
	// The text isn't repeated, because it may contain a password.
	return nil, "", "", InvalidField("bucket", "must be https://HOST/BUCKET or https://HOST/BUCKET/PREFIX, without credentials")
}

// StorageForRuns returns the part of a node's free disk space that it offers to runs, in MiB. The remaining tenth is
// reserved for the backups of other nodes, so that no volume can keep them out.
func StorageForRuns(mib int64) int64 { return mib / 10 * 9 }

// BackupReserveMiB returns the space that a node has for backups in addition to StorageMiB; see StorageForRuns.
func (f *NodeFacts) BackupReserveMiB() int64 { return f.StorageMiB / 9 }
