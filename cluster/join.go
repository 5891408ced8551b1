package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"time"

	"berth/cluster/gpuhistory"
	"berth/cluster/link"
	"berth/cluster/trust"
	"berth/state"
)

// JoinConfig configures Join.
type JoinConfig struct {
	Dir       string // data directory; berthd must not run
	Server    string // address of any server of the cluster, host:port
	Token     string
	Name      string // of this host
	Listen    string // as Config.Listen, if this host becomes a server
	Advertise string // as Config.Advertise
}

// JoinResult is the result of Join.
type JoinResult struct {
	Cluster string // name
	Role    string // of this host
	MovedTo string // folder to which this host's old cluster files were moved; empty: there were none
}

// joiningFolder stores the new node id and the new key of a host until the join is complete. Only a host that already
// has a cluster of its own uses the folder: berthd creates such a cluster at its first start.
const joiningFolder = "joining"

// Join makes this host a member of a cluster. A host with its own cluster gets a new id and a new key:
// berthd may have started before the disk of the host was copied to other hosts, which then have the same
// id and key. Until the cluster has accepted the host, Join writes nothing else. An interrupted Join can be
// repeated with the same token.
func Join(ctx context.Context, j JoinConfig) (JoinResult, error) {
	token, err := trust.ParseToken(j.Token)
	if err != nil {
		return JoinResult{}, err
	}

	request, identity, err := j.request(token)
	if err != nil {
		return JoinResult{}, err
	}

	var answer joinAnswer
	if err := link.Call(ctx, link.JoinClient(j.Server, token.Authority, identity), pathJoin, request, &answer); err != nil {
		return JoinResult{}, fmt.Errorf("join cluster at %s: %w", j.Server, err)
	}

	// A server that was a member before has lost its old log, so it gets a new id in Raft.
	wasJoined := trust.AuthorityHash(identity.Authority()) == token.Authority
	files, err := j.newNodeFiles(identity, &answer, wasJoined)
	if err != nil {
		return JoinResult{}, fmt.Errorf("join cluster at %s: %w", j.Server, err)
	}

	files.joinState.JoinedAt = j.Server
	out := JoinResult{Cluster: answer.Cluster, Role: token.Role}
	if out.MovedTo, err = moveOldCluster(j.Dir); err != nil {
		return out, err
	}
	if err := runSteps(files.writeSteps()); err != nil {
		return out, err
	}
	return out, os.RemoveAll(filepath.Join(j.Dir, joiningFolder))
}

// identityDir returns the directory with the id and the key for the join.
func (j *JoinConfig) identityDir() (string, error) {
	joining := filepath.Join(j.Dir, joiningFolder)
	for _, path := range []string{joining, filepath.Join(j.Dir, raftFolder)} {
		if _, err := os.Lstat(path); err == nil {
			return joining, os.MkdirAll(joining, 0o700)
		}
	}
	return j.Dir, nil
}

func (j *JoinConfig) request(token trust.Token) (joinRequest, *trust.Identity, error) {
	var none joinRequest
	dir, err := j.identityDir()
	if err != nil {
		return none, nil, err
	}

	node, err := LoadNodeID(dir)
	if err != nil {
		return none, nil, err
	}

	identity, err := loadJoiningIdentity(dir, node)
	if err != nil {
		return none, nil, err
	}

	r := joinRequest{
		Token:   token.ID,
		Secret:  token.Secret,
		Node:    node,
		Name:    j.Name,
		Role:    token.Role,
		Version: state.Version,
		Now:     time.Now(),
	}

	r.Address, err = j.address(token.Role)
	return r, identity, err
}

// address returns the address of this host's port for other hosts; empty for a worker.
func (j *JoinConfig) address(role string) (string, error) {
	if role != trust.Server {
		return "", nil
	}
	return futureAddress(j.Listen, j.Advertise)
}

// futureAddress returns the address to advertise for a port that opens only after berthd restarts as a server.
func futureAddress(listen, advertise string) (string, error) {
	address, err := net.ResolveTCPAddr("tcp", listen)
	if err != nil {
		return "", fmt.Errorf("tls_listen: %w", err)
	}
	if address.Port == 0 {
		return "", fmt.Errorf("a new server requires a fixed port in tls_listen, e.g. :7181 (got %q)", listen)
	}
	return AdvertiseAddress(advertise, address)
}

// loadJoiningIdentity loads or creates an identity with this host's key. The key must be on disk before
// the cluster gets the public key, because a repeated Join must have the same key. The first
// certificate is issued by a temporary authority, and Join replaces the certificate.
func loadJoiningIdentity(dir, node string) (*trust.Identity, error) {
	path := filepath.Join(dir, identityFile)
	old, err := trust.LoadIdentity(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return old, err
	}

	authority, err := trust.NewAuthority(time.Now())
	if err != nil {
		return nil, err
	}

	i, err := issueIdentity(authority, nil, trust.Peer{Node: node, Role: trust.Server}, time.Now())
	if err != nil {
		return nil, err
	}
	return i, i.Save(path)
}

// moveOldCluster moves the files of this host's own cluster to a new folder and returns the
// folder; empty: there were no files.
func moveOldCluster(dir string) (string, error) {
	to, err := NewOldFilesDir(dir, "join")
	if err == nil {
		err = errors.Join(moveAway(dir, raftFolder, to), moveAway(dir, keysFile, to), moveAway(dir, gpuhistory.FileName, to))
	}
	if err != nil {
		return "", fmt.Errorf("move existing cluster data aside: %w", err)
	}
	if os.Remove(to) == nil { // the folder is empty
		return "", nil
	}
	return to, nil
}
