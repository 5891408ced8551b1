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
	Dir       string // the data directory, which berthd must not be using
	Server    string // the address (host:port) of any server in the cluster
	Token     string // a join token from Cluster.Invite
	Name      string // this node's name
	Listen    string // like Config.Listen; used if this node becomes a server
	Advertise string // like Config.Advertise
}

// JoinResult is the result of Join or Rejoin.
type JoinResult struct {
	Cluster string // the cluster's name
	Role    string // this node's role

	// MovedTo is the directory that the node's old cluster files were moved to, or empty if there were none.
	MovedTo string
}

// joiningSubdir is where a node's new ID and key are staged until the join is complete. It's only used by a node that
// already has a cluster of its own, which berthd creates the first time it starts.
const joiningSubdir = "joining"

// Join adds this node to a cluster. If it's interrupted, it can be repeated with the same token.
//
// A node that already has a cluster of its own gets a new ID and key, because its disk may have been cloned after
// berthd first ran, leaving other machines with the same ID and key. Apart from saving those two, Join writes nothing
// until the cluster has accepted the node.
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
	client := link.JoinClient(j.Server, token.Authority, identity)
	if err := link.Call(ctx, client, pathJoin, request, &answer); err != nil {
		return JoinResult{}, fmt.Errorf("join cluster at %s: %w", j.Server, err)
	}

	// The node was in this cluster before if its current certificate is from the cluster's certificate authority.
	// newNodeFiles needs to know, because a returning server starts without its old log and must get a new Raft ID.
	wasJoined := trust.AuthorityHash(identity.Authority()) == token.Authority
	files, err := j.newNodeFiles(identity, &answer, wasJoined)
	if err != nil {
		return JoinResult{}, fmt.Errorf("join cluster at %s: %w", j.Server, err)
	}
	files.joinState.JoinAddress = j.Server

	out := JoinResult{Cluster: answer.Cluster, Role: token.Role}
	out.MovedTo, err = moveOldCluster(j.Dir)
	if err != nil {
		return out, err
	}
	if err := runSteps(files.writeSteps()); err != nil {
		return out, err
	}
	return out, os.RemoveAll(filepath.Join(j.Dir, joiningSubdir))
}

// identityDir returns the directory that holds the ID and key to join with. That's the staging directory if the node
// has a Raft log or is resuming an interrupted join, and the data directory otherwise.
func (j *JoinConfig) identityDir() (string, error) {
	joining := filepath.Join(j.Dir, joiningSubdir)
	for _, path := range []string{joining, filepath.Join(j.Dir, raftSubdir)} {
		if _, err := os.Lstat(path); err == nil {
			return joining, os.MkdirAll(joining, 0o700)
		}
	}
	return j.Dir, nil
}

// request builds the join request, and returns it along with the TLS identity (key and certificate) to connect with.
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

// address returns the address to advertise to other nodes. It's empty for a worker, which has no cluster port.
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

// loadJoiningIdentity loads this node's identity, or creates and saves one. The key has to be on disk before the
// cluster sees it, because a repeated Join must use the same key. A new identity's certificate comes from a throwaway
// certificate authority, and Join replaces it with one from the cluster.
func loadJoiningIdentity(dir, node string) (*trust.Identity, error) {
	path := filepath.Join(dir, identityFile)
	existing, err := trust.LoadIdentity(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return existing, err
	}

	authority, err := trust.NewAuthority(time.Now())
	if err != nil {
		return nil, err
	}

	identity, err := issueIdentity(authority, nil, trust.Peer{Node: node, Role: trust.Server}, time.Now())
	if err != nil {
		return nil, err
	}
	return identity, identity.Save(path)
}

// moveOldCluster moves the files of this node's own cluster to a new directory, so that joining doesn't destroy them.
// It returns the directory, or "" if there was nothing to move.
func moveOldCluster(dir string) (string, error) {
	to, err := NewOldFilesDir(dir, "join")
	if err != nil {
		return "", fmt.Errorf("move existing cluster data aside: %w", err)
	}

	// Stop at the first failure: if the log can't be moved, the keys that decrypt its secrets must stay with it.
	for _, name := range []string{raftSubdir, keysFile, gpuhistory.FileName} {
		if err := moveAway(dir, name, to); err != nil {
			return "", fmt.Errorf("move existing cluster data aside: %w", err)
		}
	}

	// Don't leave an empty directory behind. Remove fails if anything was moved there.
	if err := os.Remove(to); err == nil {
		return "", nil
	}
	return to, nil
}
