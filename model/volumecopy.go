package model

import (
	"net/url"
	"strings"
	"time"
)

// Copy is the content of a volume at one moment, stored encrypted outside of the volume's node. It belongs to the owner
// of the volume.
type Copy struct {
	ID        string    `json:"id" cbor:"1,keyasint"`
	Volume    string    `json:"volume" cbor:"2,keyasint"`
	Phase     CopyPhase `json:"phase" cbor:"3,keyasint"`
	CreatedAt time.Time `json:"created_at" cbor:"4,keyasint" doc:"the copy has everything that was saved before this time"`
	Keeper    string    `json:"keeper,omitempty" cbor:"5,keyasint,omitempty" doc:"id of the node that stores the copy; absent: the bucket of the cluster"`
	SizeMiB   int64     `json:"size_mib" cbor:"6,keyasint" doc:"size of the volume"`
	DataMiB   int64     `json:"data_mib" cbor:"7,keyasint,omitempty" doc:"space that the volume occupies after a restore"`
	StoredMiB int64     `json:"stored_mib" cbor:"8,keyasint,omitempty" doc:"space in the store, without the data shared with older copies"`
	Problem   string    `json:"problem,omitempty" cbor:"9,keyasint,omitempty" doc:"damage that a check has found"`
	// Number orders the copies of a volume, even if the clock was set back.
	Number uint64 `json:"-" cbor:"14,keyasint"`
	// Base is the id of the copy whose stored chunks an open copy may share; empty: none.
	Base string `json:"-" cbor:"10,keyasint,omitempty"`
	// Sum is the SHA-256 sum, in hex, that identifies the content of a complete copy.
	Sum string `json:"-" cbor:"11,keyasint,omitempty"`
	// IsWithdrawn hides the copy from a new owner of the volume. The copy is deleted as soon as no restore needs it.
	IsWithdrawn bool `json:"-" cbor:"15,keyasint,omitempty"`
	// IsFromWorker says that the volume was on a worker: see CopySettings.TrustsWorkerDisks.
	IsFromWorker bool       `json:"-" cbor:"12,keyasint,omitempty"`
	Origin       CopyOrigin `json:"-" cbor:"13,keyasint,omitzero"`
	// The API fills these fields in answers:
	IsUnreachable bool `json:"is_unreachable,omitempty" cbor:"-" doc:"the keeper is unreachable"`
	IsOfDetached  bool `json:"is_of_detached,omitempty" cbor:"-" doc:"the instance was deleted or got another volume"`
}

// CopyOrigin has the settings of the instance that are needed to show the files of a copy.
type CopyOrigin struct {
	Kind        RunKind `json:"kind,omitempty" cbor:"1,keyasint,omitempty"`
	Image       string  `json:"image,omitempty" cbor:"2,keyasint,omitempty"`
	ImageDigest string  `json:"image_digest,omitempty" cbor:"3,keyasint,omitempty"`
	VolumePath  string  `json:"volume_path,omitempty" cbor:"4,keyasint,omitempty"`
}

// CopyPhase is a stage in the life of a copy.
type CopyPhase string

const (
	CopyOpen     CopyPhase = "open" // the copy is being written
	CopyComplete CopyPhase = "complete"
	CopyDeleting CopyPhase = "deleting"
	CopyFailed   CopyPhase = "failed" // only for an OutputCopy, until the next attempt
)

// IsUsable reports whether the copy is complete, not withdrawn, and without known damage.
func (c *Copy) IsUsable() bool { return c.Phase == CopyComplete && c.Problem == "" && !c.IsWithdrawn }

const (
	DefaultCopyInterval = 24 * time.Hour
	MinCopyInterval     = 10 * time.Minute
	// CopyRetention is how long a copy is kept after the next copy. The newest copy of a volume stays as long as the volume.
	CopyRetention = 7 * 24 * time.Hour
)

// LatestCopy names the newest usable copy in requests.
const LatestCopy = "latest"

// RestoreVolumeRequest lets an instance go on from a copy.
type RestoreVolumeRequest struct {
	Copy string `json:"copy,omitempty" doc:"id; default: the newest usable copy, if possible one in a reachable store"`
}

// CopyCounts counts the volumes that have a copy or should get one.
type CopyCounts struct {
	Current  int       `json:"current" doc:"volumes whose last copy has all their files"`
	Changed  int       `json:"changed" doc:"volumes that were used since their last copy"`
	Missing  int       `json:"missing" doc:"volumes without a usable copy"`
	OldestAt time.Time `json:"oldest_at,omitzero" doc:"time of the oldest of the last copies of the changed volumes"`
}

// CopySettings are the settings of the cluster for copies and moves of volumes.
type CopySettings struct {
	IntervalSeconds   *int64  `json:"copy_interval_seconds,omitempty" cbor:"1,keyasint,omitempty" doc:"time between two copies of a volume in use; 0: no automatic copies; absent: a day"`
	Bucket            *Bucket `json:"bucket,omitempty" cbor:"2,keyasint,omitempty" doc:"stores the copies of volumes; absent: other nodes store them"`
	TrustsWorkerDisks bool    `json:"trust_worker_volumes,omitempty" cbor:"3,keyasint,omitempty" doc:"servers mount volumes that come from workers; a worker under attack could then attack the kernel of a server"`
}

// Interval returns the time between two copies of a volume in use; 0: no automatic copies.
func (s *CopySettings) Interval() time.Duration {
	if s.IntervalSeconds == nil {
		return DefaultCopyInterval
	}
	return time.Duration(*s.IntervalSeconds) * time.Second
}

// Bucket is an S3 bucket with its login.
type Bucket struct {
	URL       string       `json:"url" cbor:"1,keyasint" doc:"https://HOST/BUCKET or https://HOST/BUCKET/PREFIX"`
	AccessKey string       `json:"-" cbor:"2,keyasint,omitempty"`
	SecretKey SealedSecret `json:"-" cbor:"3,keyasint,omitzero"`
}

// BucketRequest sets the bucket of the cluster.
type BucketRequest struct {
	URL       string `json:"url" doc:"https://HOST/BUCKET or https://HOST/BUCKET/PREFIX; empty: other nodes store the copies"`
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
	// The text isn't repeated, because it may contain a password.
	return nil, "", "", InvalidField("bucket", "must have the form https://HOST/BUCKET or https://HOST/BUCKET/PREFIX, without a login")
}
