package simrack

import (
	"context"
	"strings"
	"testing"
	"time"

	"berth/runtime"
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

// The job was still running when its node died, so only the backup of its whole volume has the results.
func TestAdviceLeadsToTheResultsOfALostJob(t *testing.T) {
	tier.Gate(t)
	train := func(ctx context.Context, spec runtime.Spec) int {
		if writeResult(HostPath(spec, runtime.ResultsPath), "epoch-1.pt=w") != nil {
			return 1
		}
		<-ctx.Done()
		return 0
	}

	Run(t, Config{Servers: 1, Workers: 2, Programs: map[string]Program{"train": train}}, func(t *testing.T, r *Rack) {
		root, worker := r.Hosts[0], r.Hosts[1]
		submit(root.User, "train", "--on", worker.Name, "--", "train")
		root.AwaitRunning("train", 1)
		time.Sleep(time.Second)
		root.do("volume backup train")
		r.PowerOff(worker)
		settle()
		root.do("admin node fence --yes " + worker.Name)
		root.do("admin node remove --yes --lose-volumes " + worker.Name)

		refusal, _ := root.TryBerth(t.Context(), "job", "results", "train", "-")
		_, advice, found := strings.Cut(refusal, "berth ls ")
		if !found {
			t.Fatalf("no advice in %q", refusal)
		}
		wantResponse(t, root.do("ls "+advice), "epoch-1.pt")
	})
}
