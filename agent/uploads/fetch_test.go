package uploads

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"berth/internal/chunked"
	"berth/model"
	"berth/test/support/tier"
)

// version is one upload of a project on a server, which counts what it sends.
type version struct {
	id      string
	archive []byte
	sent    bytes.Buffer
	offered []string // the chunks that the node said it has
}

// newVersion returns an upload of 2 MiB. Versions differ only in the edit at their end.
func newVersion(t *testing.T, user, edit string) *version {
	data := make([]byte, 2<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)

	var archive bytes.Buffer
	w := chunked.NewWriter(&archive, chunked.SeriesOf("train"), nil)
	_, err := w.Write(append(data, edit...))
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}

	id := fmt.Sprintf("%s%x", model.UploaderID("w", "w", user), sha256.Sum256(archive.Bytes()))
	return &version{id: id, archive: archive.Bytes()}
}

func (v *version) remote() Remote {
	return Remote{
		ID:   v.id,
		Name: "train",
		Changes: func(_ context.Context, known []string, w io.Writer) error {
			v.offered = known
			return chunked.Reduce(io.MultiWriter(&v.sent, w), bytes.NewReader(v.archive), known)
		},
		Whole: io.TeeReader(bytes.NewReader(v.archive), &v.sent),
	}
}

// wantFetch fails the test unless Fetch returns exactly the version's archive.
func wantFetch(t *testing.T, s *Store, v *version, remote Remote) {
	t.Helper()
	file, err := s.Fetch(t.Context(), remote)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()

	if got, err := io.ReadAll(file); err != nil || !bytes.Equal(got, v.archive) {
		t.Fatalf("fetched another archive (%v)", err)
	}
}

func TestFetchSkipsWhatTheNodeHas(t *testing.T) {
	tier.Invariant(t)
	s, _ := openStore(t)
	first := newVersion(t, "anna", "1")
	wantFetch(t, s, first, first.remote())

	again := newVersion(t, "anna", "1")
	wantFetch(t, s, again, again.remote())
	if again.sent.Len() > 0 {
		t.Errorf("the same upload took %d bytes", again.sent.Len())
	}

	edited := newVersion(t, "anna", "2")
	wantFetch(t, s, edited, edited.remote())
	if edited.sent.Len() > len(edited.archive)/8 {
		t.Errorf("an edit took %d bytes", edited.sent.Len())
	}

	// Otherwise, the time that a job takes to start would tell Ben which files Anna has.
	others := newVersion(t, "ben", "2")
	wantFetch(t, s, others, others.remote())
	if len(others.offered) > 0 || others.sent.Len() != len(others.archive) {
		t.Errorf("another user's upload reused chunks, and took %d bytes", others.sent.Len())
	}
}

func TestFetchFallsBackToTheWholeArchive(t *testing.T) {
	tier.Invariant(t)
	for _, fault := range []string{"base damaged", "base deleted", "connection lost", "other content", "cut short"} {
		t.Run(fault, func(t *testing.T) {
			s, dir := openStore(t)
			base := newVersion(t, "anna", "1")
			wantFetch(t, s, base, base.remote())

			edited := newVersion(t, "anna", "2")
			remote := edited.remote()
			remote.Changes = func(ctx context.Context, known []string, w io.Writer) error {
				switch fault {
				case "base damaged":
					base.archive[1000]++
					_ = os.WriteFile(filepath.Join(dir, base.id), base.archive, 0o600)
				case "base deleted":
					_ = os.Remove(filepath.Join(dir, base.id))
				case "connection lost":
					return io.ErrClosedPipe
				case "other content":
					return newVersion(t, "anna", "3").remote().Changes(ctx, known, w)
				case "cut short":
					return nil
				}
				return chunked.Reduce(w, bytes.NewReader(edited.archive), known)
			}
			wantFetch(t, s, edited, remote)
		})
	}
}

func TestFetchRejectsAnotherArchive(t *testing.T) {
	tier.Invariant(t)
	s, dir := openStore(t)
	remote := newVersion(t, "anna", "1").remote()
	remote.ID = newVersion(t, "anna", "2").id
	if _, err := s.Fetch(t.Context(), remote); !errors.Is(err, ErrMismatch) {
		t.Errorf("got %v, want ErrMismatch", err)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}
