package backupstore

import (
	"context"
	"crypto/rand"
	"strings"

	"berth/model"
)

// Limits on object names, in bytes. An element is the part of a name between two slashes.
const (
	maxNameLength    = 400
	maxElementLength = 80
)

// isValidElement reports whether element can be used between the slashes of an object name. Only ASCII letters, digits
// and hyphens are allowed.
func isValidElement(element string) bool {
	if element == "" || len(element) > maxElementLength {
		return false
	}

	for _, c := range element {
		letter := ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z')
		digit := '0' <= c && c <= '9'
		if !letter && !digit && c != '-' {
			return false
		}
	}
	return true
}

// clampObjectSize limits a size reported by a store, which isn't trusted, to the range of valid object sizes.
func clampObjectSize(bytes int64) int64 {
	return min(max(bytes, 0), model.MaxObjectBytes)
}

// checkNames returns an error unless each name is a valid object name.
func checkNames(names ...string) error {
	for _, name := range names {
		for element := range strings.SplitSeq(name, "/") {
			if !isValidElement(element) || len(name) > maxNameLength {
				return model.Errorf(model.CodeInvalid, "invalid object name %.100q", name)
			}
		}
	}
	return nil
}

// checkObject returns an error if an object is too large to store or has an invalid name.
func checkObject(name string, data []byte) error {
	if len(data) > model.MaxObjectBytes {
		return model.Errorf(model.CodeInvalid, "object %.100q is too large: %d bytes (max %d)",
			name, len(data), model.MaxObjectBytes)
	}
	return checkNames(name)
}

func notFoundError(name string) error {
	return model.Errorf(model.CodeNotFound, "object %s not found", name)
}

// Cluster is what OpenStore needs from a server.
type Cluster interface {
	Keys
	Node(id string) (model.NodeService, error)
	Open(model.SealedSecret) (model.Secret, error) // decrypts a secret
}

// OpenStore returns the store that a backup's Target names. target is a node ID, or empty for the cluster's bucket.
// bucket is nil if the cluster has none. Only the cluster that owns a bucket can modify it. Others get ErrNotOwner.
func OpenStore(cluster Cluster, bucket *model.Bucket, target string) (model.ObjectStore, error) {
	useBucket := bucket != nil && target == ""
	if useBucket && bucket.IsDirectory() {
		return &ownedStore{ObjectStore: mountedDir{NewDir(bucket.URL)}, claim: bucket.Claim}, nil
	}

	if useBucket {
		secret, err := cluster.Open(bucket.SecretKey)
		if err != nil {
			return nil, err
		}
		store, err := OpenBucket(bucket.URL, bucket.AccessKey, secret.Reveal())
		return &ownedStore{ObjectStore: store, claim: bucket.Claim}, err
	}

	node, err := cluster.Node(target)
	if err != nil {
		return nil, err
	}
	return node.BackupStore(), nil
}

// Probe checks that a store can write, read, list and delete an object.
func Probe(ctx context.Context, store model.ObjectStore) error {
	name := "probes/" + rand.Text()
	if err := store.Put(ctx, name, []byte(name)); err != nil {
		return err
	}

	// Clean up even if the object can't be read.
	readErr := readProbe(ctx, store, name)
	deleteErr := store.Delete(ctx, name)
	if readErr != nil {
		return readErr
	}
	return deleteErr
}

// readProbe checks that the object that Probe wrote can be read and listed. The object's content is its own name.
func readProbe(ctx context.Context, store model.ObjectStore, name string) error {
	data, err := store.Get(ctx, name)
	if err != nil && model.CodeOf(err) != model.CodeNotFound {
		return err
	}

	listed := false
	err = store.List(ctx, "probes", func(object string, _ int64) error {
		if object == name {
			listed = true
		}
		return nil
	})
	if err != nil {
		return err
	}

	if !listed || string(data) != name {
		return model.Errorf(model.CodeConflict,
			"backup store is unreliable: a test object was written but couldn't be listed or read back")
	}
	return nil
}
