package transfer

import (
	"context"
	"crypto/rand"
	"strings"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"

	"berth/model"
	"berth/model/oci"
	"berth/state"
)

const gzipMagic = "\x1f\x8b"

func (n fakeNode) ReadBlob(_ context.Context, blob oci.Blob, offset int64) (oci.BlobPart, error) {
	time.Sleep(100 * time.Millisecond) // so that backups overlap

	n.lab.mu.Lock()
	defer n.lab.mu.Unlock()

	n.lab.blobReads++
	if offset > 0 {
		n.lab.laterBlobReads++
	}
	rest := n.lab.blobs[blob.Digest][offset:]
	return oci.BlobPart{Data: rest[:min(len(rest), 1<<20)]}, nil
}

// setStorage changes a node's storage. One user's images get 7.5% of it for their backups.
func (l *lab) setStorage(node string, mib int64) {
	facts := l.View().Node(node).Facts
	facts.StorageMiB = mib
	l.report(node, model.Report{Facts: &facts})
}

// addImage puts an image on node a that consists of one blob, and returns the blob's subject.
func (l *lab) addImage(blob []byte) model.Subject { return l.addLayers(blob)[0] }

// addLayers is like addImage for an image with several blobs.
func (l *lab) addLayers(layers ...[]byte) (subjects []model.Subject) {
	var blobs []model.ImageBlob
	contents := map[string][]byte{}
	for _, layer := range layers {
		sum := digest.FromBytes(layer).String()
		blobs = append(blobs, model.ImageBlob{Digest: sum, Bytes: int64(len(layer))})
		contents[sum] = layer
	}

	l.mu.Lock()
	l.blobs = contents
	l.mu.Unlock()

	const reference = "docker.io/library/env:latest"
	sum := blobs[0].Digest
	l.report("a", model.Report{Images: &[]model.NodeImage{{Reference: reference, Digest: sum}}})
	l.apply(&state.SetImageNames{Images: []state.NamedImage{{Reference: reference, Digest: sum, Blobs: blobs}}})

	for _, blob := range blobs {
		subjects = append(subjects, state.BlobOf(l.View().ImageName(reference), blob.Digest))
	}
	return subjects
}

// compressedBlob returns data that looks like a compressed layer.
func compressedBlob(mib int) []byte {
	blob := make([]byte, mib<<20)
	rand.Read(blob)
	copy(blob, gzipMagic)
	return blob
}

func TestBlobSizeIsCheckedBeforeSending(t *testing.T) {
	for name, test := range map[string]struct {
		blob    []byte
		failure string
	}{
		"fits exactly":           {compressedBlob(3), ""},
		"fits once it's packed":  {make([]byte, 8<<20), ""},
		"compressed and too big": {compressedBlob(8), "has only 3 MiB left, but 8 MiB is needed"},
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, noFault, func(l *lab) {
				l.setStorage("b", 40)
				l.setStorage("c", 40)
				subject := l.addImage(test.blob)
				time.Sleep(2 * maxScanPause)
				l.stopDrivers()

				failure := state.BackupFailure(l.View(), subject)
				if test.failure == "" {
					if state.BackupToRead(l.View(), subject) == nil {
						l.Errorf("there is no backup: %+v", failure)
					}
					return
				}

				if failure == nil || !strings.Contains(failure.Message, test.failure) {
					l.Fatalf("the failure is %+v, want %q", failure, test.failure)
				}
				if l.blobReads > failure.Count {
					l.Errorf("%d parts were read in %d attempts", l.blobReads, failure.Count)
				}
			})
		})
	}
}

func TestCopySizeIsCheckedBeforeSending(t *testing.T) {
	runLab(t, noFault, func(l *lab) {
		l.setStorage("c", 40)
		subject := l.addImage(compressedBlob(8))
		time.Sleep(2 * maxScanPause)
		if b := state.BackupToRead(l.View(), subject); b == nil || b.Target != "b" {
			l.Fatalf("the backup is %+v, want one on node b", b)
		}

		// Without its original, the blob needs a second backup, which is copied from the first.
		l.setStorage("a", 40)
		l.report("a", model.Report{Images: &[]model.NodeImage{}})
		time.Sleep(2 * maxScanPause)

		failure := state.BackupFailure(l.View(), subject)
		if failure == nil || !strings.Contains(failure.Message, "but 8 MiB is needed") {
			l.Errorf("the failure is %+v", failure)
		}
	})
}

func TestPlainLayerIsSampledBeforeSending(t *testing.T) {
	const layerMiB = 80
	for name, test := range map[string]struct {
		randomMiB int // the rest is zeros
		fits      bool
	}{
		"fits once it's packed": {25, true},
		"too big":               {75, false},
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, noFault, func(l *lab) {
				l.setStorage("b", 400) // 30 MiB for images
				l.setStorage("c", 400)
				layer := make([]byte, layerMiB<<20)
				rand.Read(layer[(layerMiB-test.randomMiB)<<20:])
				subject := l.addImage(layer)
				time.Sleep(2 * maxScanPause)
				l.stopDrivers()

				failure := state.BackupFailure(l.View(), subject)
				if test.fits {
					if failure != nil || state.BackupToRead(l.View(), subject) == nil {
						l.Errorf("there is no backup: %+v", failure)
					}
					return
				}

				if failure == nil || !strings.Contains(failure.Message, "is needed") {
					l.Fatalf("the failure is %+v", failure)
				}
				if l.blobReads > (1+layerSamples)*failure.Count {
					l.Errorf("%d parts were read in %d attempts", l.blobReads, failure.Count)
				}
			})
		})
	}
}

func TestLayersDontCompeteForSpace(t *testing.T) {
	runLab(t, noFault, func(l *lab) {
		l.setStorage("b", 160) // 12 MiB for images
		l.setStorage("c", 0)
		subjects := l.addLayers(compressedBlob(8), compressedBlob(8))
		time.Sleep(2 * maxScanPause)
		l.stopDrivers()

		var failures []string
		for _, subject := range subjects {
			if failure := state.BackupFailure(l.View(), subject); failure != nil {
				failures = append(failures, failure.Message)
			}
		}
		if len(failures) != 1 {
			l.Fatalf("the failures are %q, want one", failures)
		}
		if l.laterBlobReads != 7 {
			l.Errorf("%d parts were read besides the first of each layer, want those of one layer", l.laterBlobReads)
		}
	})
}
