package uploads

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/model"
	"berth/test/support/tier"
)

func openStore(t *testing.T) (*Store, string) {
	t.Helper()
	dir := t.TempDir()
	s, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	return s, dir
}

func TestStore(t *testing.T) {
	tier.Invariant(t)
	s, dir := openStore(t)
	anna, ben := model.UploaderID("w", "w", "anna"), model.UploaderID("w", "w", "ben")
	content := strings.Repeat("0123456789abcdef", model.MaxUploadChunk/16+5)
	var ids []string
	for _, prefix := range []string{anna, anna, ben} {
		id, size, err := s.Add(t.Context(), prefix, strings.NewReader(content))
		if err != nil || size != int64(len(content)) || id != fmt.Sprintf("%s%x", prefix, sha256.Sum256([]byte(content))) { // backups verify it
			t.Fatalf("%s, %d bytes, %v", id, size, err)
		}
		ids = append(ids, id)
	}
	if ids[0] != ids[1] || ids[1] == ids[2] {
		t.Errorf("ids: %v", ids)
	}
	var read bytes.Buffer
	for {
		data, err := s.Read(ids[0], int64(read.Len()))
		if err != nil {
			t.Fatal(err)
		}
		if len(data) == 0 {
			break
		}
		read.Write(data)
	}
	if read.String() != content {
		t.Errorf("read %d bytes, want %d", read.Len(), len(content))
	}
	for _, id := range []string{"../agent.json", "", ids[0] + "/x"} {
		if _, err := s.Read(id, 0); model.CodeOf(err) != model.CodeInvalid {
			t.Errorf("%q: %v", id, err)
		}
	}
	// An archive without an instance becomes a spare after an hour, returns when it is read, and is deleted at maxSpareAge.
	old := time.Now().Add(-minAge - time.Second)
	for _, id := range ids[1:] {
		if err := os.Chtimes(filepath.Join(dir, id), old, old); err != nil {
			t.Fatal(err)
		}
	}
	if _, _, err := s.Add(t.Context(), ben, strings.NewReader("new")); err != nil {
		t.Fatal(err)
	}
	if err := s.RemoveUnused([]string{ids[0]}); err != nil {
		t.Fatal(err)
	}
	if used, _ := s.usedBy(ben); used != minSize {
		t.Errorf("a spare counts for the quota: %d bytes are used", used)
	}
	if _, err := s.Read(ids[2], 0); err != nil {
		t.Errorf("a spare: %v", err)
	}
	expired := time.Now().Add(-maxSpareAge)
	if err := errors.Join(s.move(ids[2], sparePrefix+ids[2]),
		os.Chtimes(filepath.Join(dir, sparePrefix+ids[2]), expired, expired), s.RemoveUnused(ids[:1])); err != nil {
		t.Fatal(err)
	}
	if entries, _ := os.ReadDir(dir); len(entries) != 2 {
		t.Errorf("left: %v", entries)
	}
	if _, err := s.Read(ids[2], 0); model.CodeOf(err) != model.CodeNotFound {
		t.Errorf("a deleted archive: %v", err)
	}
}

// TestUploadsAreLimited checks that a user can't fill the disk of a server.
func TestUploadsAreLimited(t *testing.T) {
	tier.Invariant(t)
	s, dir := openStore(t)
	prefix := model.UploaderID("w", "w", "anna")
	big, err := os.Create(filepath.Join(dir, prefix+"big"))
	if err != nil {
		t.Fatal(err)
	}
	defer big.Close()
	for _, test := range []struct {
		used, size int64
		code       model.Code
	}{
		{model.MaxUserUploadBytes - 5, 5, ""}, {model.MaxUserUploadBytes - 5, 6, model.CodeConflict}, {model.MaxUserUploadBytes, 1, model.CodeConflict},
	} {
		if err := big.Truncate(test.used); err != nil {
			t.Fatal(err)
		}
		id, _, err := s.Add(t.Context(), prefix, io.LimitReader(strings.NewReader("123456"), test.size))
		if model.CodeOf(err) != test.code && err != nil || (err == nil) != (test.code == "") {
			t.Errorf("%d bytes beside %d: %v", test.size, test.used, err)
		}
		if err == nil {
			_ = os.Remove(filepath.Join(dir, id))
		}
	}
	if _, err := s.copyArchive(io.Discard, io.LimitReader(zeros{}, model.MaxUploadBytes+1), "", model.MaxUserUploadBytes); model.CodeOf(err) != model.CodeInvalid {
		t.Errorf("one byte too many: %v", err)
	}
	if n, err := s.copyArchive(io.Discard, io.LimitReader(zeros{}, model.MaxUploadBytes), "", model.MaxUserUploadBytes); err != nil || n != model.MaxUploadBytes {
		t.Errorf("the largest upload: %d, %v", n, err)
	}
	if left, _ := filepath.Glob(filepath.Join(dir, unfinishedPrefix+"*")); len(left) != 0 {
		t.Errorf("left: %v", left)
	}
}

