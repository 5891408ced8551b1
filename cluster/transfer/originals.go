package transfer

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/opencontainers/go-digest"

	"berth/backupstore"
	"berth/model"
	"berth/model/jobmetrics"
	"berth/runtime/imagearchive"
	"berth/state"
)

// A backup's subject is the thing that it backs up. This file reads the subjects that aren't volumes from their nodes:
// logs, job results, users' uploads and image blobs.

// original is a subject's data on its node, as opposed to a backup of it. Calling send streams the data.
type original struct {
	metrics *jobmetrics.Summary // set only for logs
	send    func(io.Writer) error

	// storedMiB is the space that the data will take up in a store, rounded down. It may be a low estimate, and is
	// 0 if there is none.
	storedMiB int64
}

// originals maps each kind of subject to the function that opens it on its node.
var originals = map[model.SubjectKind]func(*attempt, context.Context, model.NodeService) (original, error){
	model.SubjectLog:     (*attempt).openLog,
	model.SubjectResults: (*attempt).openResults,
	model.SubjectUpload:  (*attempt).openUpload,
	model.SubjectBlob:    (*attempt).openBlob,
}

// openLog opens a run's log, together with its metrics.
func (a *attempt) openLog(ctx context.Context, node model.NodeService) (original, error) {
	run := a.subject.ID
	summaries, err := node.RunMetrics(ctx, jobmetrics.Request{Runs: []string{run}, Curve: jobmetrics.Everything})
	if err != nil {
		return original{}, err
	}

	var log original
	if len(summaries) > 0 && summaries[0].Run == run {
		log.metrics = &summaries[0]
	}
	log.send = func(w io.Writer) error {
		err := node.Logs(ctx, run, backupstore.WholeLog, w)
		if model.CodeOf(err) == model.CodeNotFound {
			return nil // a run without a log gets an empty backup
		}
		return err
	}
	return log, nil
}

func (a *attempt) openResults(ctx context.Context, node model.NodeService) (original, error) {
	return original{send: func(w io.Writer) error { return a.sendResults(ctx, node, w) }}, nil
}

// Limits on the collected files in one backup of results. Files that the user chose don't count.
const (
	// maxCollectedMiB fits a model with 14 billion 16-bit parameters, which has 30 GB, along with the job's other files.
	maxCollectedMiB = 40 << 10
	// minCollectedMiB applies on a target that's nearly full. A larger backup then fails and is tried again later,
	// instead of succeeding with next to nothing in it.
	minCollectedMiB = 2 << 10
)

// sendResults writes an archive of a job's results to w. It writes nothing unless the last run to use the volume was a
// job.
func (a *attempt) sendResults(ctx context.Context, node model.NodeService, w io.Writer) error {
	volume := a.view.Volume(a.subject.ID)

	// Find the last run that started on the volume. If there's none, use a placeholder run, which counts as a job if
	// the volume belongs to one.
	lastRun := &model.Run{}
	if volume.Job != "" {
		lastRun.Kind = model.KindJob
	}
	for run := range a.view.RunsOn(volume) {
		started := !run.Times.Starting.IsZero() || !run.Times.Running.IsZero() || run.ExitCode != nil
		if started {
			lastRun = run
		}
	}
	if lastRun.Kind != model.KindJob {
		return nil
	}

	id, err := node.OpenDisk(ctx, a.view.StoredDisk(volume, lastRun))
	if err == nil {
		// A part of the results is better than a backup that doesn't fit.
		freeMiB := state.SpaceForBackup(a.view, a.backup, a.to)
		limitMiB := min(max(freeMiB, minCollectedMiB), maxCollectedMiB)
		err = node.CopyResultsForBackup(ctx, id, limitMiB<<20, w)
	}
	if model.CodeOf(err) == model.CodeTooManyRequests {
		// The owner is copying files at the same time. CodeUnavailable makes the driver retry.
		return model.Errorf(model.CodeUnavailable, "%s", model.ErrorOf(err).Message)
	}
	return err
}

