package recovery

import (
	"context"
	"errors"
	"io"
	"log/slog"

	"berth/cluster"
	"berth/internal/message"
	"berth/model"
)

// Upgrade replaces the Raft log in the data directory dir with the state in a snapshot file, whose header is given.
// berthd must be stopped on all servers. It returns the directory that the old log was moved to.
//
// Restoring the file into a new, running cluster would lose data: until the restore, the node's agent would take its
// uploads and images for unused. Unlike Restore, Upgrade counts no node as lost.
func Upgrade(
	ctx context.Context, dir string, header *model.SnapshotHeader, file io.Reader, log *slog.Logger,
) (movedTo string, err error) {
	draft, err := cluster.OpenUpgradeDraft(ctx, dir, log)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, draft.Discard()) }()

	if err := restoreInto(ctx, draft, header, file); err != nil {
		return "", err
	}

	node := draft.View().Node(draft.NodeID)
	if node == nil || node.Role != model.NodeServer {
		return "", message.Errorf("can't upgrade: this node isn't a server in the snapshot of cluster %s", header.Name).
			Advise("Use a recent snapshot of this node's cluster")
	}
	return draft.InstallUpgrade()
}
