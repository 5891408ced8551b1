package model

import (
	"net/url"
	"strings"
	"time"
)

// Subject identifies the data that a backup protects against the loss of its node, such as a volume or a job's log.
type Subject struct {
	Kind SubjectKind `json:"kind" cbor:"1,keyasint"`
	ID   string      `json:"id" cbor:"2,keyasint"`
}

// SubjectKind says what kind of data a Subject is, and what its ID refers to.
type SubjectKind string

const (
	// SubjectVolume is a whole volume.
	SubjectVolume SubjectKind = "volume"
	// SubjectLog is the log and metrics summary of a job's finished run. Subject.ID is the run ID.
	SubjectLog SubjectKind = "log"
	// SubjectResults is the $BERTH_RESULTS directory. Subject.ID is the ID of the volume that contains it.
	SubjectResults SubjectKind = "results"
	// SubjectUpload is an uploaded directory.
	SubjectUpload SubjectKind = "upload"
	// SubjectBlob is a blob of a saved or imported image. The ID ends with the blob's digest.
	SubjectBlob SubjectKind = "blob"
)

// VolumeSubject returns the subject for a whole volume.
func VolumeSubject(id string) Subject { return Subject{SubjectVolume, id} }

// Subject returns the subject for the whole volume.
func (v *Volume) Subject() Subject { return VolumeSubject(v.ID) }

// IsDisk reports whether the subject is a whole volume. A volume has a history of backups that share chunks of data.
// All other subjects are backed up as streams, and only their newest backup is kept.
func (s Subject) IsDisk() bool { return s.Kind == SubjectVolume }

// Backup is a point-in-time copy of a subject. It's stored encrypted in a target, which is either another node or the
// cluster's Bucket. A backup is "open" while it's being written.
type Backup struct {
	ID        string      `json:"id" cbor:"1,keyasint"`
	Subject   Subject     `json:"subject" cbor:"2,keyasint"`
	Phase     BackupPhase `json:"phase" cbor:"3,keyasint"`
	CreatedAt time.Time   `json:"created_at" cbor:"4,keyasint" doc:"backup time; everything written before it is included"`
	Target    string      `json:"target,omitempty" cbor:"5,keyasint,omitempty" doc:"ID of the backup node; omitted if the backup is in the cluster's bucket"`
	SizeMiB   int64       `json:"size_mib" cbor:"6,keyasint,omitempty" doc:"volume size"`
	DataMiB   int64       `json:"data_mib" cbor:"7,keyasint,omitempty" doc:"disk space the volume uses once restored"`
	StoredMiB int64       `json:"stored_mib" cbor:"8,keyasint,omitempty" doc:"space used in the backup store, excluding data shared with older backups"`
	Problem   string      `json:"problem,omitempty" cbor:"9,keyasint,omitempty" text:"problem" doc:"corruption found by an integrity check"`

	// Number is a sequence number among the subject's backups. It keeps them in order even if the clock is set back.
	Number uint64 `json:"-" cbor:"14,keyasint"`
	// Base is the ID of a backup whose chunks this open backup can reuse, or empty if there is none.
	Base string `json:"-" cbor:"10,keyasint,omitempty"`
	// From is set if this open backup is a copy of a backup in another target, and holds that backup's ID. If it's
	// empty, the data is read from the subject itself.
	From string `json:"-" cbor:"16,keyasint,omitempty"`
	// CapturedAt is when the subject last matched the backup's contents. Copying to another target preserves it.
	CapturedAt time.Time `json:"-" cbor:"21,keyasint,omitzero"`
	// CompletedAt is when the backup was stored. Copying to another target preserves it.
	CompletedAt time.Time `json:"-" cbor:"20,keyasint,omitzero"`
	// Owner is the user whose quota the backup counts toward.
	Owner string `json:"-" cbor:"17,keyasint,omitempty"`
	// IsOutdated is set if a run or a user may have changed the results directory since the backup.
	IsOutdated bool `json:"-" cbor:"18,keyasint,omitempty"`
	// IsCollected is set if the backup is of results that berth collected by itself.
	IsCollected bool `json:"-" cbor:"1300,keyasint,omitempty"`
	// LeftOut names the largest collected results that were too large for the backup, or is empty if it has them all.
	LeftOut string `json:"-" cbor:"1320,keyasint,omitempty" since:"2"`
	// IsPeriodic is set if a volume's backup was triggered only by the backup interval, not by a request or a stop.
	IsPeriodic bool `json:"-" cbor:"41,keyasint,omitempty"`
	// HasMetrics is set if a log's backup includes a summary of the run's metrics.
	HasMetrics bool `json:"-" cbor:"19,keyasint,omitempty"`
	// Head identifies a complete backup's data in its store. It's empty if the node had nothing to back up.
	Head string `json:"-" cbor:"11,keyasint,omitempty"`

	// IsWithdrawn is set when the volume is transferred to another user, and hides the backup from that user. A
	// withdrawn backup of a whole volume still belongs to Owner.
	IsWithdrawn bool `json:"-" cbor:"15,keyasint,omitempty"`
	// VolumeName is the volume's name before the transfer, which Owner uses to find a withdrawn backup.
	VolumeName string `json:"-" cbor:"210,keyasint,omitempty"`
	// ExpiresAt is when a withdrawn backup is deleted. It's zero if this was the volume's newest backup at the time of
	// the transfer.
	ExpiresAt time.Time `json:"-" cbor:"211,keyasint,omitzero"`

	// IsFromWorker is set if the volume was on a worker. Servers only mount such a volume if
	// BackupSettings.TrustsWorkerDisks allows it.
	IsFromWorker bool         `json:"-" cbor:"12,keyasint,omitempty"`
	Origin       BackupOrigin `json:"-" cbor:"13,keyasint,omitzero"`

	// The API fills in these fields in responses.
	IsUnreachable bool `json:"is_unreachable,omitempty" cbor:"-" doc:"whether the backup node is unreachable"`
	IsOfDetached  bool `json:"is_of_detached,omitempty" cbor:"-" doc:"whether the instance was deleted or now uses a different volume"`
}

