package transfer

import (
	"context"
	"io"
	"sync"

	"berth/internal/chunks"
	"berth/model"
)

// This file copies a volume to a target node, either from the node that has it (a move) or from a backup (a restore).
// Volumes are transferred in chunks. The target first lists the chunks that it already has, called the base, so that an
// interrupted transfer can resume.

// volumeSource writes to stream the chunks of a volume that differ from base.
type volumeSource func(ctx context.Context, base *chunks.List, stream io.Writer) error

// fillTarget sends the target node the parts of the volume that it doesn't have yet.
func (a *attempt) fillTarget(ctx context.Context) error {
	node, err := a.cluster.Node(a.to)
	if err != nil {
		return a.blame(a.to, err)
	}

	target := node.Disks()
	status, err := target.ReceiveStatus(ctx, a.id)
	if err != nil {
		return a.blame(a.to, err)
	}
	if status.IsComplete {
		return nil
	}

	send, err := a.openSource()
	if err != nil {
		return a.blame(a.from, err)
	}

	base, err := a.listReceived(ctx, target)
	if err != nil {
		return a.blame(a.to, err)
	}

	// Listing may have taken a while, so restart the stall timer to give the source its full time to start sending.
	a.watchdog.Reset(a.maxSilence())

	sendChanges := func(ctx context.Context, stream io.Writer) error {
		return a.watchStream(stream, func(w io.Writer) error { return send(ctx, base, w) })
	}
	receive := func(ctx context.Context, r io.Reader) error { return target.ReceiveDisk(ctx, a.id, r) }
	err = pipe(ctx, sendChanges, receive)
	return a.blame(a.to, err)
}

// listReceived returns the chunks that the target has already received.
func (a *attempt) listReceived(ctx context.Context, target model.DiskService) (list *chunks.List, err error) {
	volume := a.view.Volume(a.subject.ID)
	if volume == nil {
		return nil, errObsolete
	}

	err = pipe(ctx,
		func(ctx context.Context, w io.Writer) error { return target.ListReceived(ctx, a.id, w) },
		func(_ context.Context, r io.Reader) (err error) {
			list, err = chunks.Decode(r, volume.SizeMiB)
			return err
		})
	return list, err
}

// openSource returns a function that streams the backup being restored, or else the volume being moved.
func (a *attempt) openSource() (volumeSource, error) {
	if a.kind == kindRestore {
		return a.openDiskBackup()
	}

	node, err := a.cluster.Node(a.from)
	if err != nil {
		return nil, err
	}

	// The node needs the base list first, so pipe it in while the node writes the changes to stream.
	return func(ctx context.Context, base *chunks.List, stream io.Writer) error {
		return pipe(ctx,
			func(_ context.Context, w io.Writer) error { return base.Encode(w) },
			func(ctx context.Context, r io.Reader) error { return node.Disks().SendDisk(ctx, a.id, r, stream) })
	}, nil
}

// pipe runs write and read concurrently, connected by a pipe, and waits for both. It returns nil if read succeeds.
// Otherwise, it returns whichever error came first, since the other is only a consequence of it.
func pipe(
	ctx context.Context,
	write func(context.Context, io.Writer) error,
	read func(context.Context, io.Reader) error,
) error {
	var writer sync.WaitGroup
	defer writer.Wait()

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	r, w := io.Pipe()
	context.AfterFunc(ctx, func() { w.CloseWithError(context.Cause(ctx)) })
	writer.Go(func() {
		err := write(ctx, w)
		if err != nil {
			cancel(err)
		}
		w.CloseWithError(err)
	})

	if err := read(ctx, r); err != nil {
		cancel(err)
		return context.Cause(ctx)
	}
	return nil
}
