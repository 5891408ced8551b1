package health

import (
	"berth/api"
	"berth/internal/message"
	"berth/model"
)

// checkRecovery warns about problems that would prevent recovering from backups.
func (f *findings) checkRecovery(v *api.View) {
	c := v.Cluster()
	switch {
	case v.IsBucketReadOnly():
		f.add(aboutCluster(model.SeverityError, "bucket_read_only", model.TakeOverCommand),
			message.New("backups are paused: another copy of this cluster owns %s", c.Bucket.Describe()).
				Advise("To take it over (only if this cluster replaces the other one): `%s`", model.TakeOverCommand))
	case !c.IsKeySaved && !v.IsDemo && len(v.SnapshotTargets()) > 0:
		f.add(aboutCluster(model.SeverityWarning, "key_not_saved", ""),
			message.New("the cluster key hasn't been saved, and backups can't be restored without it").
				Advise("Run berthd save-key FILE on a server, and store the file outside the cluster"))
	}
}
