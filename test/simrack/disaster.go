package simrack

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"berth/agent"
	"berth/backupstore"
	"berth/cluster"
	"berth/cluster/recovery"
	"berth/test/support/membucket"
)

// BucketURL is a bucket in Rack.Bucket, for berth admin cluster set --bucket. Other buckets and prefixes work too.
const BucketURL = "https://s3.example.com/lab"

// SnapshotDelay is the longest it takes for a change to reach a stored snapshot.
const SnapshotDelay = 31 * time.Second

// newBucket returns a fake server that receives all bucket requests for the duration of the test.
func newBucket(t *testing.T) *membucket.Server {
	t.Setenv("AWS_ACCESS_KEY_ID", "access")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")

	server := &membucket.Server{}
	old := backupstore.BucketTransport
	backupstore.BucketTransport = server
	t.Cleanup(func() { backupstore.BucketTransport = old })
	return server
}

// Key returns the content of a server's secret.key.
func (h *Host) Key() []byte {
	key, err := os.ReadFile(filepath.Join(h.Dir, "secret.key"))
	h.rack.Must(err)
	return key
}

// BackupsDir returns the directory where a backup node stores backups.
func (h *Host) BackupsDir() string { return agent.BackupsDir(h.Dir) }

// TryRestore runs the equivalent of berthd restore on a stopped host. It fills in the options that identify the host
// and the store.
func (h *Host) TryRestore(store string, o recovery.Options) error {
	h.connect()
	source, err := recovery.OpenSource(store)
	if err != nil {
		return err
	}

	o.Dir = h.Dir
	o.BackupsDir = h.BackupsDir()
	o.Name = h.Name
	o.Log = h.log
	o.Source = source
	_, err = recovery.Restore(h.rack.t.Context(), o)
	return err
}

// Restore runs berthd restore, starts berthd, and waits until the host is ready. Unless o.Wait is set, it also waits
// until the recovery stops waiting for the other nodes, which get one second.
func (h *Host) Restore(store string, o recovery.Options) {
	h.rack.t.Helper()
	h.Stop()
	h.rack.Must(h.TryRestore(store, o))
	h.Start()

	h.rack.Within(time.Minute, h.checkReady(h))
	h.rack.Within(time.Minute, func(context.Context) error {
		if o.Wait == 0 && h.process.current.Load().Server.View().Cluster().Recovery.WaitSeconds > 0 {
			return errors.New("the recovery still waits for nodes")
		}
		return nil
	})
}

// Connect runs the equivalent of berthd connect.
func (h *Host) Connect(server *Host) {
	h.rack.t.Helper()
	h.rack.Within(time.Minute, func(ctx context.Context) error {
		_, err := cluster.Connect(ctx, h.Dir, []string{server.Address()})
		return err
	})
}

// LoseAllNodes powers off all hosts, restores the cluster from BucketURL on a new host, and returns that host. Changes
// made during the last SnapshotDelay may be missing.
func (r *Rack) LoseAllNodes() *Host {
	r.t.Helper()
	key := r.Leader().Key()

	poweredOn := slices.DeleteFunc(slices.Clone(r.Hosts), func(h *Host) bool { return !h.isOn })
	r.PowerOff(poweredOn...)

	h := r.AddHost()
	h.Restore(BucketURL, recovery.Options{Key: key, TakeOver: true, TrustBackups: true})
	return h
}

// At returns a User that sends the same person's requests to h. It doesn't work for root.
func (u *User) At(h *Host) *User { return h.newUser(apiPort, u.options.Token) }