// TestUploadsOfManyWorkspaces checks that a user can't fill the disk of a server from many own workspaces.
func TestUploadsOfManyWorkspaces(t *testing.T) {
	tier.Invariant(t)
	s, dir := openStore(t)
	const eve = "all workspaces of user eve"
	for i := range model.MaxGroupUploadBytes/model.MaxUserUploadBytes + 1 {
		name := filepath.Join(dir, model.UploaderID(eve, fmt.Sprint("w", i), "eve")+"big")
		if err := errors.Join(os.WriteFile(name, nil, 0o600), os.Truncate(name, model.MaxUserUploadBytes)); err != nil {
			t.Fatal(err)
		}
	}
	if _, _, err := s.Add(t.Context(), model.UploaderID(eve, "another", "eve"), strings.NewReader("a")); model.CodeOf(err) != model.CodeConflict {
		t.Errorf("from another workspace: %v", err)
	}
	if _, _, err := s.Add(t.Context(), model.UploaderID("workspace default", "w", "anna"), strings.NewReader("a")); err != nil {
		t.Errorf("another user: %v", err)
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { return len(p), nil }

// Unused archives are deleted at minAge, but not while they are being written.
func TestAgeOfArchives(t *testing.T) {
	s, dir := openStore(t)
	synctest.Test(t, func(t *testing.T) {
		for name, age := range map[string]time.Duration{"young": minAge - time.Second, "old": minAge, unfinishedPrefix + "old": minAge} {
			path, at := filepath.Join(dir, name), time.Now().Add(-age)
			if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Chtimes(path, at, at), s.RemoveUnused(nil)); err != nil {
				t.Fatal(err)
			}
			if _, err := os.Stat(path); (err != nil) != (name == "old") {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// TestSparesAreLimited checks that the oldest spares of a user go first, and that the spares of a colleague stay.
func TestSparesAreLimited(t *testing.T) {
	tier.Invariant(t)
	s, dir := openStore(t)
	anna, ben := sparePrefix+model.UploaderID("w", "w", "anna"), sparePrefix+model.UploaderID("w", "w", "ben")
	names := []string{anna + "new", anna + "middle", anna + "old", ben + "oldest"}
	for i, name := range names {
		path, at := filepath.Join(dir, name), time.Now().Add(-time.Duration(i)*time.Hour)
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, maxUserSpareBytes/2), os.Chtimes(path, at, at)); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.RemoveUnused(nil); err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if _, err := os.Stat(filepath.Join(dir, name)); (err != nil) != (name == anna+"old") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestUnusedArchivesAreLimited checks that a user's latest unused archives stay, and that needed ones are never lost.
func TestUnusedArchivesAreLimited(t *testing.T) {
	tier.Invariant(t)
	s, dir := openStore(t)
	anna := model.UploaderID("w", "w", "anna")
	ben := model.UploaderID("w", "w", "ben")

	// These are ordered from newest to oldest, and two fit within each limit.
	archives := []struct{ before, after string }{
		{anna + "1", anna + "1"},
		{anna + "2", anna + "2"},
		{anna + "3", sparePrefix + anna + "3"},
		{anna + "4", sparePrefix + anna + "4"},
		{anna + "5", ""},
		{anna + "queued", anna + "queued"},
		{sparePrefix + anna + "resubmitted", anna + "resubmitted"},
		{ben + "1", ben + "1"},
	}
	var want []string
	for i, archive := range archives {
		path := filepath.Join(dir, archive.before)
		at := time.Now().Add(-time.Duration(i) * time.Minute)
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, 400<<20), os.Chtimes(path, at, at)); err != nil {
			t.Fatal(err)
		}
		if archive.after != "" {
			want = append(want, filepath.Join(dir, archive.after))
		}
	}

	if err := s.RemoveUnused([]string{anna + "queued", anna + "resubmitted"}); err != nil {
		t.Fatal(err)
	}

	slices.Sort(want)
	if got, _ := filepath.Glob(filepath.Join(dir, "*")); !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}
