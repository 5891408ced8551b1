package backupstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"berth/model"
	"berth/test/support/seaweed"
	"berth/test/support/tier"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, code model.Code, text string) {
	t.Helper()
	if model.CodeOf(err) != code || !strings.Contains(err.Error(), text) || strings.Contains(err.Error(), "of-the-test") {
		t.Errorf("got %v, want %s with %q and without the login", err, code, text)
	}
}

func namesIn(t *testing.T, store model.ObjectStore, folder string) (names []string) {
	t.Helper()
	check(t, store.List(t.Context(), folder, func(name string, _ int64) error { names = append(names, name); return nil }))
	slices.Sort(names)
	return names
}

// testObjectStore is the suite of model.ObjectStore.
func testObjectStore(t *testing.T, store model.ObjectStore) {
	ctx, largest := t.Context(), bytes.Repeat([]byte{7}, model.MaxObjectBytes)
	check(t, Probe(ctx, store))
	for _, name := range []string{"a/b/c", "a/d", "ab/e"} {
		check(t, store.Put(ctx, name, []byte("old")))
	}
	check(t, errors.Join(store.Put(ctx, "a/b/c", largest), store.Sync(ctx)))
	if data, err := store.Get(ctx, "a/b/c"); !bytes.Equal(data, largest) {
		t.Errorf("got %d bytes, %v", len(data), err)
	}
	if names := namesIn(t, store, "a"); fmt.Sprint(names) != "[a/b/c a/d]" {
		t.Errorf("folder a has %v", names)
	}
	wantError(t, store.List(ctx, "ab", func(_ string, size int64) error { return fmt.Errorf("%d bytes", size) }), model.CodeInternal, "3 bytes")
	ended, cancel := context.WithCancel(ctx)
	if store.List(ended, "a", func(string, int64) error { cancel(); return nil }) == nil {
		t.Error("a canceled listing looks complete")
	}
	cancel()
	wantError(t, store.Put(ctx, "a/f", append(largest, 0)), model.CodeInvalid, "too large")
	for _, name := range []string{"", "..", "../x", "/x", "a//d", "a/", "a/./d", "a b", strings.Repeat("a/", 200) + "a"} {
		_, err := store.Get(ctx, name)
		for _, err := range []error{err, store.Put(ctx, name, nil), store.Delete(ctx, name), store.List(ctx, name, nil)} {
			wantError(t, err, model.CodeInvalid, "name")
		}
	}
	check(t, store.Delete(ctx, "a/b/c", "a/missing", "a/d", "ab/e"))
	_, err := store.Get(ctx, "a/d")
	wantError(t, err, model.CodeNotFound, "a/d")
	if left := append(namesIn(t, store, "a"), namesIn(t, store, "probes")...); left != nil {
		t.Errorf("%v are left", left)
	}
	testLifeOfBackups(t, store)
}

// newTestDir returns a store on a disk of 1 TiB.
func newTestDir(t *testing.T, freeBytes uint64) *Dir {
	d := NewDir(filepath.Join(t.TempDir(), "backups"))
	d.statfs = func(_ string, s *unix.Statfs_t) error { s.Bsize, s.Blocks, s.Bavail = 1, 1<<40, freeBytes; return nil }
	return d
}

func TestDir(t *testing.T) {
	d := newTestDir(t, 1<<40)
	check(t, errors.Join(d.Delete(t.Context(), "a"), d.Sync(t.Context()), d.List(t.Context(), "a", nil)))
	check(t, os.Mkdir(d.root, 0o700)) // so it didn't exist yet
	draft := d.pathOf(".new-1")
	check(t, errors.Join(os.WriteFile(draft, nil, 0o600), os.Chtimes(draft, time.Time{}, time.Unix(1, 0))))
	testObjectStore(t, d)
	if left := must(os.ReadDir(d.root)); len(left) > 0 {
		t.Errorf("%v are left", left)
	}
}

func TestDirLeavesSpaceForHost(t *testing.T) {
	d := newTestDir(t, 4<<30+10)
	check(t, d.Put(t.Context(), "a", make([]byte, 10)))
	wantError(t, d.Put(t.Context(), "b", make([]byte, 11)), model.CodeConflict, "is full")
}

func TestNewOwnerCanFreeSpaceInAFullDir(t *testing.T) {
	d := newTestDir(t, 1<<40)
	check(t, d.Put(t.Context(), "a", nil))
	check(t, d.Put(t.Context(), claimObject, []byte(`{"id":"old"}`)))

	full := newTestDir(t, 1<<20)
	full.root = d.root
	store := &ownedStore{ObjectStore: full, claim: model.BucketClaim{ID: "new", Replaces: "old"}}
	check(t, store.Delete(t.Context(), "a"))
}

func TestRealBucket(t *testing.T) {
	tier.Full(t, "hosts")
	url, stop := seaweed.Start(t, "../build")
	open := func(url string) *Bucket { return must(OpenBucket(url, seaweed.AccessKey, seaweed.SecretKey)) }
	bucket, ctx := open(url), t.Context()
	testObjectStore(t, bucket)
	testObjectStore(t, open(url+"/some/prefix_1"))
	const moreThanOnePage = 1001
	for i := range moreThanOnePage {
		check(t, bucket.Put(ctx, fmt.Sprintf("many/%d/%d", i%3, i), []byte{1}))
	}
	if names := slices.Compact(namesIn(t, bucket, "many")); len(names) != moreThanOnePage {
		t.Errorf("the listing has %d objects", len(names))
	}
	wantError(t, Probe(ctx, must(OpenBucket(url, seaweed.AccessKey, "wrong-of-the-test"))), model.CodeConflict, "Check the access key")
	_, err := open(url+"x").Get(ctx, "a")
	wantError(t, err, model.CodeConflict, "bucket not found")
	stop()
	_, err = bucket.Get(ctx, "a")
	for _, err := range []error{err, Probe(ctx, bucket), bucket.List(ctx, "a", nil), bucket.Delete(ctx, "a")} {
		wantError(t, err, model.CodeUnavailable, "unreachable")
	}
}

// faultyServer tells its region, and gives one answer to all other requests. Without a status it hangs.
type faultyServer struct {
	status int
	body   string
}

func (s faultyServer) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Query().Has("location") {
		s = faultyServer{200, "<LocationConstraint/>"}
	}
	if s.status == 0 {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return (&httptest.ResponseRecorder{Code: s.status, Body: bytes.NewBufferString(s.body)}).Result(), nil
}

// No fault of a server looks like a missing object, an empty folder, or a success.
func TestFaultyBucket(t *testing.T) {
	defer func(old http.RoundTripper) { BucketTransport = old }(BucketTransport)
	for server, code := range map[faultyServer]model.Code{
		{}: model.CodeUnavailable, {503, ""}: model.CodeUnavailable, {404, "404 page not found"}: model.CodeConflict,
		{403, "<Error><Code>InvalidAccessKeyId</Code><Message>access-of-the-test</Message></Error>"}: model.CodeConflict,
	} {
		BucketTransport = server
		synctest.Test(t, func(t *testing.T) {
			b, ctx := must(OpenBucket("https://s3.example.com/lab", seaweed.AccessKey, seaweed.SecretKey)), t.Context()
			_, err := b.Get(ctx, "a")
			for _, err := range []error{err, Probe(ctx, b), b.List(ctx, "a", nil), b.Delete(ctx, "a")} {
				wantError(t, err, code, "bucket https://s3.example.com/lab: ")
			}
		})
	}
}
