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

// Rejoin makes this host a member of its cluster again after the Raft log, secret.key or cluster.json was damaged
// or lost. The host proves with node.pem which node it is, so it keeps its id and its volumes, and its containers
// go on. A server starts with an empty log and a new id in Raft. Rejoin changes nothing unless the other servers have
// a majority without this host: then they have everything that was ever acknowledged. An interrupted Rejoin can
// be repeated.
//
// JoinConfig.Server may be empty: then Rejoin asks all servers that this host knows.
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

	old, _ := LoadJoinState(j.Dir) // the file may be damaged
	files.joinState.JoinedAt = cmp.Or(j.Server, old.JoinedAt)
	if err := runSteps(files.rejoinSteps()); err != nil {
		return JoinResult{}, message.Errorf("rejoin cluster: %w", err).Advise("Run the command again")
	}
	return JoinResult{Cluster: answer.Cluster, Role: files.joinState.Role, MovedTo: files.movedTo}, nil
}

// nodeIdentity loads the certificate and the key of this node. If the file is damaged or lost, and this host is a
// server, it issues itself a new certificate: servers have the key of the certificate authority.
func (j *JoinConfig) nodeIdentity() (*trust.Identity, error) {
	identity, err := trust.LoadIdentity(filepath.Join(j.Dir, identityFile))
	if err == nil {
		return identity, nil
	}

	keys := filepath.Join(j.Dir, keysFile)
	if _, missing := os.Stat(keys); missing != nil {
		return nil, message.Errorf("%w", err).
			Advise("Without that file the node needs a new key. Run `berth admin node reset-key NODE` on a server, then `berthd join` here")
	}

	ring, err := keyring.Open(keys)
	if err != nil {
		return nil, err
	}

	node := NodeOf(raftstore.Owner(filepath.Join(j.Dir, raftFolder)))
	if node == "" {
		if node, err = LoadNodeID(j.Dir); err != nil {
			return nil, err
		}
	}
	return issueIdentity(ring.Authority(), nil, trust.Peer{Node: node, Role: trust.Server}, time.Now())
}

// askToRejoin asks one server after another. If all attempts fail, askToRejoin prefers to return the refusal of a
// server, which tells more than a failed connection.
func (j *JoinConfig) askToRejoin(ctx context.Context, identity *trust.Identity) (answer joinAnswer, err error) {
	servers := []string{j.Server}
	if j.Server == "" {
		m, _ := LoadJoinState(j.Dir) // the file may be damaged
		servers = m.knownAddresses(j.Dir)
	}

	if len(servers) == 0 {
		return answer, message.Errorf("no other servers known to this node").
			Advise("Run `berthd rejoin ADDRESS` with another server's address").Advise(restoreAdvice)
	}

	request := joinRequest{Version: state.Version, Now: time.Now()}
	for _, address := range servers {
		client := link.JoinClient(address, trust.AuthorityHash(identity.Authority()), identity)
		failed := link.Call(ctx, client, pathRejoin, request, &answer)
		if failed == nil {
			return answer, nil
		}
		if err == nil || !errors.Is(failed, link.ErrNotSent) {
			err = fmt.Errorf("can't rejoin cluster at %s (nothing was changed): %w", address, failed)
		}
	}

	if j.Server == "" && errors.Is(err, link.ErrNotSent) {
		err = message.Errorf("%w", err).Advise("If the server addresses changed, specify one: `berthd rejoin ADDRESS`")
	}
	return answer, err
}

// rejoinSteps returns the changes of the data directory in order. Between the second and the last step, berthd refuses
// to start.
func (f *nodeFiles) rejoinSteps() []func() error {
	return append([]func() error{
		f.copyJoinState,
		func() error {
			begun := f.joinState
			begun.Diverged = "berthd rejoin was interrupted"
			return begun.save(f.dir)
		},
		func() error { return moveAway(f.dir, raftFolder, f.movedTo) },
		func() error {
			if old, err := os.ReadFile(filepath.Join(f.dir, keysFile)); err == nil && bytes.Equal(old, f.keys) {
				return nil
			}
			return moveAway(f.dir, keysFile, f.movedTo)
		},
	}, f.writeSteps()...)
}

// copyJoinState creates the folder for the old files, and keeps a copy of cluster.json there.
func (f *nodeFiles) copyJoinState() (err error) {
	if f.movedTo, err = NewOldFilesDir(f.dir, "rejoin"); err != nil {
		return err
	}
	err = os.Link(filepath.Join(f.dir, joinStateFile), filepath.Join(f.movedTo, joinStateFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
