package uploads

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"berth/internal/chunked"
	"berth/model"
	"berth/test/support/tier"
)

func TestChunksAreReused(t *testing.T) {
	tier.Invariant(t)
	s, dir := openStore(t)
	anna, ben := model.UploaderID("w", "w", "anna"), model.UploaderID("w", "w", "ben")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	compress := func(data []byte, known []string) []byte {
		var out bytes.Buffer
		w := chunked.NewWriter(&out, chunked.SeriesOf("train"), known)
		_, err := w.Write(data)
		must(errors.Join(err, w.Close()))
		return out.Bytes()
	}
	add := func(user string, sent []byte, want model.Code) string {
		t.Helper()
		id, _, err := s.Add(t.Context(), user, bytes.NewReader(sent))
		if model.CodeOf(err) != want {
			t.Fatalf("got %v, want code %q", err, want)
		}
		return id
	}
	data, random := make([]byte, 1<<20), rand.New(rand.NewPCG(1, 2))
	for i := range data {
		data[i] = "abcdefgh"[random.IntN(8)]
	}
	first := add(anna, compress(data, nil), "")
	must(s.move(first, sparePrefix+first))

	data = slices.Insert(data, 100_000, 'x')
	whole, changes := compress(data, nil), compress(data, s.Chunks(anna, "train"))
	if len(changes) > len(whole)/4 {
		t.Errorf("sent %d of %d bytes after one edit", len(changes), len(whole))
	}
	second := filepath.Join(dir, add(anna, changes, ""))
	stored, err := os.ReadFile(second)
	must(err)
	plain, err := gzip.NewReader(bytes.NewReader(stored))
	must(err)
	if got, err := io.ReadAll(plain); err != nil || !bytes.Equal(got, data) || !bytes.Equal(stored, whole) {
		t.Errorf("the stored archive differs from a full upload (%v)", err)
	}

	if got := s.Chunks(ben, "train"); len(got) > 0 {
		t.Errorf("ben sees %d of anna's chunks", len(got))
	}
	add(ben, changes, model.CodeNotFound)

	add(anna, whole[:len(whole)-1], model.CodeInvalid)
	whole[30]++ // in the first chunk's hash
	add(anna, whole, model.CodeInvalid)

	stored[100]++ // damage on disk must not spread
	must(os.WriteFile(second, stored, 0o600))
	add(anna, changes, model.CodeNotFound)
}
