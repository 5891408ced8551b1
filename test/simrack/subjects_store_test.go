package simrack

import (
	"testing"
	"time"

	"berth/test/support/tier"
)

// The bucket's server is restored from its own backup, or an older copy of the backup disk is mounted.
func TestBackupsThatTheStoreHasLostAreMadeAgain(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	for name, whileOff := range map[string]bool{"while berthd runs": false, "while berthd is stopped": true} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Servers: 1, Programs: disasterPrograms}, func(t *testing.T, r *Rack) {
				root := r.Hosts[0]
				root.Berth("admin", "cluster", "set", "--bucket", BucketURL)
				settle()
				older := r.Bucket.Objects()
				check := createBelongings(t, root.User)
				settle()

				if whileOff {
					r.Kill(root)
				}
				r.Bucket.Delete("")
				for name, data := range older {
					r.Bucket.Put(name, data)
				}
				if whileOff {
					root.Start()
				}
				time.Sleep(6 * time.Minute) // a volume is due five minutes after its stop

				check(restoreFromEarlierSnapshot(r, func() {}).User)
			})
		})
	}
}

func TestFailedBackupsAreRetriedWhenTheStoreIsBack(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Programs: scoring}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		root.Berth("admin", "cluster", "set", "--bucket", BucketURL)
		settle()

		r.Bucket.SetDown(true)
		submit(root.User, "train", "--", "score", "0.5")
		time.Sleep(25 * time.Minute) // two failures, after which the next retry is 20 minutes away
		wantOutput(t, root.User, "status", "overdue", true)

		r.Bucket.SetDown(false)
		time.Sleep(3 * time.Minute)
		wantOutput(t, root.User, "get train", "results backed up", true)
	})
}
