package health

import (
	"berth/api"
	"berth/model"
	"berth/model/message"
)

// checkRecovery finds what would prevent a recovery from the backups.
func (f *findings) checkRecovery(v *api.View) {
	switch c := v.Cluster(); {
	case v.IsBucketReadOnly():
		f.add(aboutCluster(model.SeverityError, "bucket_read_only", model.TakeOverCommand),
			message.New("this cluster makes no backups: another copy of it owns bucket %s", c.Bucket.URL).
				Advise("If this copy replaces the other one: `%s`", model.TakeOverCommand))
	case !c.IsKeySaved && !v.IsDemo && len(v.SnapshotTargets()) > 0:
		f.add(aboutCluster(model.SeverityWarning, "key_not_saved", ""),
			message.New("the cluster's key hasn't been saved, and no backup can be read without it").
				Advise("Run berthd save-key FILE on a server, and keep the file outside of the cluster"))
	}
}