// openUpload opens an archive that a user uploaded for a new instance.
func (a *attempt) openUpload(ctx context.Context, node model.NodeService) (original, error) {
	// An upload's ID ends with the SHA-256 of its content (see model.IsUploadID).
	_, sum, _ := strings.Cut(a.subject.ID, "-")
	want := digest.NewDigestFromEncoded(digest.SHA256, sum)

	read := func(offset int64) ([]byte, error) { return node.ReadUpload(ctx, a.subject.ID, offset) }
	return original{send: func(w io.Writer) error { return sendVerified(w, want, read) }}, nil
}

// openBlob opens an image blob. Reading starts with the best node that has the image and moves on to the others if
// necessary, because a node that only pulled the image may be missing layers.
func (a *attempt) openBlob(ctx context.Context, _ model.NodeService) (original, error) {
	holders := state.BlobHolders(a.view, a.subject)
	if len(holders) == 0 {
		return original{}, errObsolete
	}

	blob := holders[0]
	reader := &blobPartReader{attempt: a, holders: holders}
	read := func(offset int64) ([]byte, error) {
		if offset >= blob.Bytes {
			return nil, nil
		}
		return reader.readPart(ctx, offset)
	}
	data := original{send: func(w io.Writer) error { return sendVerified(w, digest.Digest(blob.Digest), read) }}

	mib := blob.Bytes >> 20
	if mib == 0 {
		return data, nil // always fits
	}

	// The rest of this function sets storedMiB. The store compresses what it gets, so a plain tar layer may take up
	// far less than its size. Tell the two kinds of layer apart by their first bytes, since media types can be wrong.
	head, err := read(0)
	if err != nil {
		return original{}, err
	}
	if imagearchive.IsCompressed(head) {
		data.storedMiB = mib
		return data, nil
	}

	// An estimate means reading samples, so skip it if the layer fits anyway or is small.
	fitsUncompressed := mib <= state.SpaceForBackup(a.view, a.backup, a.to)
	if fitsUncompressed || blob.Bytes < minSampledBytes {
		return data, nil
	}
	data.storedMiB, err = estimateStoredMiB(blob.Bytes, read)
	return data, err
}

// blobPartReader reads an image blob, part by part, from the nodes that have its image.
type blobPartReader struct {
	attempt *attempt
	// holders lists the nodes left to try, starting with the current one. It's never empty.
	holders []state.BlobHolder
	// node is the connection to holders[0], or nil if there's none yet. It's reused between parts, because Cluster.Node
	// fails during an outage.
	node model.NodeService
}

// readPart returns the part of the blob that starts at offset. It moves on to the next node if the current one
// doesn't have the blob.
func (r *blobPartReader) readPart(ctx context.Context, offset int64) ([]byte, error) {
	for {
		if r.node == nil {
			var err error
			r.node, err = r.attempt.cluster.Node(r.holders[0].Node.ID)
			if err != nil {
				return nil, err
			}
		}

		part, err := r.node.ReadBlob(ctx, r.holders[0].Blob, offset)
		if model.CodeOf(err) == model.CodeNotFound && len(r.holders) > 1 {
			r.holders = r.holders[1:]
			r.node = nil
			continue
		}
		return part.Data, err
	}
}

// sendVerified copies the parts returned by read to w, stopping at the first empty one. It fails if the content doesn't
// match the digest, so that neither a bad disk nor a malicious worker can leave behind a useless backup.
func sendVerified(w io.Writer, want digest.Digest, read func(offset int64) ([]byte, error)) error {
	if err := want.Validate(); err != nil {
		return fmt.Errorf("digest %.80q: %w", want, err)
	}

	verifier := want.Verifier()
	out := io.MultiWriter(w, verifier)
	var offset int64
	for {
		data, err := read(offset)
		if err != nil {
			return err
		}
		if len(data) == 0 {
			break
		}
		if _, err := out.Write(data); err != nil {
			return err
		}
		offset += int64(len(data))
	}

	if !verifier.Verified() {
		return fmt.Errorf("content doesn't match digest %s", want)
	}
	return nil
}
