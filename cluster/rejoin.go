package cluster

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"berth/cluster/keyring"
	"berth/cluster/link"
	"berth/cluster/raftstore"
	"berth/cluster/trust"
	"berth/internal/message"
	"berth/state"
)

// Rejoin brings this node back into its cluster after its Raft log, secret.key or cluster.json was corrupted or lost.
// The node proves its identity with node.pem, so it keeps its ID and volumes, and its containers keep running. A server
// starts over with an empty log and a new Raft ID.
//
// Rejoin changes nothing unless the other servers have a quorum without this node, which guarantees that they have
// every acknowledged write. If it's interrupted, it can be repeated.
//
// If j.Server is empty, Rejoin tries every server that this node knows.
func Rejoin(ctx context.Context, j JoinConfig) (JoinResult, error) {
	identity, err := j.nodeIdentity()
	if err != nil {
		return JoinResult{}, err
	}

	answer, err := j.askToRejoin(ctx, identity)
	if err != nil {
		return JoinResult{}, err
	}

	files, err := j.newNodeFiles(identity, &answer, true /* wasJoined */)
	if err != nil {
		return JoinResult{}, fmt.Errorf("rejoin cluster: %w", err)
	}

	previous, _ := LoadJoinState(j.Dir) // the file may be corrupt, which is one reason to rejoin
	files.joinState.JoinAddress = cmp.Or(j.Server, previous.JoinAddress)

	if err := runSteps(files.rejoinSteps()); err != nil {
		return JoinResult{}, message.Errorf("rejoin cluster: %w", err).Advise("Run the command again")
	}
	return JoinResult{Cluster: answer.Cluster, Role: files.joinState.Role, MovedTo: files.movedTo}, nil
}

// nodeIdentity loads this node's certificate and key. If the file is corrupt or lost and the node is a server, it
// issues itself a new certificate, since servers have the certificate authority's key.
func (j *JoinConfig) nodeIdentity() (*trust.Identity, error) {
	identity, err := trust.LoadIdentity(filepath.Join(j.Dir, identityFile))
	if err == nil {
		return identity, nil
	}

	// Only servers have secret.key.
	keysPath := filepath.Join(j.Dir, keysFile)
	if _, statErr := os.Stat(keysPath); statErr != nil {
		return nil, message.Errorf("%w", err).
			Advise("Without that file the node needs a new key. Run `berth admin node reset-key NODE` on a server, then `berthd join` here")
	}

	ring, err := keyring.Open(keysPath)
	if err != nil {
		return nil, err
	}

	// Prefer the ID that the Raft directory records, in case the node-id file is lost too.
	owner := raftstore.Owner(filepath.Join(j.Dir, raftSubdir))
	node := NodeOf(owner)
	if node == "" {
		node, err = LoadNodeID(j.Dir)
		if err != nil {
			return nil, err
		}
	}
	return issueIdentity(ring.Authority(), nil, trust.Peer{Node: node, Role: trust.Server}, time.Now())
}

// askToRejoin tries the servers in turn until one accepts. If all fail, it prefers to return a server's rejection,
// which says more than a connection error.
func (j *JoinConfig) askToRejoin(ctx context.Context, identity *trust.Identity) (answer joinAnswer, err error) {
	servers := []string{j.Server}
	if j.Server == "" {
		js, _ := LoadJoinState(j.Dir) // the file may be corrupt, which is one reason to rejoin
		servers = js.knownAddresses(j.Dir)
	}
	if len(servers) == 0 {
		return answer, message.Errorf("no other servers known to this node").
			Advise("Run `berthd rejoin ADDRESS` with another server's address").Advise(restoreAdvice)
	}

	request := joinRequest{Version: state.Version, Now: time.Now()}
	for _, address := range servers {
		client := link.JoinClient(address, trust.AuthorityHash(identity.Authority()), identity)
		callErr := link.Call(ctx, client, pathRejoin, request, &answer)
		if callErr == nil {
			return answer, nil
		}
		reachedServer := !errors.Is(callErr, link.ErrNotSent)
		if err == nil || reachedServer {
			err = fmt.Errorf("can't rejoin cluster at %s (nothing was changed): %w", address, callErr)
		}
	}

	if j.Server == "" && errors.Is(err, link.ErrNotSent) {
		err = message.Errorf("%w", err).Advise("If the server addresses changed, specify one: `berthd rejoin ADDRESS`")
	}
	return answer, err
}

// rejoinSteps returns the changes to make to the data directory, in order. The old files are moved aside rather than
// deleted, so that a rejoin never destroys data.
func (f *nodeFiles) rejoinSteps() []func() error {
	// Setting Diverged keeps berthd from starting with half-replaced files. The last step rewrites cluster.json
	// without it.
	blockStartup := func() error {
		blocked := f.joinState
		blocked.Diverged = "berthd rejoin was interrupted"
		return blocked.save(f.dir)
	}
	moveLog := func() error {
		return moveAway(f.dir, raftSubdir, f.movedTo)
	}
	moveKeys := func() error {
		oldKeys, err := os.ReadFile(filepath.Join(f.dir, keysFile))
		if err == nil && bytes.Equal(oldKeys, f.keys) {
			return nil // the new file is identical, so there's nothing to preserve
		}
		return moveAway(f.dir, keysFile, f.movedTo)
	}

	steps := []func() error{f.copyJoinState, blockStartup, moveLog, moveKeys}
	return append(steps, f.writeSteps()...)
}

// copyJoinState creates the directory for the old files, and keeps a copy of cluster.json there.
func (f *nodeFiles) copyJoinState() (err error) {
	f.movedTo, err = NewOldFilesDir(f.dir, "rejoin")
	if err != nil {
		return err
	}

	err = os.Link(filepath.Join(f.dir, joinStateFile), filepath.Join(f.movedTo, joinStateFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