// BackupOrigin records the instance settings that are needed to browse a backup's files, and to prioritize the backup
// when space is short.
type BackupOrigin struct {
	Kind        RunKind `json:"kind,omitempty" cbor:"1,keyasint,omitempty"`
	Image       string  `json:"image,omitempty" cbor:"2,keyasint,omitempty"`
	ImageDigest string  `json:"image_digest,omitempty" cbor:"3,keyasint,omitempty"`
	VolumePath  string  `json:"volume_path,omitempty" cbor:"4,keyasint,omitempty"`
	// ServesModels is set if the instance was a service with Spec.Models.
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
func (b *Backup) IsUsable() bool {
	return b.Phase == BackupComplete && b.Problem == "" && !b.IsWithdrawn
}

// HasData reports whether the backup is complete and not empty.
func (b *Backup) HasData() bool { return b.Phase == BackupComplete && b.Head != "" }

// ReadsDisk reports whether an open backup reads a whole volume directly from the volume's node, rather than copying
// another backup.
func (b *Backup) ReadsDisk() bool { return b.Subject.IsDisk() && b.From == "" }

const (
	DefaultBackupInterval = time.Hour
	MinBackupInterval     = 10 * time.Minute
	// BackupRetention is how long a backup is kept after a newer one is made or its volume is deleted.
	BackupRetention = 7 * 24 * time.Hour
)

// LatestBackup can be used in place of a backup ID to request the newest usable backup.
const LatestBackup = "latest"

// RestoreVolumeRequest restores an instance's volume from a backup.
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

// BackupSettings are the cluster's settings for backing up and moving volumes.
type BackupSettings struct {
	IntervalSeconds   *int64  `json:"backup_interval_seconds,omitempty" cbor:"1,keyasint,omitempty" doc:"backup interval for volumes in use; 0 to disable automatic backups (default: 1 hour)"`
	Bucket            *Bucket `json:"bucket,omitempty" cbor:"2,keyasint,omitempty" doc:"bucket for volume backups; if omitted, backups are stored on other nodes"`
	TrustsWorkerDisks bool    `json:"trust_worker_volumes,omitempty" cbor:"3,keyasint,omitempty" doc:"whether servers mount volumes that come from workers, which exposes a server's kernel to a compromised worker"`
	IsKeySaved        bool    `json:"key_saved,omitempty" cbor:"710,keyasint,omitempty" doc:"whether an admin has saved secret.key outside the cluster"`
	// LastClaim is the ID of the cluster's latest BucketClaim, which marks a bucket as owned by this cluster. It lets
	// the cluster return to a bucket it used before.
	LastClaim string `json:"-" cbor:"711,keyasint,omitempty"`
}

// Interval returns how long to wait after one backup of an in-use volume finishes before starting the next. It returns
// 0 if automatic backups are off.
func (s *BackupSettings) Interval() time.Duration {
	if s.IntervalSeconds == nil {
		return DefaultBackupInterval
	}
	return time.Duration(*s.IntervalSeconds) * time.Second
}

// Bucket is the cluster's own backup store: either an S3 bucket and its credentials, or the directory that backups.dir
// points to on the servers.
type Bucket struct {
	URL        string       `json:"url" cbor:"1,keyasint" doc:"bucket URL (https://HOST/BUCKET[/PREFIX]), or the path of the backup directory"`
	AccessKey  string       `json:"-" cbor:"2,keyasint,omitempty"`
	SecretKey  SealedSecret `json:"-" cbor:"3,keyasint,omitzero"`
	Claim      BucketClaim  `json:"-" cbor:"710,keyasint,omitzero"`
	IsReadOnly bool         `json:"read_only,omitempty" cbor:"711,keyasint,omitempty" doc:"whether backups are paused because another copy of the cluster owns the bucket"`
}

// IsDirectory reports whether the store is a directory on the servers. URL is then its absolute path.
func (b *Bucket) IsDirectory() bool { return strings.HasPrefix(b.URL, "/") }

// Describe returns a description of the store for use in messages.
func (b *Bucket) Describe() string {
	if b.IsDirectory() {
		return "backup directory " + b.URL
	}
	return "bucket " + b.URL
}

// BucketRequest sets the cluster's backup bucket.
type BucketRequest struct {
	URL       string `json:"url" doc:"https://HOST/BUCKET or https://HOST/BUCKET/PREFIX; empty to store backups on other nodes"`
	AccessKey string `json:"access_key,omitempty"`
	SecretKey string `json:"secret_key,omitempty"`
}

// ParseBucketURL splits Bucket.URL into its parts. prefix has no leading or trailing slash, and may be empty.
func ParseBucketURL(text string) (server *url.URL, bucket, prefix string, err error) {
	if strings.HasPrefix(text, "/") {
		return nil, "", "", InvalidField("bucket",
			"must be a URL. To back up to a directory, set backups.dir in berthd.toml")
	}

	// The error doesn't quote the URL, because it may contain a password.
	invalid := InvalidField("bucket", "must be https://HOST/BUCKET or https://HOST/BUCKET/PREFIX, without credentials")

	u, err := url.Parse(text)
	if err != nil || len(text) > MaxText {
		return nil, "", "", invalid
	}

	isHTTP := u.Scheme == "https" || u.Scheme == "http"
	if !isHTTP || u.Host == "" || u.User != nil || u.RawQuery != "" {
		return nil, "", "", invalid
	}

	bucket, prefix, _ = strings.Cut(strings.Trim(u.Path, "/"), "/")
	if bucket == "" {
		return nil, "", "", invalid
	}
	return &url.URL{Scheme: u.Scheme, Host: u.Host}, bucket, prefix, nil
}

// StorageForRuns returns how much of a node's free disk space is available to runs, in MiB: nine tenths. The remaining
// tenth is reserved for other nodes' backups, so that volumes can't crowd them out.
func StorageForRuns(mib int64) int64 { return mib / 10 * 9 }

// BackupReserveMiB returns the space that StorageForRuns held back for backups. StorageMiB is the other nine tenths.
func (f *NodeFacts) BackupReserveMiB() int64 { return f.StorageMiB / 9 }
