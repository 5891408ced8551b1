// Package backupstore stores encrypted backups of volumes, job logs and results, and cluster state in a directory or S3
// bucket. It trusts neither the store nor the sending node. See docs/reference/backup-format.md for the object format.
package backupstore

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"berth/internal/chunks"
	"berth/internal/keyset"
	"berth/model"
)

// ErrDamaged reports that the store responded, but an object is missing or was modified. No other error implies that
// anything is wrong with the stored data.
var ErrDamaged = errors.New("backup data is corrupt")

// Keys is the keyring of the cluster.
type Keys = keyset.Source

const (
	parallelRequests = 8 // concurrent transfers to or from a store
	parallelCoders   = 4 // concurrent zstd compressions or decompressions
	maxListingTime   = 2 * time.Hour

	// These labels, followed by a directory's name, are the inputs for deriving that directory's keys.
	namesPurpose   = "storage: names of "
	objectsPurpose = "storage: objects of "
)

// sealedDir is a directory in a store whose objects are compressed, and encrypted with keys derived for that
// directory. Its methods take names relative to the directory, and are safe for concurrent use.
type sealedDir struct {
	store   model.ObjectStore
	prefix  string     // ends with a slash
	names   keyset.Set // keys for deriving object IDs from checksums
	objects keyset.Set // keys for encrypting objects
	encoder *zstd.Encoder
	decoder *zstd.Decoder
}

func newSealedDir(store model.ObjectStore, keys Keys, dir string) *sealedDir {
	return &sealedDir{
		store:   store,
		prefix:  dir + "/",
		names:   keys.DeriveKeys(namesPurpose + dir),
		objects: keys.DeriveKeys(objectsPurpose + dir),
		encoder: newEncoder(),
		decoder: must(zstd.NewReader(nil,
			zstd.WithDecoderConcurrency(parallelCoders),
			zstd.WithDecoderMaxMemory(chunks.Size),
		)),
	}
}

func newEncoder() *zstd.Encoder {
	return must(zstd.NewWriter(nil,
		zstd.WithEncoderLevel(zstd.SpeedFastest),
		zstd.WithEncoderConcurrency(parallelCoders),
		zstd.WithWindowSize(chunks.Size),
		zstd.WithEncoderCRC(false),
	))
}

// CompressionRatio returns the size of a chunk in a store, as a fraction of its original size.
func CompressionRatio(chunk []byte) float64 {
	packed := newEncoder().EncodeAll(chunk, nil)
	return float64(len(packed)) / float64(max(1, len(chunk)))
}

// must panics if err isn't nil. It's for calls that can only fail because of a programming error.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// objectID is a name derived from an object's content that doesn't reveal the content's checksum.
type objectID [16]byte

func (id objectID) String() string { return hex.EncodeToString(id[:]) }

// objectIDOf returns the ID, under nameKey, of the object whose content has the checksum sum.
func objectIDOf(nameKey keyset.Key, sum chunks.Sum) objectID { return objectID(nameKey.MAC(sum[:])) }

// idOf returns the ID of an object in a new backup, using the newest key. An existing backup may use an older key, so
// use entry.id for its chunks.
func (f *sealedDir) idOf(sum chunks.Sum) objectID { return objectIDOf(f.names.Newest(), sum) }

// decodeHex decodes text into buffer, and reports whether it was valid hex of exactly the right length.
func decodeHex(buffer []byte, text string) bool {
	if len(text) != 2*len(buffer) {
		return false
	}
	_, err := hex.Decode(buffer, []byte(text))
	return err == nil
}

// seal compresses and encrypts up to chunks.Size bytes. The result can only be decrypted under the same name.
func (f *sealedDir) seal(name string, data []byte) []byte {
	capacity := f.encoder.MaxEncodedSize(len(data)) + keyset.MaxOverhead
	packed := f.encoder.EncodeAll(data, make([]byte, 0, capacity))
	return f.objects.Seal(packed, packed, f.prefix+name)
}

func (f *sealedDir) put(ctx context.Context, name string, data []byte) error {
	return f.store.Put(ctx, f.prefix+name, f.seal(name, data))
}

// get reads, decrypts and decompresses an object. It returns ErrDamaged if the object is missing or invalid.
func (f *sealedDir) get(ctx context.Context, name string) ([]byte, error) {
	data, err := f.store.Get(ctx, f.prefix+name)
	if model.CodeOf(err) == model.CodeNotFound {
		return nil, f.damageError(name, "is missing")
	}
	if err != nil {
		return nil, err
	}

	data, err = f.objects.Open(data, f.prefix+name)
	if errors.Is(err, keyset.ErrInvalid) {
		return nil, f.damageError(name, "was modified")
	}
	if err != nil {
		// An unknown key or format counts as damage too, because the store could forge either.
		return nil, f.damageError(name, "can't be decrypted: "+err.Error())
	}

	data, err = f.decoder.DecodeAll(data, nil)
	if err != nil {
		return nil, f.damageError(name, "can't be decompressed")
	}
	return data, nil
}

func (f *sealedDir) damageError(name, problem string) error {
	return fmt.Errorf("%w: object %s%s %s", ErrDamaged, f.prefix, name, problem)
}

var errLongListing = errors.New("backup store listed more objects than expected")

// list calls visit for each object named dir/GROUP/NAME, where GROUP is any subdirectory, such as one backup's. It
// skips other objects, and fails if the store lists more than limit objects in all.
func (f *sealedDir) list(
	ctx context.Context, dir string, limit int64, visit func(group, name string, bytes int64) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, maxListingTime)
	defer cancel()

	prefix := f.prefix + dir + "/"
	return f.store.List(ctx, f.prefix+dir, func(path string, bytes int64) error {
		limit--
		if limit < 0 {
			return errLongListing
		}

		rest, inside := strings.CutPrefix(path, prefix)
		group, name, _ := strings.Cut(rest, "/")
		if !inside || !isValidElement(group) || !isValidElement(name) {
			return nil
		}
		return visit(group, name, clampObjectSize(bytes))
	})
}
