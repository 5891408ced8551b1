package tenancy

import (
	"github.com/spf13/pflag"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/local"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/internal/words"
	"berth/model"
)

// backupSections describes the volume backup settings for "berth admin cluster get".
func backupSections(s *model.BackupSettings) []output.Section {
	interval := "off"
	if s.Interval() > 0 {
		interval = words.Duration(s.Interval())
	}

	label := "Bucket"
	store := "none (nodes back up each other's volumes)"
	if s.Bucket != nil {
		if s.Bucket.IsDirectory() {
			label = "Backup directory"
		}
		store = s.Bucket.URL
		if s.Bucket.IsReadOnly {
			store += " (read-only: owned by another copy of this cluster)"
		}
	}

	trust := ""
	if s.TrustsWorkerDisks {
		trust = "trusted (can move to servers)"
	}

	return []output.Section{
		{Label: "Backup interval", Text: interval},
		{Label: label, Text: store},
		{Label: "Worker volumes", Text: trust},
	}
}

// addBackupFlags adds the backup flags of "berth admin cluster set", which store their values in change.
func addBackupFlags(f *pflag.FlagSet, change *model.UpdateClusterRequest) {
	f.Var(quantity.NumberFlag(&change.BackupIntervalSeconds, "seconds", "off"), "backup-interval",
		"how often to back up in-use volumes, e.g. 6h, or off")
	f.VarPF(quantity.BoolFlag(&change.TrustsWorkerDisks), "trust-worker-volumes", "",
		"let servers mount worker volumes (unsafe if a worker is compromised)").NoOptDefVal = "true"
	f.BoolVar(&change.TakesOverBucket, "take-over", false,
		"take over the bucket or backup directory after a restore (the old cluster stops backing up)")
	f.VarPF(quantity.BoolFlag(&change.IsKeySaved), "key-saved", "",
		"confirm that secret.key is backed up outside the cluster").NoOptDefVal = "true"
	f.Func("bucket", "S3 bucket `URL` for volume backups, or none",
		func(text string) error {
			// Validation is left to completeBucket. If this function returned an error, pflag would quote the URL,
			// which may contain a password.
			change.Bucket = &model.BucketRequest{URL: text}
			return nil
		})
}

// completeBucket validates the value of --bucket and adds the credentials from the environment. b is nil if the flag
// wasn't given.
func completeBucket(env local.Env, b *model.BucketRequest) error {
	if b == nil {
		return nil
	}
	if b.URL == "none" {
		b.URL = ""
		return nil
	}
	if _, _, _, err := model.ParseBucketURL(b.URL); err != nil {
		return err
	}

	b.AccessKey = env.Get("AWS_ACCESS_KEY_ID")
	b.SecretKey = env.Get("AWS_SECRET_ACCESS_KEY")
	if b.AccessKey == "" || b.SecretKey == "" {
		return cli.Usagef("--bucket requires AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to be set").
			Advise("If you use sudo, add -E to preserve environment variables")
	}
	return nil
}
