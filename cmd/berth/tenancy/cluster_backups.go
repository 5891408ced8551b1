package tenancy

import (
	"os"

	"github.com/spf13/pflag"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/internal/words"
	"berth/model"
)

const keepKeyNote = "No backup can be read without the cluster's key. Run berthd save-key FILE on a server, and keep the file outside of the cluster."

func backupSections(s *model.BackupSettings) []output.Section {
	interval, store, trust := "off", "none: nodes keep the backups of each other's volumes", ""
	if s.Interval() > 0 {
		interval = words.Duration(s.Interval())
	}
	if s.Bucket != nil {
		store = s.Bucket.URL
		if s.Bucket.IsReadOnly {
			store += " (read-only: another copy of this cluster owns it)"
		}
	}
	if s.TrustsWorkerDisks {
		trust = "trusted: they may move to servers"
	}
	return []output.Section{{Label: "Backup interval", Text: interval}, {Label: "Bucket", Text: store}, {Label: "Worker volumes", Text: trust}}
}

func addBackupFlags(f *pflag.FlagSet, change *model.UpdateClusterRequest) {
	f.Var(quantity.NumberFlag(&change.BackupIntervalSeconds, "seconds", "off"), "backup-interval", "time between two backups of a volume in use, such as 6h, or off")
	f.VarPF(quantity.BoolFlag(&change.TrustsWorkerDisks), "trust-worker-volumes", "",
		"let volumes go from workers to servers, although an intruder on a worker could then attack the kernel of a server").NoOptDefVal = "true"
	f.BoolVar(&change.TakesOverBucket, "take-over", false, "become the owner of the bucket after a restore: the former owner stops making backups")
	f.VarPF(quantity.BoolFlag(&change.IsKeySaved), "key-saved", "", "confirm that you keep secret.key outside of the cluster; berthd save-key does this too").NoOptDefVal = "true"
	f.Func("bucket", "`URL` of the S3 bucket for the backups of volumes, or none; the login is in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
		func(text string) error {
			change.Bucket = &model.BucketRequest{URL: text}
			return nil // the error of a flag would repeat the text, which may contain a password
		})
}

// completeBucket checks the value of --bucket, and adds the login. b may be nil.
func completeBucket(b *model.BucketRequest) error {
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
	if b.AccessKey, b.SecretKey = os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY"); b.AccessKey == "" || b.SecretKey == "" {
		return cli.Usagef("--bucket needs the login in the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; sudo passes them on only with -E")
	}
	return nil
}
