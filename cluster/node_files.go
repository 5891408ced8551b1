package cluster

import (
	"path/filepath"

	"berth/cluster/trust"
	"berth/internal/durablefile"
)

// nodeFiles has the content of the new files of a host that a server has allowed to join the cluster.
type nodeFiles struct {
	dir       string
	identity  *trust.Identity
	keys      []byte // content of secret.key; empty on a worker
	joinState JoinState
	movedTo   string // folder with the old files, after the first of rejoinSteps
}

// newNodeFiles returns the files of a host with the configured address.
func (j *JoinConfig) newNodeFiles(old *trust.Identity, answer *joinAnswer, wasJoined bool) (*nodeFiles, error) {
	files, err := newNodeFiles(j.Dir, old, answer, wasJoined)
	if err == nil {
		files.joinState.Address, err = j.address(files.joinState.Role)
	}
	return files, err
}

// newNodeFiles combines the key of the host with the answer of a server. A server that was a member of the cluster
// before gets a new id in Raft: it starts without its old log, so it must not vote under its old id.
func newNodeFiles(dir string, old *trust.Identity, answer *joinAnswer, wasJoined bool) (*nodeFiles, error) {
	identity, err := trust.NewIdentity(old.Key(), answer.Chain)
	if err != nil {
		return nil, err
	}
	peer := identity.Peer()
	m := JoinState{Role: peer.Role, Joined: true, Servers: answer.Servers, ServerAddresses: answer.ServerAddresses}
	if wasJoined && peer.Role == trust.Server {
		m.RaftID = newRaftID(peer.Node)
	}
	m.RaftGroup, err = trust.RaftGroupOf(identity.Certificate())
	return &nodeFiles{dir: dir, identity: identity, keys: answer.Keys, joinState: m}, err
}

// writeSteps returns the steps that write the files. cluster.json is written last, because berthd starts as a member as
// soon as that file is written.
func (f *nodeFiles) writeSteps() []func() error {
	return []func() error{
		func() error {
			if len(f.keys) == 0 {
				return nil
			}
			return durablefile.Write(filepath.Join(f.dir, keysFile), f.keys)
		},
		func() error { return f.identity.Save(filepath.Join(f.dir, identityFile)) },
		func() error { return saveNodeID(f.dir, f.identity.Peer().Node) },
		func() error { return f.joinState.save(f.dir) },
	}
}

func runSteps(steps []func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}
