package cluster

import (
	"path/filepath"

	"berth/cluster/trust"
	"berth/internal/durablefile"
)

// nodeFiles holds the files that a node has to write to its data directory after it joins, rejoins or changes its role.
type nodeFiles struct {
	dir       string          // the data directory
	identity  *trust.Identity // the node's key and its new certificate
	keys      []byte          // the contents of secret.key, which only servers receive
	joinState JoinState       // the contents of cluster.json
	movedTo   string          // where a rejoin keeps the old files; set by copyJoinState
}

// newNodeFiles is like the package-level newNodeFiles, but also sets the address that this node will advertise.
func (j *JoinConfig) newNodeFiles(old *trust.Identity, answer *joinAnswer, wasJoined bool) (*nodeFiles, error) {
	files, err := newNodeFiles(j.Dir, old, answer, wasJoined)
	if err != nil {
		return nil, err
	}
	files.joinState.Address, err = j.address(files.joinState.Role)
	if err != nil {
		return nil, err
	}
	return files, nil
}

// newNodeFiles builds a node's files from a server's response. old is the node's previous identity, whose private key
// is kept. wasJoined says whether the node was in this cluster before.
func newNodeFiles(dir string, old *trust.Identity, answer *joinAnswer, wasJoined bool) (*nodeFiles, error) {
	identity, err := trust.NewIdentity(old.Key(), answer.Chain)
	if err != nil {
		return nil, err
	}

	peer := identity.Peer()
	js := JoinState{Role: peer.Role, Joined: true, Servers: answer.Servers, ServerAddresses: answer.ServerAddresses}
	if wasJoined && peer.Role == trust.Server {
		// A returning server starts without its old Raft log, so it must not vote under its old Raft ID.
		js.RaftID = newRaftID(peer.Node)
	}

	js.RaftGroup, err = trust.RaftGroupOf(identity.Certificate())
	return &nodeFiles{dir: dir, identity: identity, keys: answer.Keys, joinState: js}, err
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

// runSteps runs steps in order, and stops at the first error.
func runSteps(steps []func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}
